package order

import (
	"slices"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/migrator/stay"
)

// The faults that a law names.
const (
	signalsProcess = "signal"
	stops          = "SIGSTOP"
	copies         = "periodic copy"
	hostDies       = "host's agent dies in"
	stopsParked    = "parked call loses its agent"
	homeDies       = "home's agent dies in"
	journalFull    = "journal is full"
	signalsAwaited = "awaited signal"
	cancelLost     = "cancel is lost"
	skipsSerial    = "serial numbers jump"
	visitFails     = "agent dies in a visit"
	namesOldCopy   = "host names the old copy"
	interruptFails = "interrupt fails"
	continues      = "handled SIGCONT"
	signalRefused  = "signal is refused"
	shadowRefuses  = "shadow refuses"
	copyGivenUp    = "copy is given up"
	confirms       = "host confirms"
	ticks          = "30 ms pass"
	inputChanges   = "input changes"
	terminates     = "SIGTERM"
	signalsSecond  = "tgkill to the second thread"
	hostSilent     = "host is silent"
	signalsTimer   = "timer signal"
)

// fault is a step that need not ever happen. do gets a number from 1 to most.
type fault struct {
	name string
	most int
	can  func(w *world) bool
	do   func(w *world, n int)
}

func ever(*world) bool      { return true }
func isAway(w *world) bool  { return w.stay != nil }
func hasHome(w *world) bool { return isAway(w) && w.stay.home != nil }
func hasHost(w *world) bool { return isAway(w) && w.stay.host != nil && w.stay.guest != nil }
func hasCopy(w *world) bool { return isAway(w) && w.stay.store.IsValid() }

func signalling(name string, sig, code int) fault {
	return fault{name, 1, ever, func(w *world, _ int) { w.signal(sig, code) }}
}

var faults = []fault{
	signalling(signalsProcess, sigProcess, 0),
	signalling("sigqueue", sigProcess, abi.SIQueue),
	signalling("tgkill", sigDirected, abi.SITkill),
	signalling(signalsTimer, sigTimer, abi.SITimer),
	signalling(signalsAwaited, sigAwaited, abi.SIQueue),
	signalling("signal for the signalfd", sigRead, abi.SIQueue),
	signalling("awaited timer", sigAwaited, abi.SITimer),
	signalling(terminates, abi.SIGTERM, 0),
	signalling("core signal", sigCore, 0),
	signalling("one-shot signal", sigOneShot, 0),
	{signalsSecond, 1, func(w *world) bool {
		return isAway(w) && slices.ContainsFunc(w.stay.stubs, func(s *stub) bool { return s.tid == 2 && !s.exited })
	}, func(w *world, _ int) {
		s := w.stay.stub(2)
		s.pending = append(s.pending, w.things.signal(sigSecond, abi.SITkill))
	}},
	{ticks, 1, ever, func(w *world, _ int) { w.now += 30 * time.Millisecond }},
	{inputChanges, 1, hasHome, func(w *world, _ int) { w.stay.home.changeInput() }},
	{namesOldCopy, 1, hasHost, func(*world, int) {}},
	{"copy is torn", 1, hasHost, func(w *world, _ int) { w.stay.host.torn = true }},
	{signalRefused, 1, func(w *world) bool { return hasHost(w) && w.callsOnly("ask", "log", "other", "input") }, func(w *world, _ int) { w.stay.host.refusesSignal = true }},
	{"semaphore is removed", 1, ever, func(w *world, _ int) { w.things.removed = true }},
	{"home repeats a signal", 1, hasHost, func(w *world, _ int) { w.stay.host.m.Signal(w.stay.host.lastSignal, false) }},
	{"guest traps", 1, hasCopy, func(w *world, _ int) { w.stay.endGuest(abi.SIGTRAP) }},
	{continues, 1, func(w *world) bool { return w.stopped }, func(w *world, _ int) {
		w.stop(false)
		w.signal(abi.SIGCONT, 0)
	}},
	{stops, 1, func(w *world) bool { return w.had[continues] == 0 }, func(w *world, _ int) { w.stop(!w.stopped) }},
	{"reader leaves", 1, ever, func(w *world, _ int) { w.things.broken = true }},
	{"mapped file changes", 1, isAway, func(w *world, _ int) { w.stay.outdated = true }},

	{copies, 1, func(w *world) bool { return hasHost(w) && w.stay.host.mayCopy() }, func(w *world, _ int) { w.stay.host.startCopy() }},
	{"recall", 1, func(w *world) bool { return hasHost(w) && w.stay.host.mayGoHome() }, func(w *world, _ int) { w.stay.host.startHomecoming() }},
	{"brake", 1, hasHost, func(w *world, _ int) { w.stay.host.spawn("braking", w.stay.host.brake) }},
	{"move fails", 1, hasHost, func(w *world, _ int) { w.stay.host.gaveUp = true }},
	{"stop fails", 1, hasHost, func(w *world, _ int) { w.stay.host.stuck = true }},
	{confirms, 1, hasHost, func(w *world, _ int) {
		h := w.stay.host
		heard := h.m.Heard()
		h.masks = 0
		h.m.Pends()
		if (h.masks == 0) != h.m.IsFreezing() {
			broken(LawSignals, "home gets no masks, or those of held threads")
		}
		h.send(func(_ *link, m *homeend.Machine) {
			rest := m.Heard(heard)
			if len(m.Heard(0)) != len(rest) {
				broken(LawSignals, "a confirmed signal still counts as unanswered")
			}
		})
	}},
	{"host repeats", 1, func(w *world) bool { return hasHost(w) && w.stay.host.link != nil }, func(w *world, _ int) {
		w.stay.host.table.Resend()
		w.stay.host.m.Resend()
	}},

	{"link is cut", 3, hasHost, func(w *world, n int) { w.stay.host.link.close(n - 1) }},
	{homeDies, 8, func(w *world) bool { return hasHome(w) && w.had[journalFull] == 0 }, func(w *world, n int) { w.stay.home.doom(n) }},
	{hostDies, 8, hasHost, func(w *world, n int) { w.stay.host.doom(n) }},
	{"host's agent stops", 1, hasHost, func(w *world, _ int) { w.stay.host.resign() }},
	{"host's agent dies at rest", 1, func(w *world) bool { return hasHost(w) && w.stay.host.rests() }, func(w *world, _ int) { w.stay.host.dieAtRest() }},
	{visitFails, 2, func(w *world) bool { return w.visit != nil }, func(w *world, n int) { w.visit.agentDies(n == 1) }},
	{stopsParked, 1, func(w *world) bool { return hasHost(w) && w.stay.host.m.State(leader) == hostend.Parked }, func(w *world, _ int) { w.stay.host.resign() }},
	{"guest is killed", 1, hasCopy, func(w *world, _ int) { w.stay.endGuest(killed) }},
	{"guest is killed in a call", 1, func(w *world) bool { return hasCopy(w) && hasHost(w) }, func(w *world, _ int) { w.stay.host.doomed = true }},
	{hostSilent, 1, func(w *world) bool { return hasCopy(w) && hasHome(w) }, func(w *world, _ int) { w.stay.home.step(stay.WantTakeover{Why: "its host is silent"}) }},
	{"host loses power", 1, func(w *world) bool { return hasCopy(w) && hasHost(w) }, func(w *world, _ int) {
		w.stay.endGuest(killed)
		w.stay.hostOff = true
		w.stay.host.doom(1)
	}},

	{interruptFails, 1, hasHome, func(w *world, _ int) { w.stay.home.stuck = true }},
	{cancelLost, 1, hasHome, func(w *world, _ int) { w.stay.home.deaf = true }},
	{"series of patches ends", 1, hasHome, func(w *world, _ int) { w.stay.home.folded = true }},
	{shadowRefuses, 1, hasHome, func(w *world, _ int) { w.stay.home.refuses = true }},
	{journalFull, 1, func(w *world) bool { return hasCopy(w) && w.had[homeDies] == 0 }, func(w *world, _ int) { w.stay.store.full = true }},
	{copyGivenUp, 1, func(w *world) bool { return hasHome(w) && !w.stay.store.taking }, func(w *world, _ int) {
		w.stay.home.m.Release()
		if w.stay.home.m.Protects() && w.stay.home.view().Phase != stay.Landing {
			broken(LawEnds, "calls wait for a copy that is given up")
		}
	}},
	{"shadow frees memory", 1, hasHome, func(w *world, _ int) {
		w.stay.home.m.DoNow(func(tid id.HomePID) homeend.Work {
			k := w.stay.stub(tid).help(abi.SysMadvise)
			k.prepares = true
			if w.stopped || w.stay.home.freeing {
				broken(LawEnds, "a shadow that is stopped, or frees memory, gets further work")
			}
			w.stay.home.freeing = true
			return k
		}, true, func() { w.stay.home.freeing = false })
	}},
	{"shadow is traced", 1, func(w *world) bool {
		return hasHome(w) && len(w.script.Threads[1]) == 0 && !w.stay.home.view().Moving && !w.stay.store.taking &&
			hasHost(w) && w.stay.host.m.State(leader) == hostend.Computing
	}, func(w *world, _ int) {
		if h := w.stay.home; h.m.Borrow() {
			h.trace()
			h.spawn("trace", func(waiter) {
				h.traced = false
				h.m.Return()
			})
		}
	}},
	{skipsSerial, 1, func(w *world) bool {
		return hasHost(w) && len(w.had) == 0 && w.stay.host.m.State(leader) == hostend.Computing && !w.stay.host.table.Sending() && len(w.stay.stubs) == 1
	}, func(w *world, _ int) { w.stay.stub(leader).slot.Seq += 1000 }},
}

// doom lets the agent die now if n is 1, and otherwise after n-2 further actions.
func (a *agent) doom(n int) {
	a.fuse = n
	a.act()
}

func (w *world) signal(sig, code int) {
	si, directed := w.things.signal(sig, code), code == abi.SITkill
	switch {
	case w.native != nil && directed:
		w.native.queue(leader, si)
	case w.native != nil:
		w.native.queue(0, si)
	case directed:
		w.stay.stubs[0].pending = append(w.stay.stubs[0].pending, si)
	default:
		w.stay.pending = append(w.stay.pending, si)
	}
}

func (w *world) stop(yes bool) {
	if w.stopped = yes; w.stay != nil {
		w.stay.stirred = true
	}
}

// keepsSignals reports whether the laws about signals apply. docs/limits.md lists the exception.
func (w *world) keepsSignals() bool { return !w.unprotectedDeath }
