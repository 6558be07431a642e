package eligible

import (
	"path"
	"slices"

	"mosix/internal/image"
)

// Anchors returns the areas that stay at home if the process leaves alone for t, which may be nil. There
// are none if it can take its shared memory along, or if that cannot stay.
func (f *Facts) Anchors(t *Target) (as []Area) {
	var along refusals
	if judgeShared(&along, f); f.Family != nil || len(along.list) == 0 || t != nil && !t.Anchors {
		return nil
	}
	mpi := slices.ContainsFunc(f.Areas, func(a Area) bool {
		return ofOpenMPI(a.Name) || hasPrefix(path.Base(a.Name), "libmpi.", "libmpich", "libuct.")
	})
	var bytes uint64
	for _, s := range f.Shared {
		switch {
		case display(s.Others) != "", s.Statistics && len(s.Others) > 0: // it would touch them all the time
			return nil
		case s.Kind == SharedFile && !s.Writable && len(s.Others) == 0 && s.OwnFD < 0 && s.Unscanned == 0:
			continue // no process writes it
		case mpi && !ofPMIx(s.Area.Name): // the other ranks read its private memory too, by process_vm_readv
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

// Alone returns the facts of the process for a move without its family.
func (f Facts) Alone() []Facts {
	f.Family = nil
	return []Facts{f}
}
