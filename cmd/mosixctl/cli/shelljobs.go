package cli

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/internal/procfs"
)

// jobsVariable is set by packaging/profile.sh. It has a line "PID JOB" for each argument that begins with %.
const jobsVariable = "MOSIX_JOBS"

// takeShellJobs returns console.App.ShellJobs. It removes the variable, which the command of mosixctl run must
// not inherit.
func takeShellJobs() map[string]int {
	jobs := parseShellJobs(os.Getenv(jobsVariable))
	_ = os.Unsetenv(jobsVariable) // cannot fail on Linux
	return jobs
}

// withoutJobList removes the argument that the alias in packaging/profile.sh adds for its function. It arrives
// here after an alias that ends with a space, such as one for sudo.
func withoutJobList(args []string) []string {
	if len(args) > 0 && strings.HasPrefix(args[0], "--shell-jobs=") {
		return args[1:]
	}
	return args
}

func parseShellJobs(text string) map[string]int {
	jobs := map[string]int{}
	for line := range strings.Lines(text) {
		number, word, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if pid, err := strconv.ParseUint(number, 10, 22); err == nil {
			jobs[word] = int(pid)
		}
	}
	return jobs
}

// shellJob returns the processes of a job of the calling shell, such as %1. Without packaging/profile.sh, the
// shell must have exactly one job.
func (a *app) shellJob(word string) ([]id.Process, error) {
	leader, told := a.ShellJobs[word]
	if told && leader == 0 {
		return nil, console.Usagef("%s: no such job; the command jobs lists those of your shell", word)
	}
	pids, err := procfs.Default.PIDs()
	if err != nil {
		return nil, err
	}
	var jobs []int
	groups := map[int][]id.Process{}
	for _, pid := range pids {
		st, err := procfs.Default.Stat(pid)
		if err != nil || st.Group == syscall.Getpgrp() {
			continue
		}
		groups[st.Group] = append(groups[st.Group], id.Process{PID: id.HomePID(pid)})
		if st.PPID == os.Getppid() && !slices.Contains(jobs, st.Group) {
			jobs = append(jobs, st.Group)
		}
	}
	switch {
	case told && groups[leader] == nil: // the shell has no job control
		return []id.Process{{PID: id.HomePID(leader)}}, nil
	case told:
		return groups[leader], nil
	case len(jobs) == 1 && slices.Contains([]string{"%1", "%", "%%", "%+"}, word):
		return groups[jobs[0]], nil
	case strings.Contains(os.Getenv("SUDO_COMMAND"), "mosixctl"):
		return nil, console.Usagef("sudo hides which job %s is: write \"jobs -x sudo mosixctl …\" in bash, or name the PID", word)
	}
	return nil, console.Usagef("only your shell knows which job %s is: put \"jobs -x\" before mosixctl, or load /etc/profile.d/mosix.sh", word)
}

// withoutDescendants removes each process of this machine that descends from another one in ps.
func withoutDescendants(ps []id.Process) []id.Process {
	return slices.DeleteFunc(slices.Clone(ps), func(p id.Process) bool {
		return slices.ContainsFunc(ps, func(q id.Process) bool { return p != q && procfs.Default.Descends(int(p.PID), int(q.PID)) })
	})
}
