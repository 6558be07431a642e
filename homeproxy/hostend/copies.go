package hostend

import (
	"slices"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
)

// Home makes an effect of a protected guest only for a thread that stands at that call in home's copy. This
// file remembers where each thread stands, and lets calls wait for a copy.

// FirstCopy is the number of the copy with which a guest arrives.
const FirstCopy = 1

// mostCopies is how many copies in a row one call may need. Signals or other threads can keep a thread from its
// call, and the process then goes home.
const mostCopies = 8

type copies struct {
	protected bool
	wanted    bool   // a thread waits for a copy that has not begun
	complete  uint64 // number of the last copy that home has, or gets ahead of all later calls
	lastCut   uint64 // number of the last copy that has stopped the guest
	underWay  bool   // home has not answered that copy
	confirmed uint64 // number of the last copy that home has confirmed
	copied    int    // how many threads the last copy has; 0: that copy has failed
}

// place is the part of a thread that concerns copies.
type place struct {
	stand    stand
	image    *image.Thread // its part of the last copy that has stopped it, if it stands at a call there
	asked    int           // how many copies its present call has asked for
	needs    bool          // its call has asked for a copy, and has not been sent again
	touching bool          // its access to anchored memory waits for a copy
}

// stand is the place of a thread in a copy. It is valid while the thread has executed nothing since.
type stand struct {
	copy uint64 // 0: the thread has moved on
	regs abi.Regs
	mask uint64 // the signals that it blocks
}

func (s *stand) isCall(n Notice) bool {
	r := &s.regs
	return r.OrigRAX != abi.NoCall && n.Args == r.Args() && n.IP == r.RIP && (uint64(n.Nr) == r.OrigRAX || n.Nr == abi.SysRestartSyscall)
}

// takeStand notes the place of h in the copy with this number, if h executes nothing before its call or touch.
func (m *Machine) takeStand(h Held, number uint64) {
	t, ok := m.byTID[h.TID]
	if !ok {
		return
	}
	r := h.Regs
	waits := r.OrigRAX != abi.NoCall && abi.IsRestart(int64(r.RAX)) && !h.Unseen
	t.stand = stand{}
	if (waits || t.touching) && !m.handles(h) {
		t.stand = stand{number, *r, *h.Mask}
		t.touching = false
	}
	t.needs = t.needs && t.stand.copy != 0
}

// moveOn notes that the thread has ended its call or its touch.
func (t *thread) moveOn() { t.stand, t.asked, t.touching = stand{}, 0, false }

// disturb notes that a handler for one of the signals in set may run in the threads that can receive it.
func (m *Machine) disturb(to Target, set uint64) {
	for _, t := range m.threads {
		if to.has(t) && set&^t.stand.mask != 0 {
			t.stand = stand{}
		}
	}
}

// leaveStands notes that any thread may execute instructions before it repeats its call.
func (m *Machine) leaveStands() {
	for _, t := range m.threads {
		t.stand = stand{}
	}
}

// Protect makes calls wait for copies. first is the image with which the guest is about to start, or nil.
func (m *Machine) Protect(first *image.Process) {
	if m.protected = true; first == nil {
		return
	}
	m.complete, m.copied = FirstCopy, len(first.Threads)
	m.keepImages(first)
	for _, th := range first.Threads {
		t, ok := m.byTID[th.TID]
		if ok && th.Regs.OrigRAX != abi.NoCall && abi.IsRestart(int64(th.Regs.RAX)) && len(th.Pending)+len(first.Pending) == 0 {
			t.stand = stand{FirstCopy, th.Regs, th.Mask}
		}
	}
}

// Unprotect says that home keeps no copy any more. Copied(0) must follow.
func (m *Machine) Unprotect() { m.protected, m.wanted = false, false }

// IsProtected reports whether calls wait for copies.
func (m *Machine) IsProtected() bool { return m.protected }

// MayCopy reports whether a copy may begin.
func (m *Machine) MayCopy() bool { return m.protected && m.running && !m.homeward }

// WantsCopy reports whether a thread waits for a copy that has not begun.
func (m *Machine) WantsCopy() bool { return m.wanted }

// needCopy returns the step of c, which home makes only after a copy.
func (m *Machine) needCopy(c *Call) Step {
	t := c.thread
	c.keepPartial()
	if !m.protected {
		return Repeat
	} else if c.copy <= m.complete && !m.askForCopy(t) {
		return ComeHome("a call that no copy reaches")
	}
	t.needs = true
	return Step{state: Uncopied}
}

// LastCut returns the number of the last copy that has stopped the guest, or 0. It marks a moment for IsCopied.
func (m *Machine) LastCut() uint64 { return m.lastCut }

// IsCopied reports whether no takeover can go back to before the moment at which LastCut has returned cut.
func (m *Machine) IsCopied(cut uint64) bool { return !m.protected || m.confirmed > cut }

// AwaitCopy returns the step of a call that must wait until IsCopied(cut) is true.
func (m *Machine) AwaitCopy(c *Call, cut uint64) Step {
	if m.underWay && m.lastCut > cut || m.IsInterrupted(c) {
		return Park
	}
	return m.needCopy(c)
}

// askForCopy returns false if t has had too many.
func (m *Machine) askForCopy(t *thread) bool {
	if t.asked++; t.asked > mostCopies {
		t.asked = 0
		return false
	}
	t.stand, m.wanted = stand{}, true
	m.home.WantCopy()
	return true
}

// begins reports whether t is in a call that waits for its copy. For the program that call has begun. So
// signals wait until home has begun it too, and can interrupt it.
func (t *thread) begins() bool {
	return t.needs && (t.state == Computing && t.stand.copy != 0 || t.state == Parked || t.state == Uncopied)
}

// delays reports whether the signal in set must wait for such a call.
func (m *Machine) delays(to Target, set uint64) bool {
	i := slices.IndexFunc(m.threads, func(t *thread) bool { return to.has(t) && t.begins() })
	return m.protected && i >= 0 && m.process.Signals(m.threads[i].tid).Caught&set != 0
}

// Copied says that home has the copy with this number, or that a copy has failed if the number is 0.
func (m *Machine) Copied(number uint64) {
	m.events.Note("copied", 0, id.Seq(number), 0)
	m.confirmed, m.underWay = max(m.confirmed, number), false
	if m.complete = max(m.complete, number); number == 0 {
		m.copied = 0
		m.leaveStands()
	}
	for _, t := range m.threads {
		if t.state == Uncopied && (!m.wanted || t.call.copy == number) {
			m.enter(t, Parked)
		}
	}
	m.Wake()
}

// DelaysTouch reports whether thread tid, which has touched anchored memory, must wait for a copy.
func (m *Machine) DelaysTouch(tid id.HomePID) bool {
	t, ok := m.byTID[tid]
	switch {
	case !m.protected || !ok:
		return false
	case t.stand.copy != 0 && t.stand.regs.OrigRAX == abi.NoCall:
		return t.stand.copy > m.complete
	case !m.askForCopy(t):
		m.GoHome("an access to shared memory that no copy reaches")
	default:
		t.touching = true
	}
	return true
}

// AwaitsCopy reports whether thread tid waits for a copy, in a touch or in a call that is no futex wait.
func (m *Machine) AwaitsCopy(tid id.HomePID) bool {
	t, ok := m.byTID[tid]
	if !ok {
		return false
	}
	return t.touching && m.wanted || t.state == Uncopied && t.call.Nr != abi.SysFutex
}

// TouchesAtOnce reports whether the touch of h has waited for the present copy, and may follow between Thaw and
// End. No signal, stop or move must wait for that.
func (f *Freeze) TouchesAtOnce(h Held) bool {
	m := f.m
	calm := len(m.waiting) == 0 && !f.overtaken && !m.halted && !f.wasHalted && !m.homeward
	t, ok := m.byTID[h.TID]
	return calm && ok && t.touching && h.Regs.OrigRAX == abi.NoCall
}

// Touch returns Request.Copy for the touch of h. ok is false if h has left its place in the copy.
func (m *Machine) Touch(h Held) (copy uint64, ok bool) {
	const resume = 1 << 16 // a fault sets this flag
	t, ok := m.byTID[h.TID]
	if !ok {
		return 0, !m.protected
	}
	now := *h.Regs
	was := t.stand
	t.stand, now.EFlags, was.regs.EFlags = stand{}, now.EFlags&^resume, was.regs.EFlags&^resume
	return was.copy, !m.protected || was.copy != 0 && now == was.regs
}

// Touched says that home has executed that touch.
func (m *Machine) Touched(tid id.HomePID) {
	if t, ok := m.byTID[tid]; ok {
		t.moveOn()
	}
}
