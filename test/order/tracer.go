package order

import (
	"errors"
	"slices"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
)

// This file has the goroutines of the host's agent that trace the guest, like stops.go and freeze.go of package guest.

func heldOf(ts ...*task) (all []hostend.Held) {
	for _, t := range ts {
		t.setMask = t.mask()
		all = append(all, hostend.Held{TID: t.tid, Regs: &t.regs, Mask: &t.setMask})
	}
	return all
}

func (h *host) held() []*task {
	return slices.DeleteFunc(slices.Clone(h.p.tasks), func(t *task) bool { return !t.held })
}

func (h *host) trace() {
	if h.traced {
		broken(LawInterrupts, "the guest has two tracers")
	}
	h.traced = true
}

func (h *host) borrow(wait waiter) {
	h.m.Borrow(func(free func() bool) bool {
		h.borrowers++
		wait(free)
		h.borrowers--
		return true
	})
	h.trace()
}

// release lets the held threads go, and then gives the right to trace back by done.
func (h *host) release(wait waiter, done func()) {
	h.act()
	for _, t := range h.p.tasks {
		t.held, t.interrupt = false, false
	}
	h.copying = false
	wait(always)
	h.traced = false
	done()
}

// seize stops thread tid. It returns nil if that fails.
func (h *host) seize(wait waiter, tid id.HomePID) *task {
	t := h.p.task(tid)
	if t == nil || h.stuck {
		h.stuck = false
		return nil
	}
	t.interrupt = true
	wait(always)
	h.m.Interrupted(tid)
	if wait(func() bool { return t.held || h.p.task(tid) == nil }); !t.held {
		return nil
	}
	h.stopping = 0
	h.m.Stopped(heldOf(t)[0])
	return t
}

func (h *host) queue(wait waiter, c *hostend.Call, ts ...*task) {
	h.m.TakeSignals(c)
	for _, x := range heldOf(ts...) {
		for si, process, ok := h.m.NextSignal(x, true); ok; si, process, ok = h.m.NextSignal(x, true) {
			wait(always)
			if h.refusesSignal {
				h.refusesSignal = false
				h.m.Queued(false)
				continue
			}
			sealed := slices.ContainsFunc(h.p.tasks, func(t *task) bool { return t.wait.homeward }) // until it is at home
			if si.Signo() == sigCore && !sealed || si.Signo() == sigOneShot && h.w.had[hostDies] == 0 || si.Signo() == sigRead {
				broken(LawSignals, "the guest gets a signal that needs its home")
			}
			// A new agent does not know from which timer a pending signal is; see docs/limits.md.
			if si.Signo() == sigTimer && h.w.keepsSignals() && h.w.had[hostDies] == 0 && h.Signals(x.TID).Pending&abi.SigBit(sigTimer) != 0 {
				broken(LawSignals, "a timer has two pending signals")
			}
			if h.act(); !process {
				h.p.queue(x.TID, si)
			} else if h.p.queue(h.p.wakes(si), si); x.TID != leader && si.Code() >= 0 {
				broken(LawSignals, "only the leader may queue this signal for the process")
			}
			h.m.Queued(true)
		}
	}
	h.m.EndSignals(heldOf(ts...))
}

func (h *host) Stop(tid id.HomePID, c *hostend.Call) {
	h.checkStop()
	h.stopping = tid
	h.trace()
	h.spawn("stop", func(wait waiter) { h.stop(wait, tid, c) })
}

func (h *host) stop(wait waiter, tid id.HomePID, c *hostend.Call) {
	t := h.seize(wait, tid)
	if t != nil {
		h.queue(wait, c, t)
	}
	if t != nil && c != nil && c.Awaits != 0 && c.Request.Nr == 0 {
		for _, si := range dequeue(&h.p.pending, c.Awaits, 1) {
			h.m.Taken(&si)
			h.p.handled[sigAwaited] += int(si.Overruns())
			t.finish(sigAwaited)
			h.m.EndBlock(tid)
		}
	}
	h.release(wait, func() {
		h.stopping = 0
		if t == nil && h.failedAt == 0 && !h.w.calls("touch") && h.w.had[signalRefused] == 0 {
			h.failedAt = h.Now()
		}
		h.m.Return(t != nil)
	})
}

// brake stops a thread that computes, as the precopy of a homecoming does.
func (h *host) brake(wait waiter) {
	if h.borrow(wait); h.m.Choose(leader) {
		h.stopping = leader
		h.stop(wait, leader, nil)
	} else {
		h.release(wait, func() { h.m.Return(true) })
	}
}

// bear returns the step of a clone whose thread exists at home.
func (h *host) bear(c *hostend.Call) hostend.Step {
	return hostend.Keep(func() {
		h.spawn("birth", func(wait waiter) {
			if h.borrow(wait); c.Waits() {
				h.stuck = false
				t := h.seize(wait, c.TID)
				h.p.bear(t)
				h.born[c.TID], h.y.notes[c.TID].unborn = false, false
				h.m.Add(id.HomePID(c.Args[1]))
				h.queue(wait, c, t)
				h.m.EndBirth()
			}
			h.release(wait, func() { h.m.Return(true) })
		})
	})
}

var errGaveUp = errors.New("home is out of reach")

// freezer implements hostend.Tracer.
type freezer struct {
	h      *host
	wait   waiter
	quit   func() bool
	freeze *hostend.Freeze
	failed bool // a wait
	queued bool
	traces bool
}

func (f *freezer) Await(_ time.Duration, done func() bool) bool {
	f.wait(func() bool { return done() || f.quit() })
	f.failed = f.failed || f.quit()
	f.h.preparing = !f.quit()
	return !f.quit()
}

func (*freezer) AwaitMemory() error     { return nil }
func (f *freezer) AwaitOwed() bool      { return f.Await(0, func() bool { return !f.h.table.Sending() }) }
func (f *freezer) Held() []hostend.Held { return heldOf(f.h.held()...) }

func (f *freezer) StopThreads(interrupted func()) error {
	h := f.h
	if !f.traces {
		f.traces = true
		h.trace()
	}
	for _, t := range h.p.tasks {
		t.interrupt = !t.held && h.m.State(t.tid) != hostend.Spared
	}
	f.wait(always)
	interrupted()
	ok := f.Await(0, func() bool { return !slices.ContainsFunc(h.p.tasks, func(t *task) bool { return t.interrupt }) })
	f.wait(func() bool {
		return !slices.ContainsFunc(h.p.tasks, func(t *task) bool { return t.interrupt && t.at != notified })
	})
	if !ok || len(h.held()) == 0 {
		return errGaveUp
	}
	return nil
}

func (f *freezer) Repair() {
	for _, t := range f.h.held() {
		t.showRestart()
	}
}

func (f *freezer) QueueSignals() bool {
	f.queued = true
	f.h.queue(f.wait, nil, f.h.held()...)
	return true
}

// capture freezes the guest, and takes its image.
func (f *freezer) capture(copying bool) (s *snapshot, cut wire.CutBody, err error) {
	h, m := f.h, f.h.m
	h.freezes++
	h.preparing = true
	f.freeze, err = m.Freeze(f, copying)
	h.preparing = false
	if err != nil {
		return nil, cut, err
	}
	if f.failed {
		broken(LawFinal, "a freeze succeeds although one of its steps has failed")
	}
	h.checkFrozen(copying)
	signals, cut := f.freeze.Signals, f.freeze.Cut
	s, h.copying = h.p.capture(h.held()), copying
	h.checkImage(s, signals)
	for i := range s.Threads {
		if r := &s.Threads[i].Regs; r.OrigRAX == abi.SysRestartSyscall && int64(r.RAX) == -abi.ERestartBlock {
			nr, until := m.Restarted(s.Threads[i].TID)
			if known := h.p.task(s.Threads[i].TID).wait.until; known != 0 && known != until {
				broken(LawDeadline, "an image lacks the deadline of a wait")
			}
			r.OrigRAX = uint64(nr)
		}
	}
	if copying {
		m.Complete(&s.Process)
	}
	if s.Threads[0].TID != leader || len(s.Threads) != len(h.p.tasks) {
		broken(LawThreads, "an image lacks a thread, or its leader is not first")
	}
	for _, sig := range signals {
		if sig.Process {
			s.Pending = append(s.Pending, sig.Info)
		}
		for i := range s.Threads {
			if th := &s.Threads[i]; !sig.Process && th.TID == sig.TID {
				th.Pending = append(th.Pending, sig.Info)
			}
		}
	}
	return s, cut, nil
}

func (f *freezer) resume(number uint64, sent bool) {
	h := f.h
	if f.freeze != nil {
		h.stands = h.asked && number != 0 && abi.IsRestart(int64(h.p.tasks[0].regs.RAX))
		toucher := slices.IndexFunc(f.Held(), f.freeze.TouchesAtOnce)
		mustEnd := h.m.KnowsTooMuch() && h.protected
		f.freeze.Thaw(number, sent)
		if h.pauses || mustEnd && h.protected && h.y.guest != nil {
			broken(LawEnds, "a guest stays without signals, or waits for a move in place of a takeover")
		}
		if h.runs("homecoming") && !f.queued && len(f.freeze.Signals) > 0 {
			broken(LawSignalFirst, "threads run on after a failed move, ahead of their signals")
		}
		if sent && toucher >= 0 {
			h.touch(h.held()[toucher])
		}
		h.release(f.wait, f.freeze.End)
	}
	h.freezes--
}

func (h *host) copy(wait waiter) {
	held, began := h.holds, h.w.nonce
	quit := func() bool { return h.gaveUp }
	h.holds = false
	f := &freezer{h: h, wait: wait, quit: quit}
	s, cut, err := f.capture(true)
	answered, taken := err != nil, false
	final := func(l *link, _ *homeend.Machine) {
		ok := l.home.receiveFinal(cut.Number, s)
		l.send(func() { answered, taken = true, ok })
	}
	small := err == nil && !h.torn && (h.w.nonce%2 == 0 || h.m.KnowsTooMuch())
	if err == nil {
		h.w.nonce++
		cut.Number = hostend.FirstCopy + h.w.nonce
		h.copies[cut.Number] = s.worked
		sent := cut
		h.send(func(l *link, _ *homeend.Machine) { l.home.receiveCut(l, sent) })
		if small {
			h.send(final)
		}
		if h.torn {
			h.torn, answered = false, true
			cut.Number, err = 0, errGaveUp
		}
	}
	if wait(always); h.m.KnowsTooMuch() {
		h.y.endGuest(killed)
		return
	}
	if f.resume(cut.Number, small); errors.Is(err, hostend.ErrUnchanged) {
		h.holds, h.tried = h.holds || held, began
		return
	} else if err == nil && !small && !quit() {
		h.send(final)
	}
	if wait(func() bool { return answered || quit() }); !taken {
		h.holds, cut.Number = true, 0
	}
	h.copied(cut.Number)
}
