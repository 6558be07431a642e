package image

import (
	"slices"
	"strings"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// Limits for the anchored areas of a process. Each area lengthens the seccomp filter. Programs with
// more shared memory than this nearly always touch it too often for anchoring.
const (
	MaxAnchors     = 64
	MaxAnchorBytes = 64 << 20
)

// IsAnchored reports whether the area is shared memory that stays at home while the process is
// away.
func (a Area) IsAnchored() bool {
	return a.Advice.Has(Anchored) && a.Shared && a.File && a.Prot&abi.ProtExec == 0
}

// Anchors returns the anchored areas among as.
func Anchors(as []Area) (out []Area) {
	for _, a := range as {
		if a.IsAnchored() {
			out = append(out, a)
		}
	}
	return out
}

// Anchor marks all areas of a shared object as anchored if the process may write the object, or if
// its inode is in inodes. If inodes is empty, it marks nothing. It returns false if the areas
// cannot be anchored.
func Anchor(as []Area, inodes []uint64) bool {
	if len(inodes) == 0 {
		return true
	}
	objects := map[Object]bool{}
	for _, a := range as {
		if a.Shared && a.File && (!a.Fixed() || slices.Contains(inodes, a.Object.Inode)) {
			objects[a.Object] = true
		}
	}
	for i := range as {
		if a := &as[i]; objects[a.Object] {
			// A private mapping would fill the stand-in memfd on the host, and then accesses to the
			// anchored memory would not fault.
			if a.Advice |= Anchored; !a.IsAnchored() {
				return false
			}
		}
	}
	return len(Anchors(as)) <= MaxAnchors
}

// Aliased returns the shared memory that travels with a process, and that a descriptor at home may still lead to.
// Semaphores have none. An area from AtHome has no name, so it counts.
func Aliased(as []Area) (rs []mem.Range) {
	for _, a := range as {
		name, deleted := strings.CutSuffix(a.Name, " (deleted)")
		if a.File && a.Shared && !a.StaysHome() && (deleted || name == "") &&
			name != "/dev/zero" && !strings.HasPrefix(name, "/SYSV") && !strings.HasPrefix(name, "/dev/shm/sem.") {
			rs = append(rs, a.Range)
		}
	}
	return rs
}

// StaysHome reports whether the valid content of the area is at home while the process is away.
func (a Area) StaysHome() bool { return a.Fixed() || a.IsAnchored() }
