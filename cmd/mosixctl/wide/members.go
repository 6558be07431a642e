package wide

import (
	"os"

	"mosix/internal/procfs"
)

// members finds the processes of a run: the command, the children of members, and orphans with the
// run's variable. Each process is judged once, so a scan reads only the members and new processes.
type members struct {
	dir   string       // as in Run
	known map[int]bool // whether each process of the last scan is a member
}

func newMembers(command int, dir string) *members {
	return &members{dir: dir, known: map[int]bool{command: true, os.Getpid(): false}}
}

// scan returns the members without children, which are the jobs. alive is false if no member runs.
func (m *members) scan() (jobs []procfs.Stat, alive bool, err error) {
	pids, err := procfs.Default.PIDs()
	if err != nil {
		return nil, false, err
	}
	present := make(map[int]bool, len(pids))
	parents := map[int]bool{}
	var all []procfs.Stat
	for _, pid := range pids {
		present[pid] = m.has(pid)
		if !present[pid] {
			continue
		}
		st, err := procfs.Default.Stat(pid)
		if err != nil { // it has ended
			continue
		}
		all = append(all, st)
		parents[st.PPID] = true
	}
	m.known = present
	for _, st := range all {
		runs := st.State != 'Z' || st.Threads > 1
		alive = alive || runs
		// A zombie keeps its token until its make has reaped it.
		if !parents[st.PID] && (runs || present[st.PPID]) {
			jobs = append(jobs, st)
		}
	}
	return jobs, alive, nil
}

func (m *members) has(pid int) bool {
	if member, ok := m.known[pid]; ok {
		return member
	}
	m.known[pid] = false
	st, err := procfs.Default.Stat(pid)
	if err != nil {
		return false
	}
	m.known[pid] = m.has(st.PPID) || m.hasVariable(pid)
	return m.known[pid]
}

func (m *members) hasVariable(pid int) bool {
	r, ok := parseRun(procfs.Default.Getenv(pid, runVariable))
	return ok && r.Dir == m.dir
}
