package conformance

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"mosix/internal/id"
)

// forFork is the reason of a guest that comes home to create a process. The C library chooses the call.
const forFork = "fork"

// byTiming matches the reasons that depend on when copies are taken, and on how long they take. Any
// protected case may come home for them.
var byTiming = regexp.MustCompile(`^(a call that no copy reaches|a stop has interrupted its )`)

// homewardLine matches the log lines by which a host or a home ends the stay of a guest. Agents write
// them before the process runs at home, except for the line of a takeover.
var homewardLine = regexp.MustCompile(`msg="(?:a guest goes home for a system call|calling a process home|a process continues from its copy)" ` +
	`process=(\S+) .*?(?:call|why)=("[^"]*"|\S+)`)

// whyHome returns the first reason in log for which p came home without a command, or "".
func whyHome(log string, p id.Process) string {
	for _, m := range homewardLine.FindAllStringSubmatch(log, -1) {
		switch {
		case m[1] != p.String():
		case m[2] == "clone", m[2] == "clone3", m[2] == "vfork":
			return forFork
		default:
			return strings.Trim(m[2], `"`)
		}
	}
	return ""
}

// followLogs returns a function that reads what the first host and home log from now on. Earlier lines
// may be about another process with the same PID.
func (r *Runner) followLogs() (read func() (string, error), err error) {
	seen := map[id.Node]int{}
	read = func() (string, error) {
		var news strings.Builder
		for _, node := range []id.Node{r.Others[0], r.Home} {
			log, err := r.Cluster.AgentLog(node)
			if err != nil {
				return "", err
			}
			news.WriteString(log[seen[node]:])
			seen[node] = len(log)
		}
		return news.String(), nil
	}
	_, err = read()
	return read, err
}

// checkPlace compares the reason for which a case came home in mode Forwarded with the tables of
// homeward.go. why is "" if the case stayed away.
func checkPlace(name string, protected bool, why string) error {
	want := comesHome[name]
	if slices.Contains(forks, name) {
		want = forFork
	}
	switch {
	case why == want, mayComeHome[name] != "", protected && byTiming.MatchString(why):
		return nil
	case want == "":
		return fmt.Errorf("the case came home for %q, but homeward.go does not list it", why)
	case why == "":
		return fmt.Errorf("the case stayed away, but homeward.go says that it comes home for %q", want)
	}
	return fmt.Errorf("the case came home for %q, but homeward.go says %q", why, want)
}
