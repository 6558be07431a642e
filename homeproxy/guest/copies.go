package guest

import (
	"sync/atomic"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/tracer"
	"mosix/internal/wire"
)

// Home makes an effect of a protected guest only for a thread that stands at that call in home's copy.
// This file remembers where each thread stands, and lets calls wait for a copy.

// FirstCopy is the number of the copy with which a guest arrives.
const FirstCopy = 1

// mostCopies is how many copies in a row one call may need. Signals or other threads can keep a
// thread from its call, and the process then goes home.
const mostCopies = 8

// Copies is the part of a Guest that takes part in copies. Guest.mu guards its fields.
type Copies struct {
	g         *Guest
	want      func() // asks for a copy; nil: the guest is not protected
	wanted    bool   // a thread waits for a copy that has not begun
	complete  uint64 // number of the last copy that home has, or gets ahead of all later calls
	heard     uint64 // number of the last signal from home
	overtaken bool   // the stop has given a thread a result that is newer than a waiting signal
	threads   int    // how many threads the last copy has; 0: that copy has failed
	naps      func() // lets the short sleeps that Stop has restarted continue
}

// stand is the place of a thread in a copy. It is valid while the thread has executed nothing since.
type stand struct {
	copy uint64 // number of the copy; 0: the thread has moved on
	regs abi.Regs
	mask uint64 // the signals that it blocks
}

// isCall reports whether the notification n is the call at which the thread stands.
func (s *stand) isCall(n *kern.Notif) bool {
	r := &s.regs
	return r.OrigRAX != abi.NoCall && n.Args == r.Args() && n.IP == r.RIP && (uint64(n.Nr) == r.OrigRAX || n.Nr == abi.SysRestartSyscall)
}

// isTouch reports whether a thread with the registers r has not left its instruction.
func (s *stand) isTouch(r abi.Regs) bool {
	const resume = 1 << 16 // a fault sets this flag
	was := s.regs
	r.EFlags, was.EFlags = r.EFlags&^resume, was.EFlags&^resume
	return s.copy != 0 && r == was
}

// Protect makes the calls of g wait for copies. want asks for one, and must not block. first is the image
// with which the guest is about to start, or nil.
func (k *Copies) Protect(first *image.Process, want func()) {
	g := k.g
	g.mu.Lock()
	defer g.mu.Unlock()
	if k.want = want; first == nil {
		return
	}
	k.complete, k.threads = FirstCopy, len(first.Threads)
	k.keepImagesLocked(first)
	for _, th := range first.Threads {
		if th.Regs.OrigRAX != abi.NoCall && abi.IsRestart(int64(th.Regs.RAX)) && len(th.Pending)+len(first.Pending) == 0 {
			g.threads.of(th.TID).stand = stand{FirstCopy, th.Regs, th.Mask}
		}
	}
}

// End says that the guest is no longer protected.
func (k *Copies) End() {
	k.g.mu.Lock()
	k.want = nil
	k.g.mu.Unlock()
	k.Done(0, 0, 0)
}

// Hear delivers a signal from home, unless the guest has it already.
func (k *Copies) Hear(b wire.SignalBody) {
	k.g.mu.Lock()
	defer k.g.mu.Unlock()
	if b.Number > k.heard {
		k.heard = b.Number
		k.g.hearLocked(b.TID, b.Info, b.Directed)
	}
}

// Wanted reports whether a thread waits for a copy that has not begun.
func (k *Copies) Wanted() bool {
	k.g.mu.Lock()
	defer k.g.mu.Unlock()
	return k.wanted
}

// needLocked returns the step of the call c, which home makes only after a copy.
func (k *Copies) needLocked(c *call) step {
	t := k.g.threads.of(c.tid)
	if c.c != nil && c.c.Total() > 0 {
		t.partial = partial{c.nr, c.notif.Args, uint64(c.c.Total())}
	}
	if k.want == nil {
		return repeat
	}
	if c.copy <= k.complete && !k.askLocked(t) {
		return comeHome("a call that no copy reaches")
	}
	c.uncopied, t.needs = true, true
	return park
}

// delaysLocked reports whether the call c must wait until home has the copy that it has asked for.
func (k *Copies) delaysLocked(c *call) bool {
	c.uncopied = c.copy > k.complete
	return c.uncopied
}

// beginsLocked reports whether thread t is in a call that waits for its copy. For the program that call
// has begun. So signals wait until home has begun it too, and can interrupt it.
func (k *Copies) beginsLocked(t *thread) bool {
	c := k.g.calls[t.tid]
	return t.needs && (c == nil && t.stand.copy != 0 || c != nil && c.parked)
}

// delaysSignalLocked reports whether the signal sig for the receiver to must wait for such a call.
func (k *Copies) delaysSignalLocked(to target, sig int) bool {
	if k.want == nil {
		return false
	}
	for _, t := range k.g.threads.all {
		if (to.process || to.tid == t.tid) && k.beginsLocked(t) {
			return k.g.signalState(t.host).caught&abi.SigBit(sig) != 0
		}
	}
	return false
}

// enteredLocked is called after a call of thread t was decided. Signals may have waited for that.
func (k *Copies) enteredLocked(t *thread) {
	if t.needs && !k.beginsLocked(t) {
		t.needs = false
		k.g.wakeLocked()
		k.g.kickAllLocked()
	}
}

// askLocked asks for a copy for thread t. It returns false if t has had too many.
func (k *Copies) askLocked(t *thread) bool {
	if t.copies++; t.copies > mostCopies {
		t.copies = 0
		return false
	}
	t.stand, k.wanted = stand{}, true
	k.want()
	return true
}

// delaysTouch reports whether thread tid, which has touched anchored memory, must wait for a copy.
func (k *Copies) delaysTouch(tid id.HomePID) bool {
	g := k.g
	g.mu.Lock()
	defer g.mu.Unlock()
	switch t := g.threads.of(tid); {
	case k.want == nil || t.tid == 0 || g.anchors.areRings():
		return false
	case t.stand.copy != 0 && t.stand.regs.OrigRAX == abi.NoCall:
		return t.stand.copy > k.complete
	case !k.askLocked(t):
		g.goHomeLocked("an access to shared memory that no copy reaches")
	default:
		t.touching = true
	}
	return true
}

// Stop is like Guest.Freeze, for a guest that runs on afterwards. It leaves out the threads whose calls
// last. The signals that it returns stay in the guest too. It describes the cut, except for its number.
func (k *Copies) Stop(p *tracer.Process, quit func() bool) (signals []wire.Returned, cut wire.CutBody, err error) {
	g := k.g
	err = g.stopAll(p, quit, k.seizeOthers, func() error { return nil })
	g.mu.Lock()
	defer g.mu.Unlock()
	k.wanted = false
	return returnedOf(&g.signals, &g.timers), wire.CutBody{Heard: k.heard, Lasting: k.sparedLocked()}, err
}

// Resume lets the guest continue after Stop. number is that of the copy, or 0 if none was taken. sent says
// that home gets all of it ahead of later calls.
func (k *Copies) Resume(p *tracer.Process, number uint64, sent bool) error {
	g := k.g
	if k.naps != nil {
		k.naps()
	}
	k.queueOvertaken(p)
	g.Unsettle(p.Held()...)
	g.mu.Lock()
	for _, x := range p.Held() {
		t, r := g.threads.onHost(x.TID), &x.Regs
		waits := r.OrigRAX != abi.NoCall && abi.IsRestart(int64(r.RAX)) && (r.OrigRAX != abi.SysFutex || g.anchors.faults != nil)
		if t.stand = (stand{}); (waits || t.touching) && len(x.Stash) == 0 {
			if st := g.signalState(x.TID); st.pending&^x.Mask&^st.ignored == 0 { // a handler would run first
				t.stand, t.touching = stand{number, *r, x.Mask}, false
			}
		}
		t.needs = t.needs && t.stand.copy != 0
	}
	if number != 0 {
		k.threads = g.threads.count()
		for _, tid := range k.sparedLocked() {
			g.calls[tid].copy = number
			if s := &g.threads.of(tid).stand; s.copy != 0 {
				s.copy = number
			}
		}
	}
	if sent {
		k.complete = number
	}
	g.mu.Unlock()
	return g.resumeAll(p, nil)
}

// queueOvertaken queues the waiting signals if a thread must get one of them before its result. Otherwise
// they wait, because a call that has waited for this copy must begin first.
func (k *Copies) queueOvertaken(p *tracer.Process) {
	g := k.g
	g.traceMu.Lock()
	defer g.traceMu.Unlock()
	g.mu.Lock()
	overtaken := k.overtaken
	k.overtaken = false
	g.mu.Unlock()
	if overtaken {
		_, later := queueWaiting(g, p)
		g.requeue(later)
	}
}

// Done says that home has the copy with this number, or that a copy has failed if the number is 0. The
// guest has lost the time cost by it.
func (k *Copies) Done(number uint64, cost time.Duration, bytes uint64) {
	g := k.g
	g.mu.Lock()
	defer g.mu.Unlock()
	g.traffic.Waited, g.traffic.Bytes = g.traffic.Waited+cost, g.traffic.Bytes+bytes
	g.touches.lost += cost
	if k.complete = max(k.complete, number); number == 0 {
		k.threads = 0
		g.threads.leaveStands()
	}
	for _, c := range g.calls {
		c.uncopied = c.uncopied && k.wanted && k.want != nil && c.copy != number
	}
	g.wakeLocked()
	if g.kickAllLocked(); g.anchors.faults != nil && !g.stopped() {
		g.anchors.wake()
	}
}

// Abandon kills the guest, and lets home know that. Home then continues the process from its copy.
func (k *Copies) Abandon() {
	if atomic.LoadUint32(&k.g.member().Ended) == 0 {
		_ = kern.Kill(k.g.PID, abi.SIGKILL) // fails only if it has just ended
	}
}

// Runs reports whether the guest has begun to run, and has not ended.
func (k *Copies) Runs() bool {
	k.g.mu.Lock()
	defer k.g.mu.Unlock()
	return k.g.running && !k.g.ended
}
