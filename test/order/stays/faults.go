package stays

import (
	"fmt"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
	"mosix/migrator/stay"
)

const (
	processSize = 32 << 20
	plenty      = 1 << 40
)

// plan says what disturbs a run.
type plan struct {
	ended bool // no further fault may begin

	cast      []*process // those that take part
	events    []event
	left      int           // so many may still happen
	weakPhase stay.Phase    // events are likely to meet it
	slowness  int           // one in so many steps takes long; 0: none
	slowUntil stay.Time     // each second step does
	failures  int           // one in so many steps of a driver fails; 0: none
	copyRate  time.Duration // mean time between two copies; 0: there are none
	faulty    bool          // more than orders has happened
	healsAt   stay.Time
}

func (p *plan) end() { *p = plan{faulty: p.faulty, healsAt: p.healsAt, ended: true} }

// event is an order or a fault. One of its functions is set.
type event struct {
	name   string
	about  topic
	atHome func(*home, *process)
	away   func(*away)
	guest  func(*tenant)
}

// topic is a set of things for which events compete.
type topic uint8

const (
	theCopy topic = 1 << iota // and the memory that a return from it needs
	theWayHome
)

var orders, faults []event

func init() {
	orders = []event{
		{name: "recall", about: theWayHome, atHome: (*home).drawRecall},
		{name: "go home", about: theWayHome, guest: (*tenant).drawOrder},
		{name: "migrate", atHome: (*home).migrate},
		{name: "reserve", atHome: (*home).keep},
		{name: "spill", about: theCopy | theWayHome, away: (*away).spill},
		{name: "copy grows", about: theCopy, away: func(a *away) { a.note(stay.CopyGrows{Need: a.need(), DiskFull: a.w.oneIn(2)}) }},
		{name: "stranger", away: (*away).meetStranger},
	}
	faults = []event{
		{name: "link stalls", away: func(a *away) { a.host.stall() }},
		{name: "host loses power", away: func(a *away) { a.host.losePower() }},
		{name: "host's agent dies", away: func(a *away) { a.host.crash() }},
		{name: "connections break", away: func(a *away) { a.host.breakStreams() }},
		{name: "one connection stalls", guest: func(t *tenant) { t.stalledUntil = t.w.healing() }},
		{name: "home's agent dies", atHome: func(h *home, _ *process) { h.crash() }},
		{name: "home's agent dies at a record", atHome: func(h *home, _ *process) { h.fuse = 1 + h.w.random.IntN(10) }},
		{name: "home sleeps", atHome: func(h *home, _ *process) { h.suspend() }},
		{name: "home moves", guest: func(t *tenant) { t.note(stay.HomeMoved{}) }},
		{name: "memory changes", about: theCopy, atHome: func(h *home, _ *process) { h.w.drawMemory() }},
		{name: "owner returns", about: theCopy | theWayHome, guest: func(t *tenant) { t.goHome(stay.GoHome{Effort: stay.Yield}, true) }},
		{name: "guest is killed", guest: func(t *tenant) { t.end(abi.SIGKILL) }},
		{name: "guest exits", guest: func(t *tenant) { t.end(1 << 8) }},
		{name: "SIGKILL", about: theWayHome, away: func(a *away) { a.end(true) }},
		{name: "SIGKILL during a copy", away: (*away).killDuringCopy},
		{name: "SIGTERM", about: theCopy, away: func(a *away) { a.urge(abi.SIGTERM) }},
		{name: "handled SIGINT", about: theCopy, away: func(a *away) { a.urge(abi.SIGINT) }},
		{name: "SIGSTOP", away: (*away).stop},
		{name: "freezer", away: func(a *away) { a.frozenUntil = a.w.healing() }},
		{name: "copy is lost", away: (*away).loseCopy},
	}
}

func (w *world) oneIn(n int) bool { return n > 0 && w.random.IntN(n) == 0 }

// fails reports whether a step of a driver fails.
func (w *world) fails() bool { return w.oneIn(w.failures) }

func (w *world) upTo(d time.Duration) time.Duration {
	return 1 + time.Duration(w.random.Int64N(int64(d)))
}

// span draws a time between milliseconds and a minute.
func (w *world) span() time.Duration {
	scales := [...]time.Duration{20 * time.Millisecond, time.Second, 5 * time.Second, 15 * time.Second, 70 * time.Second}
	return w.upTo(scales[w.random.IntN(len(scales))])
}

// healing draws the end of a fault.
func (w *world) healing() stay.Time {
	at := w.now + w.span()
	w.healsAt = max(w.healsAt, at)
	return at
}

// lag draws the time for a frame, or for a step of a driver.
func (w *world) lag() time.Duration {
	if w.oneIn(w.slowness) || w.now < w.slowUntil && w.oneIn(2) {
		return w.span() / 6
	}
	return w.upTo(2 * time.Millisecond)
}

func (w *world) drawMemory() { w.freeMemory = uint64(w.random.IntN(12)) * processSize / 4 }

// drawPlan draws a few kinds of orders and faults, so that these meet often.
func (w *world) drawPlan() {
	r, all := w.random, w.processes
	w.cast = [][]*process{all[:2], all[:2], all[2:3], all[2:3], all[2:], all}[r.IntN(6)]
	w.events = []event{orders[r.IntN(3)], orders[r.IntN(len(orders))], faults[r.IntN(5)]}[:2+r.IntN(2)]
	for range r.IntN(4) {
		w.events = append(w.events, faults[r.IntN(len(faults))])
	}
	w.left = 4 + r.IntN(30)
	rules := slices.Concat(stay.HomePhases, stay.HostPhases)
	w.weakPhase = rules[r.IntN(len(rules))].Phase
	w.slowness = []int{0, 0, 40, 10}[r.IntN(4)]
	w.failures = []int{0, 0, 12, 4}[r.IntN(4)]
	w.copyRate = []time.Duration{0, time.Second, 8 * time.Second}[r.IntN(3)]
	if w.oneIn(4) {
		w.drawMemory()
	}
	switch r.IntN(10) {
	case 0:
		w.focus(theCopy)
		w.cast = all[2:]
		w.drawMemory()
	case 1:
		w.focus(theWayHome)
	}
	w.faulty = len(w.events) > 2 || w.slowness > 0 || w.failures > 0
}

// focus keeps one event of the plan, and adds all of a topic. Chance alone seldom draws three given kinds together.
func (w *world) focus(on topic) {
	w.events = w.events[len(w.events)-1:]
	for _, e := range slices.Concat(orders, faults) {
		if e.about&on != 0 {
			w.events = append(w.events, e)
		}
	}
}

// disturb lets the events of a plan happen, while a balancer sends the processes away.
func (w *world) disturb() {
	w.drawPlan()
	for w.left > 0 {
		for _, p := range w.cast {
			if p.shadow == nil && !p.ended {
				h := w.home
				h.spawn(func(r *routine) { h.leave(r, p, w.hosts[w.random.IntN(4)/3]) })
			}
		}
		w.pass(w.span() / 6)
		w.kernel.after(0, w.strike)
	}
}

// tempt lets events meet a phase that has just begun. Most phases last only for milliseconds.
func (w *world) tempt(phase stay.Phase) {
	if phase == w.weakPhase && w.slowness > 0 {
		w.slowUntil = w.now + 4*time.Millisecond
	}
	for w.left > 0 && (w.oneIn(10) || phase == w.weakPhase && w.oneIn(2)) {
		w.kernel.after(2*w.lag(), w.strike)
	}
}

// strike lets one event happen, if it can.
func (w *world) strike() {
	if w.left == 0 {
		return
	}
	w.left--
	e := w.events[w.random.IntN(len(w.events))]
	p := w.cast[w.random.IntN(len(w.cast))]
	if w.Trace != nil {
		w.log(fmt.Sprint("* ", e.name, " ", p.id.PID))
	}
	h := w.home
	switch {
	case e.guest != nil:
		if p.shadow != nil && p.shadow.guest != nil && p.shadow.guest.isServed() {
			e.guest(p.shadow.guest.tenant)
		}
	case h.dead || w.now <= h.wakesAt || p.ended:
	case e.atHome != nil:
		e.atHome(h, p)
	case h.aways[p] != nil && p.shadow != nil:
		e.away(h.aways[p])
	}
}

func (h *home) crash() {
	h.w.log("* home's agent has died")
	h.die()
	h.w.kernel.after(h.w.healing()-h.w.now, h.w.startHome)
}

func (h *home) suspend() {
	h.wakesAt = h.w.healing()
	slept := h.wakesAt - h.w.now
	h.after(slept, func() {
		h.note(nil, stay.Woke{After: slept})
		for _, a := range h.aways {
			a.noteSleep(slept)
		}
	})
}

func (h *host) stall() {
	h.stalledUntil = max(h.stalledUntil, h.w.healing())
	h.suspectedFrom = h.w.now + h.w.span()
}

func (h *host) crash() {
	if !h.dead {
		h.die()
		h.w.kernel.after(h.w.healing()-h.w.now, h.start)
	}
}

func (h *host) losePower() {
	h.stall()
	h.crash()
	for _, g := range h.guests {
		g.status = abi.SIGKILL
	}
	h.guests = nil
}

func (h *host) breakStreams() {
	for _, s := range h.streams {
		if !s.closed && h.w.oneIn(2) {
			s.close()
		} else if !s.closed {
			s.peer.close()
		}
	}
}

func (a *away) urge(signal int) {
	a.signal = signal
	a.uncopied = signal
	if a.serving != 0 {
		a.conns[a.serving].say(wire.Signal)
		a.note(stay.Urged{})
	} else {
		a.note(stay.Tick{})
	}
}

func (a *away) stop() {
	a.stoppedUntil = max(a.stoppedUntil, a.w.healing())
}

func (a *away) loseCopy() {
	a.hasCopy = false
	a.note(stay.CopyLost{Why: "It is damaged."})
}

// killDuringCopy lets the end of the shadow make a step of a copy fail.
func (a *away) killDuringCopy() {
	a.end(true)
	if a.w.oneIn(2) {
		a.h.soon(a.applyCopy)
	} else {
		a.loseCopy()
	}
}

// meetStranger sends the orders of another host, or of an earlier guest.
func (a *away) meetStranger() {
	host, epoch := id.Node("stranger"), a.epoch
	if a.w.oneIn(2) {
		host, epoch = a.host.name, a.epoch-1
	}
	refused := func(x stay.Answer) { require(x.Err == stay.ErrNotAway, LawLease, "home deals with another guest") }
	a.h.note(a.p, stay.Attach{Conn: a.h.newOrder(refused), Host: host, Epoch: epoch})
	a.h.note(a.p, stay.Offer{Order: a.h.newOrder(refused), Host: host, Epoch: epoch + 1})
}
