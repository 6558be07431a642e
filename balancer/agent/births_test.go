package agent

import (
	"testing"
	"time"

	"mosix/balancer"
	"mosix/balancer/load"
	"mosix/internal/id"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// machine has processes that compute until a Look leaves them out.
type machine struct{}

func (machine) Program(x load.Process) string         { return x.Command }
func (machine) Parent(load.Process) string            { return "make" }
func (machine) Computes(x load.Process) bool          { return x.State != 'S' }
func (machine) Lives(id.Process, *time.Duration) bool { return false }

func TestWhichProcessesAreDue(t *testing.T) {
	const ms = time.Millisecond
	workers := func(n int, cpu time.Duration, young bool) (ps []load.Process) {
		for i := range n {
			ps = append(ps, load.Process{PID: i + 1, Command: "cc1", CPU: cpu, ReadyTasks: 1, Young: young})
		}
		return ps
	}
	first := func(m Moved) map[id.Process]Moved { return map[id.Process]Moved{{Home: "n1", PID: 1}: m} }
	type step struct {
		look Look
		due  int
	}
	for name, steps := range map[string][]step{
		"a young process, again at three times its CPU time, and never after lastLook": {
			{Look{Found: workers(1, 100*ms, true)}, 1}, {Look{Found: workers(1, 290*ms, true)}, 0},
			{Look{Found: workers(1, 310*ms, true)}, 1}, {Look{Found: workers(1, time.Hour, true)}, 0}},
		"an unknown program that was hardly observed": {{Look{Fresh: workers(2, 5*ms, true)}, 0}},
		"a group, again at firstGuess": {
			{Look{Fresh: workers(3, ms, true)}, 3}, {Look{Fresh: workers(3, 20*ms, true)}, 0}, {Look{Fresh: workers(3, 21*ms, true)}, 3}},
		"old processes only as a group":                  {{Look{Found: workers(2, time.Second, false)}, 0}, {Look{Found: workers(3, time.Second, false)}, 3}},
		"not a process that sleeps now":                  {{Look{Found: []load.Process{{PID: 1, State: 'S', CPU: ms, ReadyTasks: 1, Young: true}}}, 0}},
		"not a process that came home because it waited": {{Look{Found: workers(1, 100*ms, true), Moved: first(Moved{Moves: 2, Held: true})}, 0}},
		"a worker that came home for a call, when its hold has ended": {
			{Look{Found: workers(3, time.Second, false)}, 3},
			{Look{Found: workers(3, time.Second, false), Moved: first(Moved{Away: true, Moves: 1})}, 0},
			{Look{Found: workers(3, time.Second, false), Moved: first(Moved{Moves: 2, Used: ms, Held: true})}, 0},
			{Look{Found: workers(3, time.Second, false), Moved: first(Moved{Moves: 2, Used: ms, Visits: true})}, 1},
			{Look{Found: workers(3, time.Second, false), Moved: first(Moved{Moves: 2, Used: ms, Visits: true})}, 0}},
	} {
		s := NewBirths("n1", nil, noon)
		for i, x := range steps {
			if got := s.Note(machine{}, x.look, noon); len(got) != x.due {
				t.Errorf("%s, look %d: %d are due, want %d", name, i, len(got), x.due)
			}
		}
	}
}

// A program whose processes have ended early stays at home. An unknown one leaves, unless it talks.
func TestYoungProcessStays(t *testing.T) {
	s, costs := NewBirths("n1", nil, noon), balancer.DefaultCosts()
	start := func(pid int) Young {
		x := load.Process{PID: pid, Command: "cc1", CPU: 100 * time.Millisecond, ReadyTasks: 1, Young: true}
		return s.Note(machine{}, Look{Found: []load.Process{x}, Sampled: true, Costs: costs}, noon)[0]
	}
	y := start(1)
	v := &balancer.View{Nodes: []balancer.Node{{Name: "near", Link: balancer.LinkOfCall(time.Millisecond)}, {Name: "far", Link: balancer.LinkOfCall(20 * time.Millisecond)}}}
	if why := s.TooShort(y, costs) + y.Talks(Traffic{Calls: 100}, v); why != "" || y.Birth.Sends.Calls != 1000 || len(y.Birth.Barred) != 1 || y.Birth.Barred["far"] == "" {
		t.Errorf("an unknown program stays: %q, %+v", why, y.Birth)
	}
	if y.Talks(Traffic{Calls: 201}, v) == "" {
		t.Errorf("it leaves although it makes %g calls per second", y.Birth.Sends.Calls)
	}
	y.CPU, y.Birth.Barred = 3*y.CPU, nil
	if y.Talks(Traffic{Calls: 102}, v) != "" || len(y.Birth.Barred) > 0 {
		t.Errorf("the calls of its start still count: %+v", y.Birth)
	}
	for pid := range enoughEnds + 1 {
		y = start(2 + pid)
	}
	if s.TooShort(y, costs) == "" {
		t.Errorf("it leaves with %v to live", y.Birth.Life)
	}
}

// A compiler of a stream leaves while it has more CPU time ahead than its move costs home.
func TestLateCompilerStays(t *testing.T) {
	s, costs := NewBirths("n1", nil, noon), balancer.DefaultCosts()
	start := func(pid int, cpu time.Duration) []Young {
		x := load.Process{PID: pid, Command: "cc1", CPU: cpu, ReadyTasks: 1, Young: true}
		return s.Note(machine{}, Look{Found: []load.Process{x}, Sampled: true, Costs: costs}, noon)
	}
	for pid := range 20 {
		start(1+pid, 220*time.Millisecond)
	}
	if why := s.TooShort(start(100, 20*time.Millisecond)[0], costs); why != "" {
		t.Errorf("a new one stays: %s", why)
	}
	if y := start(101, 130*time.Millisecond)[0]; s.TooShort(y, costs) == "" {
		t.Error("one with less than 0.1 s ahead leaves")
	}
}

// Each read of a stream from a pipe forces a copy.
func TestStreamFromAPipeIsDear(t *testing.T) {
	host := balancer.Node{Link: balancer.Link{RoundTrip: 200 * time.Microsecond, Bandwidth: 118e6}}
	stream := Traffic{Calls: 600, Bytes: 600 * pipeSize, Guessed: true}.outputPer(time.Second)
	for input, dear := range map[string]bool{"pipe:[1]": true, "/data": false} {
		e := Exposure{On: true, Private: 1 << 20}
		e.Holds(input, true, false)
		price := e.protection(balancer.Rates{}, stream, false).PriceOn(host, time.Minute)
		if (price.Total() > 1) != dear {
			t.Errorf("input from %s costs %v", input, price)
		}
	}
}

// A worker with large tasks must not cross a slow link in the calm after one. A program that has read a file may.
func TestCalmBetweenTasks(t *testing.T) {
	for input, stays := range map[string]bool{"pipe:[1]": true, "/data": false} {
		x := load.Process{PID: 1, CPU: 100 * time.Millisecond, ReadyTasks: 1, Young: true}
		y := NewBirths("n1", nil, noon).Note(machine{}, Look{Found: []load.Process{x}}, noon)[0]
		v, task := &balancer.View{Nodes: []balancer.Node{{Name: "far", Link: vpn}}}, Traffic{Calls: 130, Bytes: 8e6, Guessed: true}
		var e Exposure
		e.Holds(input, true, false)
		first := y.Talks(task, v)
		y.CPU *= 2
		if later := y.Talks(task, v) + y.Protect(e, v); first == "" || (later != "") != stays {
			t.Errorf("input from %s: first %q, later %q", input, first, later)
		}
	}
}

func TestShortTasksOfAPoolAreDear(t *testing.T) {
	host := balancer.Node{Link: balancer.Link{RoundTrip: 200 * time.Microsecond, Bandwidth: 118e6}}
	e := Exposure{On: true, Private: 1 << 20, SharesInput: true}
	e.Holds("pipe:[1]", true, true)
	for tasks, dear := range map[float64]bool{10: false, 50: true} {
		price := e.protection(balancer.Rates{}, output{calls: tasks, messages: 2 * tasks}, true).PriceOn(host, time.Minute)
		if (price.Total() > 1) != dear {
			t.Errorf("%.0f tasks a second cost %v", tasks, price)
		}
	}
}

func TestFirstEndsCountBeforeThePeriodEnds(t *testing.T) {
	s := NewBirths("n1", nil, noon)
	var due []Young
	for pid := range enoughEnds + 1 {
		fresh := load.Process{PID: pid + 1, Command: "cc1", CPU: 100 * time.Millisecond, ReadyTasks: 1, Young: true}
		due = s.Note(machine{}, Look{Fresh: []load.Process{fresh}}, noon)
	}
	if len(due) != 1 || due[0].Birth.Life != 100*time.Millisecond {
		t.Errorf("got %+v", due)
	}
}
