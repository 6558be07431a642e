package order

import (
	"fmt"
	"slices"
	"strings"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/test/order/stays"
)

// Law is a sentence that holds in any order of events.
type Law string

// The laws.
const (
	LawOnce        Law = "Each effect happens once, and in the order of its thread."
	LawFinal       Law = "Nothing that another process could see depends on work that a takeover loses."
	LawOneInstance Law = "After a takeover has begun, no call of the guest begins."
	LawSignals     Law = "No signal is lost, doubled, invented or overtaken."
	LawSignalFirst Law = "A signal that a call raises arrives before the result of that call."
	LawBegins      Law = "A signal interrupts a call that has begun to wait, at home or for its copy."
	LawInterrupts  Law = "Only a handler interrupts a call. The program never sees a restart code."
	LawTransfers   Law = "A stop by mosix shortens no transfer."
	LawLasts       Law = "A copy does not disturb a thread that waits in a transfer or for a System V object."
	LawEnds        Law = "When the faults end, every call ends."
	LawRests       Law = "A stopped process computes nothing."
	LawDeadline    Law = stays.LawDeadline
	LawThreads     Law = "Guest and shadow end with the same threads."
	LawPrompt      Law = "A signal, and a change of an input, ask for a copy."
	LawWritten     Law = "A write of a protected guest is made when it returns."
	LawNeedless    Law = stays.LawNeedless
	LawStates      Law = "A thread changes its state only as the tables below say."
)

// Laws lists them for the manual.
var Laws = []Law{LawOnce, LawFinal, LawOneInstance, LawSignals, LawSignalFirst, LawBegins, LawInterrupts, LawTransfers, LawLasts, LawEnds,
	LawRests, LawDeadline, LawThreads, LawPrompt, LawWritten, LawNeedless,
	stays.LawLease, stays.LawImage, stays.LawEvicted, stays.LawAnswer, stays.LawAlone, stays.LawRoom, stays.LawView, stays.LawSettles, LawStates}

// Change is a change of a thread's state.
type Change struct{ End, From, To string }

// Checker checks the laws as far as the events of one machine show them. The simulator and real agents give it the
// same events.
type Checker struct {
	End  string          // "home" or "host"
	Seen map[Change]bool // may be nil

	threads map[id.HomePID]*checked
	signal  id.Seq // the number of the last one
	copy    int64  // that home has
	taking  bool
}

type checked struct {
	state       string
	seq         id.Seq // of the last call that was sent or made
	declined    id.Seq
	interrupted bool
}

// Check takes the next event.
func (c *Checker) Check(e homeproxy.Event) *Violation {
	if e.What == "start" || c.threads == nil {
		*c = Checker{End: c.End, Seen: c.Seen, threads: map[id.HomePID]*checked{}}
	}
	t, table := c.threads[e.TID], States[c.End]
	if t == nil || e.What == "thread" {
		t = &checked{state: table[0].Name}
		c.threads[e.TID] = t
	}
	var law Law
	if e.What[0] < 'a' {
		i := slices.IndexFunc(table, func(s State) bool { return s.Name == t.state })
		if i < 0 || !strings.Contains(table[i].Next, e.What) {
			return &Violation{LawStates, fmt.Sprintf("thread %d at %s goes from %s to %s", e.TID, c.End, t.state, e.What)}
		} else if c.Seen != nil {
			c.Seen[Change{c.End, t.state, e.What}] = true
		}
		t.state = e.What
	} else if c.End == "home" {
		law = c.checkHome(e, t)
	} else {
		law = c.checkHost(e, t)
	}
	if law != "" {
		return &Violation{law, fmt.Sprintf("event %v at %s", e, c.End)}
	}
	return nil
}

func unless(ok bool, law Law) Law {
	if ok {
		return ""
	}
	return law
}

func (c *Checker) checkHome(e homeproxy.Event, t *checked) (broken Law) {
	switch e.What {
	case "thread":
		t.seq = e.Seq
	case "decline":
		t.declined = e.Seq
	case "make":
		if broken, t.seq = unless(e.Seq > t.seq && e.Seq != t.declined, LawOnce), e.Seq; c.taking {
			return LawOneInstance
		}
	case "effect":
		return unless(e.N != 0 && e.N == c.copy, LawFinal)
	case "signal":
		broken, c.signal = unless(e.Seq > c.signal, LawSignals), e.Seq
	case "cut":
		c.copy = 0
	case "commit":
		c.copy = int64(e.Seq)
	case "take":
		c.taking = true
	}
	return broken
}

func (c *Checker) checkHost(e homeproxy.Event, t *checked) (broken Law) {
	switch e.What {
	case "send":
		broken, t.seq = unless(e.Seq > t.seq, LawOnce), e.Seq
	case "signal":
		broken, c.signal = unless(c.signal == 0 || e.Seq == c.signal+1, LawSignals), e.Seq
	case "interrupt", "stopped":
		t.interrupted = e.What == "interrupt"
	case "answer": // Seq counts the signals that wait
		if !t.interrupted && abi.IsRestart(e.N) {
			return LawInterrupts
		} else if !t.interrupted && e.Seq > 0 {
			return LawSignalFirst
		}
	}
	return broken
}

// State is a row of a table of states.
type State struct{ Name, Meaning, Next string }

// States has the table of each end. A new thread is in the first state.
var States = map[string][]State{
	"home": {
		{"Idle", "It makes no call. Its exit may wait for a copy, and other calls while memory is freed.", "Probing, Blocking, Preparing, Calling, Helping, Inherited"},
		{"Probing", "It looks at the file that the guest opens. Then the ledger decides.", "Idle"},
		{"Blocking", "It blocks the signals of `rt_sigtimedwait`, so that the call overtakes none.", "Idle"},
		{"Preparing", "It maps the pages that the guest's call needs.", "Idle, Calling"},
		{"Calling", "It makes the guest's call.", "Idle"},
		{"Helping", "It works for the agent, for example to free memory.", "Idle"},
		{"Inherited", "It is in a call of an earlier agent, which the host or the journal may name.", "Idle, Calling"},
	},
	"host": {
		{"Computing", "It is in no call that the agent knows.", "AtHome, Parked, Uncopied, Answered, Kept, Retired"},
		{"AtHome", "Its request is at home.", "Computing, Spared, Uncopied, Working, Answered, Kept"},
		{"Spared", "The same, during a copy that does not stop it. Its result waits.", "AtHome"},
		{"Parked", "Its call is decided again later, for example behind owed writes.", "Computing, AtHome, Uncopied, Answered, Kept, Retired"},
		{"Uncopied", "Its call is an effect, and waits for a copy.", "Computing, Parked"},
		{"Working", "The agent prepares the file of its `mmap`.", "Computing, AtHome, Answered, Kept"},
		{"Answered", "It gets its answer now or, with a restart code or waiting signals, in a stop.", "Computing"},
		{"Kept", "It waits for the move home, or for its new thread.", "Computing, AtHome, Answered"},
		{"Retired", "It is the leader, and has called `exit` before the other threads.", "Computing"},
	},
}
