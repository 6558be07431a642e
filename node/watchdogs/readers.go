package watchdogs

import (
	"maps"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mosix/balancer/watchdog"
	"mosix/internal/id"
	"mosix/internal/procfs"
)

// reader is a process as it was at its first read. awk or ps ends a moment later.
type reader struct {
	line   watchdog.Line // empty if it had ended
	args   []string
	listed map[string]bool // the files of PID 1 that it has read
	last   time.Time
}

// readers has the recent readers by PID.
type readers map[int]*reader

func (rs readers) find(pid int) *reader {
	r := rs[pid]
	if r == nil || r.isOld() {
		r = examine(pid)
		rs[pid] = r
	}
	r.last = time.Now()
	return r
}

// isOld reports whether the PID of r could belong to another process by now.
func (r *reader) isOld() bool { return time.Since(r.last) > 3*time.Second }

func (rs readers) forgetOld() { maps.DeleteFunc(rs, func(_ int, r *reader) bool { return r.isOld() }) }

func examine(pid int) *reader {
	r := &reader{listed: map[string]bool{}}
	st, err := procfs.Default.Stat(pid)
	if err != nil {
		return r
	}
	if st.Comm == "ps" {
		r.args, err = procfs.Default.Cmdline(pid)
		if err != nil || len(r.args) == 0 {
			return r
		}
	}
	if runsMosixctl(pid) {
		st.Comm = "mosixctl"
	}
	r.line = lineFrom(st)
	return r
}

// runsMosixctl looks at the program, because the wrappers of run --wide have the names of other tools.
func runsMosixctl(pid int) bool {
	program, err := procfs.Default.Link(pid, "exe")
	return err == nil && filepath.Base(strings.TrimSuffix(program, " (deleted)")) == "mosixctl"
}

// jobLine returns nil if p has ended.
func jobLine(p id.Process) watchdog.Line {
	st, err := procfs.Default.Stat(int(p.PID))
	if err != nil || st.Start != p.Start {
		return nil
	}
	line := lineFrom(st)
	if len(line) > 0 {
		line[0].InnerPID = procfs.Default.Inner(st.PID)
	}
	return line
}

func exists(p id.Process) bool {
	st, err := procfs.Default.Stat(int(p.PID))
	return err == nil && st.Start == p.Start
}

// lineFrom returns the process of st and its ancestors. It returns nil if one of them ends too early.
func lineFrom(st procfs.Stat) (line watchdog.Line) {
	const longest = 64
	for {
		line = append(line, watchdog.Task{PID: st.PID, Group: st.Group, Session: st.Session, Name: st.Comm, Interactive: isInteractive(st)})
		if st.PPID <= 1 || len(line) == longest {
			return line
		}
		parent, err := procfs.Default.Stat(st.PPID)
		if err != nil {
			return nil
		}
		st = parent
	}
}

// isInteractive reports whether a process is a shell with job control. Such a shell leads a process
// group on a terminal, and ignores the signals by which the terminal stops jobs.
func isInteractive(st procfs.Stat) bool {
	const stops = 1<<(syscall.SIGTSTP-1) | 1<<(syscall.SIGTTOU-1)
	if st.TTY == 0 || st.Group != st.PID {
		return false
	}
	status, err := procfs.Default.Status(st.PID)
	return err == nil && status.SigIgn&stops == stops
}

// reapedAround returns a number that changes when a supervisor of the job, or a child of one, has
// waited for a process. The kernel then adds the page faults of that process to its parent's.
func reapedAround(job watchdog.Line) (faults uint64) {
	const mostChildren = 64
	for _, supervisor := range job.Supervisors() {
		children, _ := procfs.Default.Children(supervisor.PID, supervisor.PID) // empty if it has ended
		for _, pid := range append(children[:min(len(children), mostChildren)], supervisor.PID) {
			if st, err := procfs.Default.Stat(pid); err == nil && pid != job[0].PID {
				faults += st.ChildMinFlt
			}
		}
	}
	return faults
}
