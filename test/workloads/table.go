package workloads

import (
	"fmt"
	"strings"
)

// Workload is one way to run one program.
type Workload struct {
	Name string
	Kind string // as in the table of the acceptance checks
	Uses []string
	// Line is a command line. SECONDS, STOP and ID stand for the minimum time, the stop file and a
	// name that no other run has. It needs a shell only if it has characters that are special to a
	// shell.
	Line   string
	Status int    // expected exit status
	After  string // a shell line to run after the program; its output is part of the result. ID as in Line
	Talk   bool   // needs a terminal, and a talk (see startTalk)
	InNode bool   // runs only on a node of a lab, where no other process changes what it looks at

	// Stops: a SIGSTOP and SIGCONT in the middle change nothing. Natively they do if they end a
	// wait with EINTR.
	Stops bool
	// MayRefuse: a move may be refused for a while, for example while it shares memory with a
	// child.
	MayRefuse bool
}

// Table lists every workload.
func Table() []Workload {
	list := []Workload{
		c("compute", "single thread"),
		c("threads", "many threads"),
		c("float", "floating point with AVX"),
		c("heap", "large heap"),
		c("stack", "deep stack"),
		c("reader", "file reader"),
		c("direct", "file reader past the page cache"),
		{
			Name: "writer", Kind: "file writer with append", Uses: []string{"writer"}, Stops: true,
			Line:  "work-writer SECONDS STOP ID.d",
			After: `cd ID.d && ls && sha256sum log data && stat -c "%n %a %s %h" log data && cd .. && rm -r ID.d`,
		},
		{
			Name: "pipe", Kind: "pipe in the middle of a pipeline", Uses: []string{"gen", "filter"}, Stops: true,
			Line: `{ work-gen SECONDS STOP 2048 | { work-filter; echo "filter ended with $?" >&3; } | sha256sum; } 3>&1`,
		},
		{Name: "terminal", Kind: "terminal", Uses: []string{"terminal"}, Line: "work-terminal", Talk: true},
		c("tcpserver", "TCP server"),
		c("tcpclient", "TCP client"),
		c("signals", "signal handlers"),
		c("rtsignals", "real-time signals with values"),
		c("pending", "blocked signals, read where they pend"),
		c("timers", "timers"),
		c("clocks", "clocks that are read all the time"),
		c("sleep", "sleep"),
		c("waits", "timed waits that a stop ends"),
		c("epoll", "epoll with ignored signals arriving"),
		c("holes", "memory that is given back"),
		c("guards", "guard pages, and a large rseq area"),
		c("records", "writes that signals interrupt"),
		c("shared", "shared memory of one process"),
		c("mapped", "a file that is mapped for shared writing"),
		c("family", "processes that share memory"),
		c("children", "processes and threads that come and go"),
		c("disorder", "threads that end in any order"),
		c("areas", "areas of every kind"),
		{Name: "maps", Kind: "what smaps shows of them", Uses: []string{"areas"}, Line: Program("areas") + " SECONDS STOP maps", Stops: true},
		c("reserved", "far more address space than memory"),
		c("mapfile", "files that are mapped"),
		c("faults", "faulting instructions"),
		c("memstat", "how much memory is in use"),
		c("comehome", "calls that come home"),
		c("world", "the world of its home"),
		c("identity", "ids, limits and scheduling"),
		c("objects", "descriptors of every kind"),
		c("cputime", "CPU time of its own"),
		c("threadclocks", "CPU time of many threads"),
		{Name: "goruntime", Kind: "Go runtime", Uses: []string{"goruntime"}, Line: "work-goruntime SECONDS STOP", Stops: true},
		{Name: "python", Kind: "python3", Uses: []string{"python.py"}, Line: "work-python.py SECONDS STOP", Stops: true},
		{Name: "shell", Kind: "shell", Uses: []string{"shell.sh"}, Line: "work-shell.sh SECONDS STOP", Stops: true},
	}
	for _, e := range []struct {
		how    string
		status int
	}{{"exit7", 7}, {"term", 143}, {"kill", 137}, {"segv", 139}, {"abort", 134}, {"thread", 23}, {"main", 23}} {
		list = append(list, Workload{
			Name: "ends-" + e.how, Kind: "exit status", Uses: []string{"ends"}, Status: e.status, Stops: true,
			Line: "work-ends SECONDS STOP " + e.how,
		})
	}
	for i := range list {
		w := &list[i]
		switch w.Name {
		case "epoll": // a stop ends epoll_wait and similar calls with EINTR, natively too
			w.Stops = false
		case "rtsignals", "pending", "waits", "tcpclient", "tcpserver": // they use sigtimedwait, epoll_wait, or recv with SO_RCVTIMEO
			w.Stops = false
		case "objects": // it uses poll
			w.Stops = false
		case "signals", "sleep", "timers", "terminal": // they count or measure every wait, or depend on the foreground process of a terminal
			w.Stops = false
		case "world":
			w.InNode = true
		case "shared", "family", "areas", "maps":
			w.MayRefuse = true
		}
		if w.comesHome() { // it may be moving home
			w.MayRefuse = true
		}
	}
	return list
}

// Program returns the file name of the program name. The prefix keeps it from hiding another
// program.
func Program(name string) string { return "work-" + name }

func c(name, kind string) Workload {
	return Workload{Name: name, Kind: kind, Uses: []string{name}, Line: Program(name) + " SECONDS STOP", Stops: true}
}

// Command returns the command line for the run with the given name.
func (w Workload) Command(run string, seconds float64, stop string) []string {
	line := strings.NewReplacer("SECONDS", fmt.Sprint(seconds), "STOP", stop, "ID", run).Replace(w.Line)
	if strings.ContainsAny(line, "|;{}><$\"") {
		return []string{"sh", "-c", line}
	}
	return strings.Fields(line)
}

// EndCommand returns the command to run after the end, or nil.
func (w Workload) EndCommand(run string) []string {
	if w.After == "" {
		return nil
	}
	return []string{"sh", "-c", strings.ReplaceAll(w.After, "ID", run)}
}
