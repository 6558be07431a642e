package history

import (
	"fmt"
	"regexp"
	"strings"

	"mosix/internal/id"
	"mosix/node/api"
)

// Move describes a move that has ended, as a sentence without its subject.
func Move(m api.Move) string {
	way := fmt.Sprintf("from %s to %s", m.From, m.To)
	switch {
	case m.Cause == api.CauseLost:
		return fmt.Sprintf("has ended: %s.", m.Error)
	case m.Result == api.ResultRefused:
		var why []string
		for _, r := range m.Refusals { // omit the evidence, which only the owner may read
			why = append(why, r.Why)
		}
		return fmt.Sprintf("did not go %s: %s", way, strings.Join(why, " "))
	case m.Result != api.ResultMoved:
		return fmt.Sprintf("did not get %s; mosixctl moves says why.", way)
	case m.Cause == api.CauseTakeover:
		return fmt.Sprintf("continued at home from its copy and repeated %.1f s of work, because %s.", m.RepeatedSeconds, m.Reason)
	case m.To == m.Home:
		return fmt.Sprintf("came home from %s, because %s.", m.From, Cause(m))
	}
	return fmt.Sprintf("moved %s, because %s.", way, Cause(m))
}

// Cause completes the sentence "The process moved, because".
func Cause(m api.Move) string {
	switch m.Cause {
	case api.CauseCommand:
		return "a command asked for it"
	case api.CauseBalancer:
		return purpose(m.Reason, m.To == m.Home)
	case api.CauseComeHome:
		if m.Call == "" { // in an old record
			return "it needed something that works only at home"
		}
		if !strings.Contains(m.Call, " ") {
			return fmt.Sprintf("its system call %s works only at home", m.Call)
		}
		return "only home can handle this: " + m.Call
	case api.CauseOwner:
		return fmt.Sprintf("the owner of %s needs the machine", m.From)
	case api.CauseShutdown:
		return "an agent stopped, or a node left the cluster"
	case api.CauseSleep:
		return "a machine went to sleep"
	case api.CauseUser:
		return "its user keeps it at home"
	case api.CauseWatched:
		return "another process polls its CPU time or memory in /proc"
	case api.CauseHours:
		return fmt.Sprintf("%s takes no guests at this hour", m.From)
	case api.CauseBattery:
		return fmt.Sprintf("%s runs on battery", m.From)
	}
	return "of " + m.Cause
}

// purpose returns why the balancer moves a process. reason is a balancer.Move.Reason; old records
// lack it for a move home.
func purpose(reason string, homeward bool) string {
	switch {
	case strings.HasPrefix(reason, "memory "):
		return "memory was short where it ran"
	case strings.Contains(reason, "for its home"), strings.Contains(reason, "link to its home"):
		return "its system calls waited too long for home"
	case strings.HasPrefix(reason, "it costs its home "):
		return "its calls and copies cost home more CPU time than it computed"
	case homeward:
		return "the balancer expected it to run better at home"
	}
	return "the balancer expected it to run faster there"
}

// Decision describes the balancer's decision to move p.
func Decision(p id.Process, to id.Node, reason string) string {
	return fmt.Sprintf("%s is chosen for %s, because %s.", p, to, purpose(reason, to == p.Home))
}

// arithmetic has the words for each calculation in a balancer.Decision.Why.
var arithmetic = []struct {
	pattern *regexp.Regexp
	words   string
}{
	{regexp.MustCompile(`[\d.]+ s of CPU time x \S+ gained on (\S+) does not exceed.*`), "it has not run long enough to be worth a move to $1"},
	{regexp.MustCompile(`the load of (\S+) would be .*`), "$1 would then be as busy as this node"},
	{regexp.MustCompile(`slowdown \S+ here and \S+ on (\S+), with \S+ for (.*), differ by.*`), "$2 would use up the gain on $1"},
	{regexp.MustCompile(`slowdown \S+ here and \S+ on (\S+) differ by.*`), "it would hardly run faster on $1"},
	{regexp.MustCompile(`its cost is \S+ here and would be \S+ on (\S+)`), "it would be no better off on $1"},
	{regexp.MustCompile(`(no process would run faster elsewhere): .*`), "$1"},
	{regexp.MustCompile(`heavy processes \(.*\): 0; .*`), "no process has been busy for long enough"},
	{regexp.MustCompile(`heavy processes \(.*\): \d+; .*`), "a single busy process is best off where it is"},
	{regexp.MustCompile(`none of \d+ heavy processes can move`), "no busy process can move"},
	{regexp.MustCompile(`it arrived \S+ s ago, and must stay for .*`), "it has only just started or arrived"},
	{regexp.MustCompile(`(each target gets only one process at a time);.*`), "$1"},
}

// NoMove describes why the balancer moves nothing. why is a balancer.Decision.Why.
func NoMove(why string) string {
	for _, a := range arithmetic {
		why = a.pattern.ReplaceAllString(why, a.words)
	}
	return "Nothing moves: " + strings.TrimSuffix(why, ".") + "."
}
