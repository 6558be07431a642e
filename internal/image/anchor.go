package image

import (
	"slices"

	"mosix/internal/abi"
)

// Limits for the anchored areas of a process. Each lengthens its seccomp filter. Programs with more
// memory than this hardly ever touch it seldom.
const (
	MaxAnchors     = 64
	MaxAnchorBytes = 64 << 20
)

// IsAnchored reports whether the area is shared memory that stays at home while the process is away.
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

// Anchor marks the shared areas that the process may write, and those of objects with one of these
// inodes. Without inodes it marks nothing. It returns false if the areas cannot be anchored.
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
			// A private mapping would fill the stand-in, and touches would not fault.
			if a.Advice |= Anchored; !a.IsAnchored() {
				return false
			}
		}
	}
	return len(Anchors(as)) <= MaxAnchors
}

// StaysHome reports whether home has the true content of the area while the process is away.
func (a Area) StaysHome() bool { return a.Fixed() || a.IsAnchored() }
