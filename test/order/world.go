// Package order runs the real machines of both ends in a simulated world, and checks the laws after each step.
// Its one invariant: equal scripts give equal traces.
//
// Real are homeend, hostend, stay, ledger, files, the table of calls and the kept pages of a visit. The program, both
// kernels, the stub, the link and the goroutines of the agents are models.
package order

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	"mosix/homeproxy"
	"mosix/internal/id"
)

// world is one run.
type world struct {
	script *Script
	now    time.Duration
	nonce  uint64 // makes each execution of the program differ
	things things

	native *process // the process while it is at home
	stay   *away    // while it is away
	visit  *visit   // while it is at home, and its host has kept its pages
	ended  bool
	mayEnd bool // all is done, so the leader exits

	stopped          bool            // by SIGSTOP
	unprotectedDeath bool            // an agent has died while the process had no copy
	asleep           bool            // home's kernel has shown the leader in its present call
	had              map[string]int  // the faults so far
	busyAt           time.Duration   // when a thread last ran
	situation        situation       // of the present step
	steps            []step          // that can happen next
	trace            *[]string       // nil: none is kept
	seen             map[Change]bool // nil: not collected
}

// step is something that can happen next.
type step struct {
	name string
	n    int
	do   func()
}

func (s step) String() string {
	if s.n == 0 {
		return s.name
	}
	return s.name + " " + strconv.Itoa(s.n)
}

func (w *world) can(name string, n id.HomePID, do func()) {
	w.steps = append(w.steps, step{name, int(n), do})
}

// Violation is a broken law. The models panic with it.
type Violation struct {
	Law    Law
	Detail string
}

func (v *Violation) Error() string { return fmt.Sprintf("broken: %q: %s", v.Law, v.Detail) }

func broken(law Law, detail string) { panic(&Violation{law, detail}) }

// hadOnly is onlyFaults, but counts a long delay as a fault too.
func (w *world) hadOnly(faults ...string) bool {
	return w.now < time.Second/2 && w.onlyFaults(faults...)
}

// onlyFaults reports whether all faults so far are among these.
func (w *world) onlyFaults(faults ...string) bool {
	for f := range w.had {
		if !slices.Contains(faults, f) {
			return false
		}
	}
	return true
}

func (w *world) recorder(end string) homeproxy.Recorder {
	laws := &Checker{End: end, Seen: w.seen}
	return func(e homeproxy.Event) {
		w.noteEvent(e)
		if w.trace != nil {
			*w.trace = append(*w.trace, fmt.Sprint("    ", end, " ", e))
		}
		if v := laws.Check(e); v != nil && (v.Law != LawSignals || w.keepsSignals()) {
			panic(v)
		}
	}
}

// agent has what dies with an agent, apart from its machine.
type agent struct {
	w        *world
	fuse     int // it dies before its nth action from now; 0: never
	died     func()
	timers   []timer
	routines []*routine
}

type timer struct {
	at    time.Duration
	event func()
}

// routine is a goroutine of an agent.
type routine struct {
	name  string
	ready func() bool
	next  func() (func() bool, bool)
	stop  func()
}

// waiter lets other steps happen, at least until ready returns true.
type waiter func(ready func() bool)

func always() bool { return true }

// act is called before each action that outlives the agent.
func (a *agent) act() {
	if a.fuse--; a.fuse == 0 {
		panic(a)
	}
}

func (a *agent) After(d time.Duration, event func()) {
	a.timers = append(a.timers, timer{a.w.now + d, event})
}

func (a *agent) spawn(name string, body func(waiter)) {
	r := &routine{name: name, ready: always}
	r.next, r.stop = iter.Pull(func(yield func(func() bool) bool) {
		quit := false
		defer func() {
			if quit {
				_ = recover()
			}
		}()
		body(func(ready func() bool) {
			if quit = !yield(ready); quit {
				panic(r)
			}
		})
	})
	a.routines = append(a.routines, r)
}

func (a *agent) runs(name string) bool {
	return slices.ContainsFunc(a.routines, func(r *routine) bool { return r.name == name })
}

func (a *agent) listRoutines() {
	for _, r := range a.routines {
		if r.ready() {
			a.w.can(r.name, 0, func() {
				if r.ready, _ = r.next(); r.ready == nil {
					a.routines = slices.DeleteFunc(a.routines, func(x *routine) bool { return x == r })
				}
			})
		}
	}
}

func (a *agent) end() {
	for _, r := range a.routines {
		r.stop()
	}
	a.routines, a.timers = nil, nil
}

// take does one step, in which an agent may die.
func (w *world) take(s step) {
	if w.trace != nil {
		*w.trace = append(*w.trace, s.String())
	}
	defer func() {
		switch x := recover().(type) {
		case nil:
		case *agent:
			x.end()
			x.died()
		default:
			panic(x)
		}
		if y := w.stay; y != nil && (w.native != nil || w.ended) {
			y.end()
		} else if y != nil {
			y.checkCopy()
			if y.home != nil {
				y.home.checkWishes()
			}
		}
	}()
	s.do()
}

// listFair lists the steps that happen sooner or later.
func (w *world) listFair() {
	if w.steps = w.steps[:0]; w.native != nil && !w.stopped {
		w.native.list()
	} else if w.stay != nil {
		w.stay.list()
	}
}

// nextTimer returns the step of the earliest timer, or nil.
func (w *world) nextTimer() (fire func()) {
	if w.stay == nil {
		return nil
	}
	first := time.Duration(1 << 62)
	for _, a := range w.stay.agents() {
		for i, t := range a.timers {
			if t.at < first {
				first, fire = t.at, func() {
					w.now, a.timers = max(w.now, t.at), slices.Delete(a.timers, i, i+1)
					t.event()
				}
			}
		}
	}
	return fire
}

// current returns the instance of the process that counts, or nil.
func (w *world) current() *process {
	if w.stay != nil {
		return w.stay.guest
	}
	return w.native
}
