package watchdog

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// A terminal runs a shell, in which the user has started a script. The script runs the job under timeout.
var (
	terminal = Line{{PID: 10, Group: 10, Session: 10, Name: "konsole"}}
	shell    = append(Line{{PID: 20, Group: 20, Session: 20, Name: "bash", Interactive: true}}, terminal...)
	script   = child(shell, 30, "sh")
	timeout  = child(script, 40, "timeout")
	job      = child(timeout, 50, "sim")
)

func child(parent Line, pid int, name string) Line {
	return slices.Concat(Line{{PID: pid, InnerPID: pid, Group: 30, Session: parent[0].Session, Name: name}}, parent)
}

func ps(parent Line, args string) Reader {
	return Reader{Line: child(parent, 60, "ps"), Args: strings.Fields(args), Lists: true}
}

func TestJudge(t *testing.T) {
	daemon := child(script, 60, "awk")
	daemon[0].Session = 60
	for name, c := range map[string]struct {
		reader Reader
		want   Interest
	}{
		"the parent":                {Reader{Line: timeout}, Watchdog},
		"an ancestor that lists":    {Reader{Line: script, Lists: true}, Watchdog},
		"a child of the script":     {Reader{Line: child(script, 60, "awk")}, Watchdog},
		"a child of its subshell":   {Reader{Line: child(child(script, 55, "sh"), 60, "cat")}, Watchdog},
		"a list in the script":      {Reader{Line: child(script, 60, "grep"), Lists: true}, None},
		"top -p in the script":      {Reader{Line: child(script, 60, "top")}, None},
		"mosixctl in the script":    {Reader{Line: child(script, 60, "mosixctl")}, None},
		"another session":           {Reader{Line: daemon}, None},
		"the job itself":            {Reader{Line: job}, None},
		"a child of the job":        {Reader{Line: child(job, 60, "monitor")}, Casual},
		"a typed cat":               {Reader{Line: child(shell, 60, "cat")}, Casual},
		"a typed ps":                {ps(shell, "-o time -p 50"), None},
		"the terminal":              {Reader{Line: terminal}, None},
		"a stranger":                {Reader{Line: Line{{PID: 60, Name: "cat"}}}, None},
		"ended, perhaps a relative": {Reader{Reaped: true}, Watchdog},
		"ended, no relative":        {Reader{}, None},
		"ended, a list":             {Reader{Reaped: true, Lists: true}, None},
	} {
		if got := Judge(job, c.reader); got != c.want {
			t.Errorf("%s: interest %d, want %d", name, got, c.want)
		}
	}
	queue := child(shell, 30, "mosixctl")
	if got := Judge(child(queue, 50, "sim"), Reader{Line: queue}); got != None {
		t.Errorf("the queue has interest %d in its job", got)
	}
}

func TestPS(t *testing.T) {
	for args, want := range map[string]Interest{
		"-o rss= -p 50": Watchdog, "-p50 -opid,%cpu": Watchdog, "o cputimes:9 49,50": Watchdog, "--ppid=40 --format vsz": Watchdog,
		"-g 30 -o rss": Watchdog, "-C sim -o time": Watchdog, "u -p 50": Watchdog, "vhp 50": Watchdog, "-F -p 50": Watchdog, "u": None,
		"aux": None, "-eo pid,rss,time": None, "-p 50": None, "-o s= -p 50": None, "-o etime -p 50": None, "-o rss -p 40": None,
	} {
		if got := Judge(job, ps(script, args)); got != want {
			t.Errorf("ps %s: interest %d, want %d", args, got, want)
		}
	}
}

func FuzzPS(f *testing.F) {
	f.Add("-p50 -opid,%cpu")
	f.Fuzz(func(t *testing.T, args string) {
		if asksForUsage(strings.Fields(args), job) && !strings.Contains(args, "0") && !strings.Contains(args, "sim") {
			t.Errorf("ps %s does not name the job", args)
		}
	})
}

func TestRecord(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		interest Interest
		looks    []time.Duration
		until    time.Duration // 0: never watched
	}{
		"one look":            {Watchdog, []time.Duration{5 * s}, 65 * s},
		"a slow watchdog":     {Watchdog, []time.Duration{0, 300 * s, 301 * s}, 901 * s},
		"two unrelated looks": {Watchdog, []time.Duration{0, 4000 * s}, 4060 * s},
		"a typed loop":        {Casual, []time.Duration{0, s, 2 * s}, 62 * s},
		"one command":         {Casual, []time.Duration{0, s / 100, s / 50, s / 10}, 0},
		"commands at times":   {Casual, []time.Duration{0, 10 * s, 100 * s, 110 * s}, 0},
		"no interest":         {None, []time.Duration{0, s, 2 * s}, 0},
	} {
		var r Record
		for _, at := range c.looks {
			r.Note(c.interest, at)
		}
		if c.until == 0 && r.Watched(slices.Max(c.looks)) {
			t.Errorf("%s: the job is watched", name)
		}
		if c.until > 0 && (!r.Watched(c.until-1) || r.Watched(c.until)) {
			t.Errorf("%s: the watch does not end at %v: %+v", name, c.until, r)
		}
	}
}
