package agent

import (
	"math"
	"strings"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
)

// TestEndsSoon: a process near the usual end of its kind stays. One far before or beyond it may move.
func TestEndsSoon(t *testing.T) {
	s := NewBirths("n1", nil, noon)
	for range enoughEnds {
		s.retire(&life{program: "python3", kind: "python3 < python3", cpu: 10 * time.Second}, noon)
		s.retire(&life{program: "python3", kind: "python3 < bash", cpu: time.Second}, noon)
	}
	p := id.Process{Home: "n1", PID: 1}
	for seconds, soon := range map[time.Duration]bool{1: false, 5: false, 9: true, 11: true, 13: false} {
		s.running[p] = &life{kind: "python3 < python3", cpu: seconds * time.Second}
		if why := s.EndsSoon(p, 2*time.Second); (why != "") != soon {
			t.Errorf("after %d of 10 s: %q", seconds, why)
		}
	}
}

// TestTalkOfKind: only guests tell how long a kind waits for home, and only for their own kind.
func TestTalkOfKind(t *testing.T) {
	s := NewBirths("n1", nil, noon)
	s.retire(&life{program: "cc1", kind: "cc1 < gcc", cpu: time.Second}, noon)
	if got := s.talk("cc1 < gcc"); !math.IsInf(got, 1) {
		t.Errorf("without a guest: %g", got)
	}
	for _, calls := range []uint64{100, 300} {
		l := &life{program: "cc1", kind: "cc1 < gcc", cpu: 3 * time.Second, left: time.Second}
		l.noteTraffic(Moved{Traffic: Traffic{Calls: calls}, Reported: true, Link: balancer.LinkOfCall(time.Millisecond)})
		s.retire(l, noon)
	}
	if got, other := s.talk("cc1 < gcc"), s.talk("cc1 < make"); math.Abs(got-0.1) > 1e-9 || !math.IsInf(other, 1) {
		t.Errorf("got %g and %g, want 0.1 and +Inf", got, other)
	}
}

// TestKindOf: a process is grown after a second in its present program, unless it has been a guest.
func TestKindOf(t *testing.T) {
	p := id.Process{Home: "n1", PID: 1}
	for l, grown := range map[life]bool{
		{cpu: grownAfter / 2}:                      false,
		{cpu: grownAfter}:                          true,
		{cpu: grownAfter, before: time.Second / 2}: false,
		{cpu: grownAfter, guest: true}:             false,
	} {
		s := NewBirths("n1", nil, noon)
		l.kind = "cc1 < gcc"
		s.running[p] = &l
		if got := s.KindOf(p); got.Name != l.kind || got.Grown != grown {
			t.Errorf("%+v: got %+v", l, got)
		}
	}
}

// TestIsBrief: a process is brief while short ones of its kind keep ending, and it is like them.
func TestIsBrief(t *testing.T) {
	p := id.Process{Home: "n1", PID: 1}
	for name, c := range map[string]struct {
		usual, used, ago time.Duration
		brief            bool
	}{"build": {2, 1, 0, true}, "long jobs": {25, 1, 0, false}, "unusual": {2, 7, 0, false}, "last ones": {2, 1, 60, false}} {
		s := NewBirths("n1", nil, noon)
		for range enoughEnds {
			s.retire(&life{kind: "cc1 < gcc", cpu: c.usual * time.Second}, noon)
		}
		s.programs["cc1 < gcc"].Used -= int64(c.ago)
		s.running[p] = &life{kind: "cc1 < gcc", cpu: c.used * time.Second}
		if s.IsBrief(p, noon) != c.brief {
			t.Errorf("%s: brief is %v", name, !c.brief)
		}
	}
}

// The expected CPU time comes from earlier processes of the program, or else from what the process
// itself has used.
func TestProgramsAreLearnt(t *testing.T) {
	s := NewBirths("n1", nil, noon)
	if got := s.remains("x", time.Second); got < 8*time.Second || got > 9*time.Second { // ln(3600) = 8.2
		t.Errorf("%v of a program that is not known", got)
	}
	if got := s.remains("x", 2*time.Hour); got != 2*time.Hour {
		t.Errorf("%v of one that has used two hours", got)
	}
	for range 4 {
		s.learn("x", 10*time.Second, noon)
	}
	if got := s.remains("x", 3*time.Second); got != 7*time.Second {
		t.Errorf("%v remain of 10 s", got)
	}
	if got := s.remains("x", time.Minute); got != time.Minute {
		t.Errorf("%v remain of a process that has used a minute", got)
	}
	if s.Whole("x") != 10*time.Second || s.Whole("y") != unknownLife {
		t.Errorf("%v, %v", s.Whole("x"), s.Whole("y"))
	}
	for i := range 2 * mostPrograms {
		s.learn(strings.Repeat("p", 1+i%7)+string(rune('a'+i%26))+time.Duration(i).String(), time.Second, noon)
	}
	if len(s.programs) > mostPrograms {
		t.Errorf("%d programs are remembered", len(s.programs))
	}
	// The births learn from a process that has ended, not from one that is away.
	gone, away := id.Process{Home: "n1", PID: 1 << 30}, id.Process{Home: "n1", PID: 1<<30 + 1}
	s.running[gone], s.running[away] = &life{program: "gone", cpu: 5 * time.Second}, &life{program: "away", cpu: 5 * time.Second}
	s.end(machine{}, Look{Sampled: true, Moved: map[id.Process]Moved{away: {Away: true}}}, nil, noon)
	if s.programs["gone"] == nil || s.programs["away"] != nil || s.running[away] == nil {
		t.Errorf("gone: %+v, away: %+v", s.programs["gone"], s.programs["away"])
	}
	// The file is saved and read again.
	if s.Save(noon.Add(time.Second)) != nil {
		t.Error("the history is saved after a second")
	}
	again := NewBirths("n1", s.Save(noon.Add(time.Hour)), noon)
	if len(again.programs) != len(s.programs) {
		t.Errorf("%d of %d programs come back", len(again.programs), len(s.programs))
	}
}

// FuzzNewBirths: no content of the saved file stops the agent, or keeps it from saving again.
func FuzzNewBirths(f *testing.F) {
	for _, seed := range []string{`{"cc1":{"ends":3,"cpu_seconds":2,"used_unix":1}}`, `{"cc1":null}`, `null`, `{"cc1":`, ``} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, saved []byte) {
		s := NewBirths("n1", saved, noon)
		s.Whole("cc1")
		s.learn("gcc", time.Second, noon)
		s.Save(noon.Add(time.Hour))
	})
}

// noneLives is a Machine on which every process has ended.
type noneLives struct{ Machine }

func (noneLives) Lives(id.Process, *time.Duration) bool { return false }

// TestEndsAreLearntInOrder: processes that end in one period count in the order of their starts.
func TestEndsAreLearntInOrder(t *testing.T) {
	together, single := NewBirths("n1", nil, noon), NewBirths("n1", nil, noon)
	for i := range 2 * recentEnds {
		l := &life{kind: "job", cpu: time.Duration(i) * time.Second}
		together.running[id.Process{Start: uint64(i)}] = l
		single.retire(l, noon)
	}
	together.end(noneLives{}, Look{Sampled: true}, nil, noon)
	if together.Whole("job") != single.Whole("job") {
		t.Errorf("got %v, want %v", together.Whole("job"), single.Whole("job"))
	}
}
