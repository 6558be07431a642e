package eligible

import (
	"slices"
	"strings"

	"mosix/internal/procfs"
)

// The processes of an Open MPI job share files that have names, but that no other program uses. So a
// whole job can move as a family, with its launcher (decision 0038).

// ofPMIx reports whether a file belongs to PMIx, the part of Open MPI through which the processes
// of a job find each other.
func ofPMIx(name string) bool { return strings.Contains(name, "/pmix_dstor") }

// ofOpenMPI reports whether a file is shared memory through which the processes of an MPI job
// exchange messages.
func ofOpenMPI(name string) bool {
	return hasPrefix(name, "/dev/shm/vader_segment", "/dev/shm/sm_segment")
}

// OfJob reports whether s is a file that the processes of an MPI job share.
func (s *Shared) OfJob() bool {
	return s.Kind == SharedFile && (ofPMIx(s.Area.Name) || ofOpenMPI(s.Area.Name))
}

// isRank reports whether the process exchanges MPI messages through shared memory.
func (f *Facts) isRank() bool {
	return slices.ContainsFunc(f.Shared, func(s Shared) bool { return ofOpenMPI(s.Area.Name) })
}

// isWholeJob reports whether the family fs is an MPI job with its launcher and all its ranks. A rank
// that is still starting would open the job's files at home, and find old content there.
func isWholeJob(fs []Facts) bool {
	ranks, started := 0, 0
	for i := range fs {
		f := &fs[i]
		if f.isRank() {
			ranks++
			continue
		}
		for _, t := range f.Threads {
			kids, err := procfs.Default.Children(f.PID, t.TID)
			if err != nil {
				return false
			}
			started += len(kids)
		}
	}
	return ranks > 0 && ranks == started
}

// movesWithJob reports whether s is a file of an MPI job, and all processes that have it move
// together.
func (f *Facts) movesWithJob(s *Shared) bool {
	stays := func(h Holder) bool { return h.FD >= 0 || !f.Family[h.PID] }
	return f.WholeJob && s.OfJob() && s.OwnFD < 0 && s.Unscanned == 0 && !slices.ContainsFunc(s.Others, stays)
}
