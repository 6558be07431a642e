package eligible

import (
	"path"
	"slices"

	"mosix/internal/image"
)

// Anchors returns the shared areas that stay at home if the process moves to t without its family.
// t may be nil. The result is empty if the shared memory can move with the process, or cannot be
// anchored.
func (f *Facts) Anchors(t *Target) (as []Area) {
	var along refusals
	judgeShared(&along, f)
	isPrivate := len(along.list) == 0 && !slices.ContainsFunc(f.Shared, Shared.isOffered)
	if f.Family != nil || isPrivate || t != nil && !t.Anchors {
		return nil
	}
	mpi := slices.ContainsFunc(f.Areas, func(a Area) bool {
		return ofOpenMPI(a.Name) || hasPrefix(path.Base(a.Name), "libmpi.", "libmpich", "libuct.")
	})
	var bytes uint64
	for _, s := range f.Shared {
		switch {
		// The guest would access such memory all the time.
		case display(s.Others) != "", s.Statistics && len(s.Others) > 0:
			return nil
		case s.Kind == SharedFile && !s.Writable && len(s.Others) == 0 && s.OwnFD < 0 && s.Unscanned == 0:
			continue // no process writes to this file
		// The other MPI ranks also read the process's private memory, by process_vm_readv.
		case mpi && !OfPMIx(s.Area.Name):
			return nil
		}
		for _, a := range f.Areas {
			if a.Dev == s.Area.Dev && a.Inode == s.Area.Inode {
				as, bytes = append(as, a), bytes+a.Len()
			}
		}
	}
	if len(as) > image.MaxAnchors || bytes > image.MaxAnchorBytes || slices.ContainsFunc(as, func(a Area) bool { return !a.Shared || a.Executable() }) {
		return nil
	}
	return as
}

// isOffered reports whether s is a memfd or a removed file that another process can still open, by /proc/PID/fd.
func (s Shared) isOffered() bool { return s.Kind != SharedFile && s.Writable && s.OwnFD >= 0 }

// Alone returns the facts of the process for a move without its family.
func (f Facts) Alone() []Facts {
	f.Family, f.WholeJob = nil, false
	return []Facts{f}
}
