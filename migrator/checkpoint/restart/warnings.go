package restart

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"

	"mosix/migrator/checkpoint"
)

// warn adds a sentence to Job.Warnings, unless that has it.
func (f *files) warn(sentence string) {
	if !slices.Contains(f.warnings, sentence) {
		f.warnings = append(f.warnings, sentence)
	}
}

// differs reports state that the new job lacks. A rehearsal refuses the job, because its original can still run on.
// Later, a job with a warning is worth more than none.
func (f *files) differs(sentence string) {
	if f.rehearsal {
		f.refuse("rehearsal", "%s", sentence)
	} else {
		f.warn(sentence)
	}
}

// allWarnings returns Job.Warnings for the complete job.
func (t *tree) allWarnings() []string {
	if len(t.later) > 0 {
		t.warn("Written after the checkpoint, and not put back: " + Few(t.later) + ". The job may repeat such writes, so check its result; see --with in mosixctl checkpoint --help.")
	}
	for _, path := range t.crowded {
		t.warn(string(path) + " has grown while the job did not run; the job writes behind these bytes.")
	}
	for i, m := range t.members {
		t.warnOfProcess(&t.job.Processes[i], m.P.PID)
	}
	for _, sentence := range Unavoidable(t.job) {
		t.warn(sentence)
	}
	if names := lostNames(t.job.Sockets); len(names) > 0 {
		t.warn("The job's connections to " + Few(names) + " work, but have lost their names, and SO_PEERCRED shows another process for them.")
	}
	if t.grant.withholds() {
		t.warn("This checkpoint does not list the job's rights, so its processes of root have no capabilities; mosixctl restart --my-rights gives them yours.")
	}
	if !t.Rehomed {
		for _, group := range t.grant.newGroups() {
			t.warn(fmt.Sprintf("The job now has your group %d, which it did not have.", group))
		}
	}
	if t.ownUsers {
		t.warn("The job sees other users as nobody, because it has got a user namespace; see mosixctl restart --help.")
	}
	if t.mayLeap {
		t.warn("The job's clocks have leaped to this machine's uptime, because it cannot get namespaces; see mosixctl restart --help.")
	}
	return t.warnings
}

// warnOfProcess warns of what the new process pid could not get from p.
func (t *tree) warnOfProcess(p *checkpoint.Process, pid int) {
	if !t.hasLoginUID(p, pid) {
		t.warn(fmt.Sprintf("The job cannot get its loginuid %d again, so getlogin may name another user.", *p.LoginUID))
	}
	switch {
	case p.StopSignal == 0:
	case !t.staysStopped(p):
		t.warn("The job was stopped at its checkpoint, and runs now.")
	case !p.StopSeen && int(stopSignal(p, pid)) != p.StopSignal:
		t.warn(fmt.Sprintf("Process %d is stopped by SIGSTOP, because signal %d would not stop it here.", p.PID, p.StopSignal))
	}
	for _, fd := range p.FDs {
		x := t.job.Files[fd.File]
		if x.Kind == checkpoint.Directory && fd.Owner != nil { // F_NOTIFY sets an owner, and nothing shows its events
			t.warn("If the job has watched " + string(x.Path) + " with F_NOTIFY, it gets no further signals for that.")
		}
	}
}

// lostNames returns the names of the connected Unix sockets, each once. A restart makes these with socketpair.
func lostNames(sockets []checkpoint.Socket) (names []string) {
	for _, s := range sockets {
		connected := !s.Lone && s.Backlog == 0
		if s.Domain == syscall.AF_UNIX && connected && s.Address != "" {
			names = append(names, string(s.Address))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// startTimeReaders are the libraries that know a process by its PID and its start time.
var startTimeReaders = []struct {
	file      string // a part of its path
	name      string
	processes int // a job with fewer processes is unlikely to notice
}{
	{"/_psutil_linux.", "psutil", 1},
	{"/ps/libs/ps.so", "R's package ps", 2},
	{"/libjava.so", "Java's ProcessHandle", 2},
}

// Unavoidable returns the warnings that each restart of j gets, because Linux cannot set that state.
func Unavoidable(j *checkpoint.Job) (warnings []string) {
	for _, reader := range startTimeReaders {
		mapped := slices.ContainsFunc(j.Objects, func(o checkpoint.Object) bool { return strings.Contains(string(o.Path), reader.file) })
		if mapped && len(j.Processes) >= reader.processes {
			warnings = append(warnings, "A restart gives each process a new start time, so "+reader.name+" can take a living one for ended; check the job's result.")
		}
	}
	return warnings
}

// tell calls Options.Tell. If the job's position was at the end of standard error, it moves behind the new lines.
func (f *files) tell(job *Job) error {
	if f.Tell == nil {
		return nil
	}
	log, _ := os.Stderr.Stat() // nil is no file
	f.Tell(job)
	for i, x := range f.r.Files {
		if x.Kind != checkpoint.Regular || !x.Writes() || len(job.Warnings) == 0 {
			continue
		}
		file, _ := os.Stat(pathOf(f.opened[i])) // likewise
		if os.SameFile(file, log) && x.Pos == log.Size() {
			if _, err := syscall.Seek(f.opened[i], 0, io.SeekEnd); err != nil {
				return fmt.Errorf("seek to the end of %s: %w", f.path(x.Path), err)
			}
		}
	}
	return nil
}
