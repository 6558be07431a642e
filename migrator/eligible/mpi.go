package eligible

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"mosix/internal/procfs"
)

// The processes of an Open MPI job share files that have names, but that no other program uses. So a
// whole job can move as a family (decision 0038).

// OfPMIx reports whether a file belongs to PMIx, the part of Open MPI through which the processes
// of a job find each other.
func OfPMIx(name string) bool { return strings.Contains(name, "/pmix_dstor") }

// ofOpenMPI reports whether a file is shared memory through which the processes of an MPI job
// exchange messages.
func ofOpenMPI(name string) bool {
	return hasPrefix(name, "/dev/shm/vader_segment", "/dev/shm/sm_segment")
}

// sessionDir matches the files in the directory ompi.HOST.UID, which Open MPI removes when a job is killed.
var sessionDir = regexp.MustCompile(`/ompi\.[^/]+\.\d+/`)

// IsScratch reports whether a mapped file only serves the processes of one job while they run: it has the
// counters of Java, or the shared memory of Open MPI.
func IsScratch(name string) bool {
	return OfPMIx(name) || ofOpenMPI(name) || sessionDir.MatchString(name) || strings.HasPrefix(path.Base(path.Dir(name)), "hsperfdata_")
}

// OfJob reports whether s is a file that the processes of an MPI job share.
func (s *Shared) OfJob() bool {
	return s.Kind == SharedFile && OfPMIx(s.Area.Name) || s.ofRanks()
}

// ofRanks reports whether s is a file that Open MPI has made for the ranks, and not for the launcher.
func (s *Shared) ofRanks() bool {
	return ofOpenMPI(s.Area.Name) || s.InSession && !OfPMIx(s.Area.Name)
}

// inSession reports whether a file is in the session directory of the process's MPI job. mpirun makes
// that directory for one job, and removes it at the end.
func (g *gatherer) inSession(file string) bool {
	dir := g.fs.Getenv(g.pid, "OMPI_MCA_orte_jobfam_session_dir")
	// Only the last two names are compared, because $TMPDIR may contain symbolic links.
	top, job := path.Split(path.Clean(dir))
	return dir != "" && strings.Contains(file, "/"+path.Base(top)+"/"+job+"/")
}

// isRank reports whether the process exchanges MPI messages through shared memory.
func (f *Facts) isRank() bool {
	return slices.ContainsFunc(f.Shared, func(s Shared) bool { return s.ofRanks() })
}

// isWholeJob reports whether the family fs has all ranks of an MPI job on this machine. A rank that
// is still starting would open the job's files at home, and find old content there. The launcher is a
// member only if it shares files with its ranks.
func isWholeJob(fs []Facts) bool {
	ranks := slices.DeleteFunc(slices.Clone(fs), func(f Facts) bool { return !f.isRank() })
	otherSize := func(f Facts) bool {
		return procfs.Default.Getenv(f.PID, "OMPI_COMM_WORLD_LOCAL_SIZE") != strconv.Itoa(len(ranks))
	}
	return len(ranks) > 0 && !slices.ContainsFunc(ranks, otherSize) &&
		!slices.ContainsFunc(fs, func(f Facts) bool { return !f.isRank() && f.children() > len(ranks) }) // as in MPI_Comm_spawn
}

// children counts the children of the process.
func (f *Facts) children() (n int) {
	for _, t := range f.Threads {
		kids, _ := procfs.Default.Children(f.PID, t.TID) // fails if the thread has ended
		n += len(kids)
	}
	return n
}

// movesWithJob reports whether s is a file of an MPI job, and all processes that have it move
// together.
func (f *Facts) movesWithJob(s *Shared) bool {
	stays := func(h Holder) bool { return h.FD >= 0 || !f.Family[h.PID] }
	return f.WholeJob && s.OfJob() && s.OwnFD < 0 && s.Unscanned == 0 && !slices.ContainsFunc(s.Others, stays)
}
