package guest

import (
	"bytes"
	"errors"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/tracer"
	"mosix/migrator/thaw"
)

// atStop interrupts the thread of c, gives it the kept answer, queues the waiting signals, calls f and
// lets the thread go. It does nothing if another stop has ended the call.
func (g *Guest) atStop(c *call, f func(t *tracer.Thread) error) {
	g.traceMu.Lock()
	defer g.traceMu.Unlock()
	g.mu.Lock()
	stale := g.calls[c.tid] != c || g.leaving
	if !stale {
		g.threads.of(c.tid).stand = stand{} // f may end the call
	}
	g.mu.Unlock()
	if stale {
		return
	}
	err := g.whileStopped(c.host, c, func() error { return g.unblock(c.host) }, func(_ *tracer.Process, t *tracer.Thread) error { return f(t) })
	if err != nil && !over(err) {
		g.log.Error("cannot stop a guest's thread to answer its call", "process", g.Process, "thread", c.tid, "err", err)
		g.startAfter(answerAgain, func() { g.atStop(c, f) }) // another tracer may have the thread
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.calls[c.tid] == c { // the thread has ended
		delete(g.calls, c.tid)
	}
}

// over reports whether err says that the thread has ended, or that Stop was called.
func over(err error) bool { return errors.Is(err, tracer.ErrGone) || errors.Is(err, tracer.ErrQuit) }

// answerAgain is the pause before another attempt, if a thread could not be stopped.
const answerAgain = 100 * time.Millisecond

// whileStopped stops a thread, makes it queue the waiting signals, calls f and lets the thread go.
// between is called after PTRACE_INTERRUPT and before the stop. between answers the call c, which
// may be nil. The signals may be older than that answer, so all are queued before the thread
// continues. If another tracer has the thread, whileStopped tries again for 2 s. Without c it
// gives up a thread that does not stop, and kicks it again if signals wait. The caller holds traceMu.
func (g *Guest) whileStopped(host int, c *call, between func() error, f func(*tracer.Process, *tracer.Thread) error) error {
	var sigs, later []signal
	err := tracer.Run(func() error {
		p, err := tracer.OpenGuest(g.PID, g.code)
		if err != nil {
			return err
		}
		defer p.Close()
		p.Region, p.Quit, p.Impatient = g.Region, g.stopped, c == nil
		t, err := p.SeizeWith(host, between)
		for try := 0; errors.Is(err, kern.EPERM) && try < 400 && !g.stopped(); try++ {
			time.Sleep(5 * time.Millisecond)
			t, err = p.SeizeWith(host, between)
		}
		g.mu.Lock()
		g.threads.onHost(host).stopping = false
		g.mu.Unlock()
		if err != nil {
			return err
		}
		g.restartUnnotified(t)
		sigs = takeSignals(g)
		c.aim(sigs)
		later = g.queue(t, sigs, c != nil)
		if len(later) == 0 {
			g.Unsettle(t)
		}
		return errors.Join(f(p, t), g.letGo(t))
	})
	g.requeue(later)
	g.pokeWaiters(sigs)
	return err
}

// takeSignals empties the inbox of g. It returns the signals to queue, and sends blocked ones back home.
func takeSignals(g *Guest) []signal {
	g.mu.Lock()
	sigs, back := g.signals.take(g.blockedByLocked)
	g.mu.Unlock()
	g.giveBack(back)
	return sigs
}

// queueTime is how long a thread that is in no call may be held to queue signals. The remaining
// signals wait for the next stop. So a flood of signals cannot keep the thread from its work, nor
// the guest from its move home.
const queueTime = 100 * time.Millisecond

// queue makes the held thread t queue signals. It returns the signals that must be queued later or
// by another thread. Unless all is set, it stops after queueTime.
func (g *Guest) queue(t *tracer.Thread, sigs []signal, all bool) (later []signal) {
	if len(sigs) == 0 {
		return nil
	}
	g.injecting(t.TID, true)
	defer g.injecting(t.TID, false)
	defer kern.LiftLimit(g.PID, kern.LimitSigpending)() // home has accepted these signals
	start := time.Now()
	for i, s := range sigs {
		if !all && time.Since(start) > queueTime {
			return append(later, sigs[i:]...)
		}
		g.mu.Lock()
		g.inheritLocked(&s)
		g.threads.interrupt(target{s.tid, s.process}, s.info.Signo())
		way := g.wayLocked(t.TID, t.Mask, s)
		if way == wayProcess && g.threads.count() > 1 && g.signalState(t.TID).keeps(t, s.info.Signo()) {
			way = wayThread
		}
		if way == wayThread || way == wayProcess {
			g.timers.entered(&s)
		}
		g.mu.Unlock()
		switch way {
		case wayNone:
			continue
		case wayOther:
			later = append(later, s)
			continue
		}
		done := g.limitInjection(t.TID)
		err := t.QueueSignal(s.info, way == wayProcess)
		done()
		if errors.Is(err, tracer.ErrSpoiled) {
			g.Spoiled(err)
			break
		} else if err != nil && !errors.Is(err, tracer.ErrGone) {
			if s.tries++; s.tries == 1 {
				g.log.Error("cannot queue a signal in a guest; trying again", "process", g.Process, "signal", s.info.Signo(), "err", err)
			}
			later = append(later, s)
		}
	}
	return later
}

// inheritLocked makes s a signal for the whole process if s was sent by sigqueue and its thread has
// ended. Such a signal may have been meant for the process (see thaw.Directed), so it must not be
// lost.
func (g *Guest) inheritLocked(s *signal) {
	if !s.process && !g.threads.has(s.tid) && s.info.Code() == abi.SIQueue {
		s.process, s.tid = true, g.Leader
	}
}

// way is how a held thread queues a signal.
type way int

const (
	wayNone    way = iota // the signal is dropped: its thread has ended
	wayOther              // another thread must queue it
	wayThread             // the thread queues it for itself
	wayProcess            // the thread queues it for the whole process
)

// wayLocked returns how a held thread queues s; host and mask are its host TID and signal mask. If
// si_code names the kernel, kill or tkill as the sender, a thread may queue the signal only for
// itself. The leading thread may also queue it for the whole process.
func (g *Guest) wayLocked(host int, mask uint64, s signal) way {
	self, code := g.threads.onHost(host).tid, s.info.Code()
	switch {
	case !s.process && !g.threads.has(s.tid):
		return wayNone
	case !s.process && s.tid == self:
		return wayThread
	case !s.process:
		return wayOther
	case self == g.Leader:
		return wayProcess
	case g.calls[g.Leader] != nil && !g.calls[g.Leader].retired && g.leaderTakesLocked(s.info.Signo()):
		return wayOther // the signal must interrupt the leader's call
	case code < 0 && code != abi.SITkill:
		return wayProcess
	case mask&abi.SigBit(s.info.Signo()) == 0 && !g.leaderTakesLocked(s.info.Signo()):
		return wayThread // the kernel could have chosen this thread as well
	}
	return wayOther
}

// leaderTakesLocked reports whether the leading thread has sig unblocked. If so, the kernel chooses
// that thread when sig is sent to the process.
func (g *Guest) leaderTakesLocked(sig int) bool {
	host := g.threads.of(g.Leader).host
	return host != 0 && g.signalState(host).blocked&abi.SigBit(sig) == 0
}

// requeue puts signals back into the inbox after they could not be queued. It kicks the threads
// that can queue them.
func (g *Guest) requeue(sigs []signal) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.kickAllLocked() // for signals that came while the thread was being stopped
	wait := false
	for i := range sigs {
		s := &sigs[i]
		if s.process {
			s.tid = g.Leader
		}
		if s.tries == 0 {
			g.kickLocked(*s, false)
		}
		wait = wait || s.tries > 0
	}
	if wait {
		g.startAfter(answerAgain, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			if len(g.signals.waiting) > 0 {
				g.kickLocked(g.signals.waiting[0], g.signals.waiting[0].process)
			}
		})
	}
	g.signals.putBack(sigs)
}

// Signal delivers a signal that reached the shadow. directed says that it was sent to thread tid
// alone, which si_code does not always show.
func (g *Guest) Signal(tid id.HomePID, si abi.Siginfo, directed bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hearLocked(tid, si, directed)
}

func (g *Guest) hearLocked(tid id.HomePID, si abi.Siginfo, directed bool) {
	s := signal{tid: tid, info: si, process: si.Code() != abi.SITkill && !directed}
	if si.Signo() == abi.SIGCONT {
		// The shadow continues: a SIGSTOP to the guest now would discard this signal.
		g.halted = false
	}
	g.inheritLocked(&s)
	if s.home = g.dumpsHereLocked(tid, s.process, si.Signo()); s.home {
		g.goHomeLocked("a core dump")
	}
	g.table.Forget()
	if si.Code() == abi.SITimer && g.timerWaitsLocked(&s) {
		return
	}
	g.signals.add(s)
	g.kickLocked(s, s.process)
}

// kickLocked makes a thread queue the waiting signals. It chooses the thread of s if that thread is in no
// call. Otherwise, if anyone is true, it chooses any thread that is in no call. If it finds no
// thread, it cancels a call.
func (g *Guest) kickLocked(s signal, anyone bool) {
	if g.leaving || !g.running || g.ended || s.home || g.Copies.delaysSignalLocked(target{s.tid, s.process}, s.info.Signo()) {
		return
	}
	host := 0
	if c := g.calls[s.tid]; c == nil || c.retired || c.uncopied {
		host = g.threads.of(s.tid).host
	}
	if host == 0 && anyone {
		host = g.computingLocked()
	}
	if host != 0 {
		if !g.threads.onHost(host).kicked {
			g.threads.onHost(host).kicked = true
			g.startLocked(func() { g.bringIn(host) })
		}
		return
	}
	// The thread waits in a call, and must leave it. At home the call may already have been cut
	// short.
	c := g.calls[s.tid]
	if c == nil {
		for _, c = range g.calls {
			break
		}
	}
	if c != nil && c.atHome() {
		g.cancelLocked(c)
	}
}

// kickAllLocked calls kick for each waiting signal.
func (g *Guest) kickAllLocked() {
	for _, s := range g.signals.waiting {
		g.kickLocked(s, s.process)
	}
}

// Begin records that the guest runs, and starts to queue its waiting signals.
func (g *Guest) Begin() {
	g.mu.Lock()
	g.running = true
	g.kickAllLocked()
	g.mu.Unlock()
}

// bringIn stops thread host, which is in no call, and makes it queue the waiting signals.
func (g *Guest) bringIn(host int) {
	g.traceMu.Lock()
	defer g.traceMu.Unlock()
	g.mu.Lock()
	g.threads.onHost(host).kicked = false // signals that come from now on may be too late for this stop
	none := len(g.signals.waiting) == 0 || g.leaving
	g.mu.Unlock()
	if none {
		return
	}
	nothing := func(*tracer.Process, *tracer.Thread) error { return nil }
	if err := g.whileStopped(host, nil, func() error { return g.unblock(host) }, nothing); err != nil && !errors.Is(err, tracer.ErrQuit) && !(errors.Is(err, tracer.ErrGone) && tracer.IsKilled(g.PID)) {
		g.log.Error("cannot stop a guest's thread; its signals wait", "process", g.Process, "err", err)
	}
}

// letGo releases a single held thread.
func (g *Guest) letGo(t *tracer.Thread) error {
	defer g.limitInjection(t.TID)()
	g.injecting(t.TID, true)
	err := t.PutBack()
	g.injecting(t.TID, false) // before the thread runs: its own calls must not count as injected
	return errors.Join(err, t.Release())
}

// unblock makes sure that an interrupted thread can stop: its call, if any, is answered or
// cancelled first.
func (g *Guest) unblock(host int) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.threads.onHost(host).stopping = true
	g.releaseLocked(g.calls[g.threads.onHost(host).tid])
	return nil
}

// pokeWaiters cancels the forwarded calls of threads that have a signal to take. It is called after
// sigs were queued.
func (g *Guest) pokeWaiters(sigs []signal) {
	if len(sigs) == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range g.calls {
		if !c.atHome() {
			continue
		}
		st := g.signalState(c.host)
		if c.hasSignal(st) {
			g.cancelLocked(c)
		}
	}
}

// signalState holds the signal masks from /proc/PID/task/TID/status.
type signalState struct{ pending, blocked, ignored, caught uint64 }

// keeps reports whether the held thread t must queue a signal of the process for itself, because the
// handler may end its system call. t blocks all signals while it queues, so the kernel would choose
// another thread. That is right only if t has another signal to handle.
func (st signalState) keeps(t *tracer.Thread, sig int) bool {
	return t.Regs.OrigRAX != abi.NoCall && st.caught&^t.Mask&abi.SigBit(sig) != 0 && st.pending&^t.Mask == 0 && len(t.Stash) == 0
}

func (g *Guest) signalState(host int) (st signalState) {
	var buf [4096]byte
	aside := g.aside.Load()
	text := g.status.read(g.PID, host, buf[:])
	if len(text) == 0 {
		return st // the thread has ended
	}
	mask := func(key string) uint64 {
		i := bytes.Index(text, []byte(key))
		if i < 0 || i+len(key)+16 > len(text) {
			return 0
		}
		text = text[i+len(key):] // the keys are looked up in the order in which the file has them
		var x uint64
		for _, c := range text[:16] {
			x = x<<4 | uint64(c&0xf+c>>6*9)
		}
		return x
	}
	st.pending = mask("\nSigPnd:\t") | mask("\nShdPnd:\t")
	st.blocked = mask("\nSigBlk:\t")
	if aside != nil && aside.host == host {
		st.blocked = aside.mask
	}
	if thaw.IsUnblocked(g.Region, host) {
		st.blocked |= abi.SigBit(abi.SIGILL)
	}
	st.ignored = mask("\nSigIgn:\t")
	st.caught = mask("\nSigCgt:\t") &^ g.faulting.Load()
	for s := 1; s <= abi.NSig; s++ {
		if abi.DefaultIgnored(s) && st.caught&abi.SigBit(s) == 0 {
			st.ignored |= abi.SigBit(s)
		}
	}
	return st
}
