package eligible

import (
	_ "embed"
	"strings"
	"time"

	"mosix/internal/image"
)

// Activity is the sampler's measurement of a process: how long its threads were on a processor
// or waiting for one, in total.
type Activity struct {
	Ready  time.Duration // total since the process started
	Last   time.Duration // total in the last sampling period
	Period time.Duration // length of that period
	Newly  bool          // the process is new: the caller decides if it is worth a move
}

// MinReady is how long a process must have been ready to run before it is worth a move.
const MinReady = 2 * time.Second

//go:embed default.rules
var defaultRules string

// rule is one entry of default.rules: the first word of a line, and one of the names after it.
type rule struct{ kind, name string }

var rules = parseRules(defaultRules)

// commMax is how many bytes of a process's name the kernel keeps.
const commMax = 15

// parseRules reads lines of the form "KIND NAME, NAME". A comment line yields rules of kind "#",
// which never match.
func parseRules(text string) map[rule]bool {
	rules := map[rule]bool{}
	for line := range strings.Lines(text) {
		kind, names, _ := strings.Cut(strings.TrimSpace(line), " ")
		for name := range strings.SplitSeq(names, ", ") {
			if kind != "cgroup" {
				name = name[:min(len(name), commMax)]
			}
			rules[rule{kind, name}] = true
		}
	}
	return rules
}

// Unfit returns all reasons why the balancer should not move the process of f automatically, even
// if the process can move. balancer has the rights with which the balancer moves it.
func Unfit(f Facts, a Activity, balancer Asker) image.Refusals {
	r := &refusals{}
	if a.Ready <= MinReady && !a.Newly {
		r.add(Young, "It has worked too little so far to be worth a move; most processes end soon.",
			"ready to run for %s in all, %s are wanted", a.Ready.Round(time.Millisecond), MinReady)
	}
	if a.Last*2 <= a.Period && !a.Newly {
		r.add(Idle, "It does not compute at the moment, and waiting costs nothing here.",
			"ready to run for %s of the last %s", a.Last.Round(time.Millisecond), a.Period.Round(time.Millisecond))
	}
	if rules[rule{"linker", f.Stat.Comm}] {
		r.add(Linker, "It links a program, which is fastest where the objects are; mosixctl migrate moves it nevertheless.", "it is called %q", f.Stat.Comm)
	}
	if rules[rule{"sharer", f.Stat.Comm}] {
		r.add(SharedMemory, "It hands over each result in new shared memory, so it would come home at once.", "it is called %q", f.Stat.Comm)
	}
	judgePerson(r, &f)
	judgeRights(r, &f, balancer)
	return r.done()
}

// judgePerson refuses programs of the desktop, and those that a login session depends on.
func judgePerson(r *refusals, f *Facts) {
	const consoleMajor = 4
	const desktopWhy = "It serves the person at this machine and would feel slow from afar; mosixctl migrate moves it nevertheless."
	const sessionWhy = "It holds a session together and does little itself; mosixctl migrate moves it nevertheless."
	comm := f.Stat.Comm
	switch {
	case rules[rule{"desktop", comm}]:
		r.add(Desktop, desktopWhy, "it is called %q", comm)
	case rules[rule{"session", comm}]:
		r.add(Session, sessionWhy, "it is called %q", comm)
	}
	if f.Stat.Session == f.PID {
		switch {
		case f.Stat.TTYMajor() == consoleMajor:
			r.add(Session, sessionWhy, "it leads the session on console tty%d", f.Stat.TTYMinor())
		case rules[rule{"shell", comm}]:
			r.add(Session, sessionWhy, "it is a shell (%s) and leads its session", comm)
		}
	}
	for _, c := range f.Cgroups {
		for part := range strings.SplitSeq(c.Path, "/") {
			if rules[rule{"batch", part[:min(len(part), commMax)]}] {
				r.add(CgroupLimit, "A batch system has given it its processors; mosixctl migrate moves it nevertheless.", "control group %s in /proc/%d/cgroup", c.Path, f.PID)
				return
			}
			// Some terminal programs belong to the desktop's slice, and put their shells there too.
			typed := f.Stat.TTY != 0 && f.Stat.TTYMajor() != consoleMajor || strings.Contains(c.Path, "/vte-spawn-")
			if rules[rule{"cgroup", part}] && !typed {
				r.add(Desktop, desktopWhy, "control group %s in /proc/%d/cgroup", c.Path, f.PID)
				return
			}
		}
	}
}
