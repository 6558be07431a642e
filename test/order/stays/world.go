// Package stays runs the real machines of packages stay and migrator for one home and two hosts, and checks the
// laws of a stay. Its one invariant: equal seeds give equal traces.
//
// The clock, the links, the keepers and the goroutines of the agents are models. They only connect and act. The
// files that end in _laws.go compare each decision with the facts that its machine has been told.
package stays

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/migrator/stay"
)

// The laws. Package order lists them with its own.
const (
	LawLease    = "At most one instance runs beyond a lease."
	LawImage    = "A process continues at home only from its latest image, or from a valid copy."
	LawEvicted  = "Home never gives up a valid copy."
	LawAnswer   = "Each order gets one true answer."
	LawDeadline = "A wait ends by its deadline, and does not time out before."
	LawNeedless = "No takeover, move home, refusal or loss happens without a cause."
	LawAlone    = "One move, copy, takeover or reservation has a process at a time."
	LawRoom     = "Shadows free their memory. Returns and copies take only the memory and the turns that home has."
	LawView     = "A command sees whether a process is protected, lacks memory, or has a silent host."
	LawSettles  = "When the faults end, each process runs in one place or has ended, and can come home."
)

// Violation is a broken law. The models panic with it.
type Violation struct{ Law, Detail string }

func (v *Violation) Error() string { return fmt.Sprintf("broken: %q: %s", v.Law, v.Detail) }

// require breaks a law unless ok is true. detail says what has happened then.
func require(ok bool, law, detail string) {
	if !ok {
		panic(&Violation{law, detail})
	}
}

// Observer gets more of a run than its verdict. Its fields may be nil.
type Observer struct {
	Trace *[]string
	Seen  map[stay.Phase]bool
}

const homeNode id.Node = "home"

// world is one run.
type world struct {
	Observer
	plan
	random  *rand.Rand
	now     stay.Time
	agenda  []appointment // the next one is last
	leases  stay.Leases
	numbers uint64 // the last one of an order or a guest

	kernel     *agent // never dies
	home       *home
	hosts      [2]*host
	processes  []*process
	freeMemory uint64
}

// process is what home's kernel knows about a process.
type process struct {
	id       id.Process
	inFamily bool
	ended    bool
	killed   bool
	zombieAt stay.Time // when it has freed its memory, after its end
	endTold  bool      // the machine knows of the end; it is not told once the process is back at home
	shadow   *shadow   // nil while it runs at home
}

func (w *world) end(p *process, killed bool) {
	p.ended, p.killed = true, killed
	p.zombieAt = w.now + w.upTo(10*time.Millisecond)
}

func (w *world) lifeOf(p *process) stay.Life {
	switch {
	case !p.ended:
		return stay.Alive
	case w.now < p.zombieAt:
		return stay.Dying
	}
	return stay.Dead
}

// shadow has all that outlives home's agent while a process is away.
type shadow struct {
	p        *process
	host     *host
	epoch    id.Epoch
	first    id.Process
	family   []*shadow
	guest    *guest // nil until Commit has arrived
	record   stay.Record
	spoiled  bool // the image in the region is useless
	claimed  bool // by Commit or a takeover, so the guest need not be dead
	hasCopy  bool
	uncopied int // an urgent signal since the copy, or 0
	copiedAt stay.Time
	taking   bool // as the store says

	locks        bool
	signal       int // urgent and not confirmed, or 0
	stoppedUntil stay.Time
	frozenUntil  stay.Time // by its control group
}

type appointment struct {
	at    stay.Time
	owner *agent
	do    func()
}

// agent has the timers, goroutines and connections that end with an agent.
type agent struct {
	w        *world
	dead     bool
	wakesAt  stay.Time // from its last suspend
	routines []*routine
	streams  []*stream
}

func (a *agent) after(d time.Duration, do func()) {
	w := a.w
	at := w.now + max(d, 0)
	i := len(w.agenda)
	for i > 0 && w.agenda[i-1].at <= at {
		i--
	}
	w.agenda = slices.Insert(w.agenda, i, appointment{at, a, do})
}

func (a *agent) soon(do func()) { a.after(a.w.lag(), do) }

// expect requires that done returns true just after the time d, unless the agent sleeps or dies before.
func (a *agent) expect(d time.Duration, done func() bool, detail string) {
	began := a.w.now
	a.after(d+time.Microsecond, func() { require(a.wakesAt >= began || done(), LawDeadline, detail) })
}

func (a *agent) die() {
	a.dead = true
	for _, r := range a.routines {
		r.stop()
	}
	for _, s := range a.streams {
		s.close()
	}
}

// routine is a goroutine of an agent.
type routine struct {
	owner *agent
	yield func(struct{}) bool
	next  func() (struct{}, bool)
	stop  func()
	waits int // counts them, so that a late wake does nothing
}

func (a *agent) spawn(body func(*routine)) {
	r := &routine{owner: a}
	r.next, r.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if cause := recover(); cause != nil && cause != r {
				panic(cause)
			}
		}()
		r.yield = yield
		body(r)
	})
	a.routines = append(a.routines, r)
	r.wakeAfter(0)
}

func (r *routine) wakeAfter(d time.Duration) {
	wait := r.waits
	r.owner.after(d, func() {
		if r.waits == wait {
			r.waits++
			r.next()
		}
	})
}

// block waits for wakeAfter.
func (r *routine) block() {
	if !r.yield(struct{}{}) {
		panic(r)
	}
}

func (r *routine) sleep(d time.Duration) {
	r.wakeAfter(d)
	r.block()
}

// work lets the time of a few system calls pass.
func (r *routine) work() { r.sleep(r.owner.w.lag()) }

// pass lets the time d pass.
func (w *world) pass(d time.Duration) {
	end := w.now + d
	for n := 0; len(w.agenda) > 0 && w.agenda[len(w.agenda)-1].at <= end; n++ {
		require(n < 100_000, LawSettles, "the agents never rest")
		next := w.agenda[len(w.agenda)-1]
		w.agenda = w.agenda[:len(w.agenda)-1]
		w.now = next.at
		switch {
		case next.owner.dead:
		case w.now < next.owner.wakesAt:
			next.owner.after(next.owner.wakesAt-w.now, next.do)
		default:
			w.keep(next)
		}
	}
	w.now = end
}

// keep keeps an appointment, in which home's agent may die.
func (w *world) keep(x appointment) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case *home:
			cause.crash()
		default:
			panic(cause)
		}
	}()
	x.do()
}

func (w *world) newOrder() stay.Order {
	w.numbers++
	return stay.Order(w.numbers)
}

func (w *world) log(text string) {
	if w.Trace != nil {
		*w.Trace = append(*w.Trace, fmt.Sprintf("%.4f %s", w.now.Seconds(), strings.ReplaceAll(text, "stay.", "")))
	}
}

// noteStep follows each step of a machine.
func (w *world) noteStep(from, to stay.Phase, err error) {
	if _, ok := errors.AsType[*stay.ForbiddenError](err); ok {
		panic(&Violation{LawAlone, err.Error()})
	}
	if from == to {
		return
	}
	if w.Seen != nil {
		w.Seen[to] = true
	}
	w.tempt(to)
}

// Run runs a seed, and returns the first broken law, or nil.
func Run(seed uint64, o Observer) (v *Violation) {
	w := &world{Observer: o, random: rand.New(rand.NewPCG(seed, 1)), now: 100 * time.Second, freeMemory: plenty}
	w.build()
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case *Violation:
			v = cause
		default:
			v = &Violation{LawSettles, fmt.Sprint("panic: ", cause)}
		}
		w.home.die()
		for _, h := range w.hosts {
			h.die()
		}
	}()
	w.disturb()
	w.settle()
	return nil
}

// build creates the nodes, a family of two, and two single processes.
func (w *world) build() {
	w.kernel = &agent{w: w}
	w.leases.Short = time.Duration(2+w.random.IntN(9)) * time.Second
	w.leases.Long = max(w.leases.Short, 6*time.Second) + time.Duration(1+w.random.IntN(40))*time.Second
	for pid := range id.HomePID(4) {
		w.processes = append(w.processes, &process{id: id.Process{Home: homeNode, PID: pid + 1}, inFamily: pid < 2})
	}
	for i, name := range []id.Node{"left", "right"} {
		w.hosts[i] = &host{w: w, name: name}
		w.hosts[i].start()
	}
	w.startHome()
}

// settle lets the world come to rest without further faults, and then brings all processes home.
func (w *world) settle() {
	w.log("the faults end")
	w.plan.end()
	w.freeMemory = plenty
	w.awaitRest()
	w.sendNewcomers()
	for _, p := range w.processes {
		w.home.recall(p, stay.Recall{Patient: true})
	}
	w.awaitRest()
}

// sendNewcomers sends a new process to each host. It needs what earlier stays must have given back: the place for a
// small copy, a turn for a large one, and all memory that is not promised.
func (w *world) sendNewcomers() {
	h, first := w.home, len(w.processes)
	for _, to := range w.hosts {
		p := &process{id: id.Process{Home: homeNode, PID: id.HomePID(len(w.processes) + 1)}}
		w.processes = append(w.processes, p)
		h.spawn(func(r *routine) { h.leave(r, p, to) })
	}
	w.awaitRest()
	for _, large := range []bool{false, true} {
		for _, p := range w.processes[first:] {
			a := h.aways[p]
			require(a != nil, LawNeedless, "a new process cannot leave")
			a.note(stay.CopyGrows{Need: stay.Need{Bytes: processSize, Free: h.promised() + processSize + headroom}})
			t := a.guest.tenant
			t.due = &stay.CopyDue{Large: large}
			t.tryCopy()
			t.planCopy()
		}
		w.awaitRest()
	}
}

func (w *world) awaitRest() {
	limit := max(w.now, w.healsAt) + 2*w.leases.Long + 20*time.Second
	for {
		w.pass(time.Second)
		why := cmp.Or(w.home.unrest(), w.hosts[0].unrest(), w.hosts[1].unrest())
		if why == "" && w.now > w.healsAt {
			return
		}
		require(w.now < limit, LawSettles, why)
	}
}
