package hostend

import (
	"cmp"
	"slices"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
)

// SignalState has the signal masks of a thread in the host's kernel.
type SignalState struct {
	Pending, Blocked, Ignored, Caught uint64
	Private, Shared                   uint64 // pending for this thread alone, and for the process
}

// admits reports whether a thread with this mask would take a pending signal.
func (st SignalState) admits(mask uint64) bool { return st.Pending&^mask&^st.Ignored != 0 }

// AdmitsItself reports whether a signal is pending that the call's own mask does not block.
func (c *Call) AdmitsItself(st SignalState) bool { return c.OwnMask != nil && st.admits(*c.OwnMask) }

// HasSignal reports whether the thread of c has a signal to take here, which would not end the call at home.
func (c *Call) HasSignal(st SignalState) bool {
	return c.AdmitsItself(st) || st.admits(st.Blocked) || st.Pending&c.Awaits != 0
}

// Target is the receiver of a signal: one thread, or the whole process.
type Target struct {
	TID     id.HomePID
	Process bool
}

func (to Target) has(t *thread) bool { return to.Process || to.TID == t.tid }

// signal is a signal on its way into the guest. For the process, TID is the thread that has got it at home.
type signal struct {
	Target
	info   abi.Siginfo
	passed bool // another thread could not queue it
	atHome bool // it is queued only after the move home
	own    bool // a thread of the guest has sent it: see kill.go

	// A queued signal for the process may in truth be for the thread that has got it at home. Home cannot tell,
	// because it does not know the current masks: see thaw.Directed. That thread gets it, unless it blocks it.
	preferred id.HomePID
}

func (s *signal) bit() uint64 { return abi.SigBit(s.info.Signo()) }

func (s *signal) isLike(x *signal) bool {
	return s.Target == x.Target && s.bit() == x.bit() && s.passed == x.passed
}

// sharesQueue reports whether the kernel keeps the order of s and x.
func (s *signal) sharesQueue(x signal) bool {
	return s.bit() == x.bit() && s.Process == x.Process && (s.Process || s.TID == x.TID)
}

func (s *signal) returned() wire.Returned {
	r := wire.Returned{TID: s.TID, Process: s.Process, Info: s.info}
	if s.Process && s.preferred != 0 {
		r.TID = s.preferred
	}
	return r
}

// merges adds s to a signal in list, if the kernel would do so, and reports that.
func merges(list []signal, s *signal) bool {
	for i := range list {
		if s.sharesQueue(list[i]) && list[i].info.Merges(&s.info) {
			return true
		}
	}
	return false
}

// inbox has the signals from home until they are pending in the guest, oldest first.
type inbox struct {
	heard     uint64   // number of the last one
	delivered uint64   // as last told to home
	entering  []signal // the tracer is queueing these
	passed    int      // so many at their beginning are left to other threads
	queued    bool     // the tracer has queued one
	waiting   []signal
	fds       uint64 // the signals that a signalfd can read
	fdsKnown  bool   // see Attached
	restarts  uint64 // the signals whose handlers are known to have SA_RESTART
	oneShots  uint64 // the stop signals whose handlers have SA_RESETHAND

	paused       bool // home was asked to keep later signals
	pauseAnswers int  // so many calls of PauseAnswered are due
}

func (in *inbox) isEmpty() bool { return len(in.waiting)+len(in.entering) == 0 }

// Heard returns the number of the last signal from home.
func (m *Machine) Heard() uint64 { return m.heard }

// Waiting returns how many signals the tracer has not begun to queue.
func (m *Machine) Waiting() int { return len(m.waiting) }

// GoesForSignal reports whether the guest goes home to get a signal there. It makes no more calls, once its
// clones are finished.
func (m *Machine) GoesForSignal() bool {
	return !m.Bears() && slices.ContainsFunc(m.waiting, func(s signal) bool { return s.atHome })
}

// mustHandleAtHome reports whether t must not run on before the move home, where a signal interrupts it.
func (m *Machine) mustHandleAtHome(t *thread) bool {
	return slices.ContainsFunc(m.waiting, func(s signal) bool { return s.atHome && s.TID == t.tid && m.fds&s.bit() == 0 })
}

// SignalFDs adds set to the signals that the process can read from a signalfd. While the guest blocks such a
// signal, it is pending at home, where the descriptor is.
func (m *Machine) SignalFDs(set uint64) { m.fds |= set }

// Attached takes home's set of these signals. The guest has begun to run without it.
func (m *Machine) Attached(fds uint64) {
	m.fds, m.fdsKnown = m.fds|fds, true
	m.Wake()
}

// Coming returns the signals in the inbox that thread tid may get.
func (m *Machine) Coming(tid id.HomePID) (set uint64) {
	m.releaseTimers()
	for _, s := range slices.Concat(m.entering, m.waiting) {
		if s.Process || s.TID == tid {
			set |= s.bit()
		}
	}
	return set
}

// Signal takes a signal from home, unless the guest has it already. cores says that its action is a core dump.
func (m *Machine) Signal(b wire.SignalBody, cores bool) {
	if b.Number <= m.heard {
		return
	}
	m.heard = b.Number
	m.events.Note("signal", b.TID, id.Seq(b.Number), int64(b.Info.Signo()))
	s := signal{Target: Target{b.TID, b.Info.Code() != abi.SITkill && !b.Directed}, info: b.Info}
	if s.Process && b.Info.Code() == abi.SIQueue && b.TID != m.leader {
		s.preferred = b.TID
	}
	if m.halted && b.Info.Signo() == abi.SIGCONT { // a SIGSTOP to the guest now would discard this signal
		m.halted, m.continues = false, true
	}
	if m.isOrphan(&s) || s.info.Code() == abi.SITimer && m.defersTimer(&s) || merges(m.waiting, &s) {
		return
	}
	if s.atHome = cores && !m.IsBlocked(s.Target, b.Info.Signo()); s.atHome {
		m.GoHome("a core dump")
	} else if s.atHome = m.oneShots&s.bit() != 0; s.atHome { // the shadow would keep its handler, and not stop next time
		m.GoHome("a stop signal with SA_RESETHAND")
	}
	m.waiting = append(m.waiting, s)
	m.attend()
}

// isOrphan reports whether s must be dropped, because its thread has ended. A signal of sigqueue may have been
// meant for the process (see thaw.Directed), so the process inherits it.
func (m *Machine) isOrphan(s *signal) bool {
	if m.byTID[s.TID] != nil || !s.Process && m.Bears() { // the thread may only exist at home
		return false
	}
	s.Target = Target{m.leader, s.Process || s.info.Code() == abi.SIQueue && !s.own}
	return !s.Process
}

func (m *Machine) dropOrphans() {
	kept := m.waiting[:0]
	for _, s := range m.waiting {
		if !m.isOrphan(&s) {
			kept = append(kept, s)
		}
	}
	m.waiting = kept
}

// IsBlocked reports whether all receivers block sig. A seal is not the program's doing, and does not count.
func (m *Machine) IsBlocked(to Target, sig int) bool {
	return !slices.ContainsFunc(m.threads, func(t *thread) bool {
		return to.has(t) && m.process.Signals(t.tid).Blocked&^t.sealed&abi.SigBit(sig) == 0
	})
}

// carrier returns a thread that can be stopped to queue s. If there is none, it cancels the receiver's call.
func (m *Machine) carrier(s *signal) *thread {
	t, ok := m.byTID[s.TID]
	if s.atHome || m.delays(s.Target, s.bit()) {
		return nil
	} else if ok && (t.state == Computing || t.state == Retired || t.state == Uncopied) {
		return t
	}
	if i := slices.IndexFunc(m.threads, func(t *thread) bool { return t.state == Computing }); i >= 0 && s.Process && !s.passed {
		return m.threads[i]
	}
	if ok && t.state == AtHome && !t.call.whole {
		m.cancel(t.call)
	}
	return nil
}

// TakeSignals hands the waiting signals to the tracer. For one that a signalfd must read, the process goes home. c
// is the call of Process.Stop, or nil. A signal that has ended c at home under the call's own mask is for its thread.
func (m *Machine) TakeSignals(c *Call) {
	all := m.waiting
	m.waiting = nil
	for _, s := range all {
		if m.fds&s.bit() != 0 && m.IsBlocked(s.Target, s.info.Signo()) {
			s.atHome = true
			m.GoHome("a signal for its signalfd")
		}
		if s.atHome {
			m.waiting = append(m.waiting, s)
			continue
		}
		s.Process = s.Process && (c == nil || c.OwnMask == nil || s.TID != c.TID || *c.OwnMask&s.bit() != 0)
		m.entering = append(m.entering, s)
	}
}

// NextSignal returns the next signal that h must queue, for itself or for the process. Queued must follow. The
// tracer calls it until ok is false. With more false, the remaining signals wait for the next stop.
func (m *Machine) NextSignal(h Held, more bool) (si abi.Siginfo, process, ok bool) {
	for ; more && m.passed < len(m.entering); m.passed++ {
		s := &m.entering[m.passed]
		if process, ok = m.wayOf(h, s); ok && !slices.ContainsFunc(m.entering[:m.passed], s.sharesQueue) {
			m.disturb(s.Target, s.bit())
			m.timers.entered(&signal{Target: Target{h.TID, process}, info: s.info})
			return s.info, process, true
		}
		if s.passed = true; s.Process {
			s.TID = cmp.Or(m.receiver(h, s), m.leader)
		}
	}
	m.passed = 0
	return si, false, false
}

// Queued says whether the signal of NextSignal is pending in the guest now. Otherwise a later stop tries again.
func (m *Machine) Queued(ok bool) {
	if !ok {
		m.holder, m.passed = failing, m.passed+1
		return
	}
	m.events.Note("queued", 0, 0, int64(m.entering[m.passed].info.Signo()))
	m.continues = m.continues && m.entering[m.passed].info.Signo() != abi.SIGCONT
	copy(m.entering[1:], m.entering[:m.passed])
	m.entering, m.queued = m.entering[1:], true
}

// confirmSignals keeps home from repeating the queued signals for the next agent, which cannot tell that the guest has
// them. A protected guest continues from its copy then.
func (m *Machine) confirmSignals() {
	if !m.protected && m.isEmpty() && m.delivered < m.heard {
		m.delivered = m.heard
		m.home.Delivered(m.heard)
	}
}

// receiver chooses the thread for the process's signal s, or returns 0 to leave that to the kernel. It chooses if s
// has a preferred thread, or if its handler lacks SA_RESTART. The kernel would then choose a thread that runs, and
// could end any of its calls with EINTR: see kill.go.
func (m *Machine) receiver(h Held, s *signal) id.HomePID {
	if m.accepts(h, m.byTID[s.preferred], s) {
		return s.preferred
	}
	if len(m.threads) == 1 || m.process.Signals(h.TID).Caught&^m.restarts&s.bit() == 0 {
		return 0
	}
	for _, t := range slices.Concat([]*thread{m.byTID[m.leader], m.byTID[h.TID]}, m.threads) {
		if m.accepts(h, t, s) {
			return t.tid
		}
	}
	return 0
}

// accepts reports whether t does not block s. t is nil if the thread has ended.
func (m *Machine) accepts(h Held, t *thread, s *signal) bool {
	if t == nil {
		return false
	}
	return t.tid == h.TID && *h.Mask&s.bit() == 0 || m.process.Signals(t.tid).Blocked&s.bit() == 0
}

// wayOf reports whether h can queue s, and whether it does so for the process. If si_code names the kernel, kill
// or tkill as the sender, a thread may queue the signal only for itself, and the leader also for the process.
func (m *Machine) wayOf(h Held, s *signal) (process, ok bool) {
	if !s.Process {
		return false, s.TID == h.TID
	} else if to := m.receiver(h, s); to != 0 {
		return false, to == h.TID && m.process.Signals(to).Shared&s.bit() == 0 // it would overtake that one
	}
	switch code := s.info.Code(); {
	case h.TID == m.leader:
	case m.process.Signals(m.leader).Blocked&s.bit() == 0:
		return false, false // the kernel chooses the leader, whose call only a stop ends rightly
	case code >= 0 || code == abi.SITkill:
		return false, *h.Mask&s.bit() == 0
	}
	if len(m.threads) == 1 {
		return true, true
	}
	// h blocks all signals while it queues, so the kernel would choose another thread. If the handler may end
	// the call of h, that is right only if h has another signal to handle.
	st := m.process.Signals(h.TID)
	return h.Regs.OrigRAX == abi.NoCall || st.Caught&^*h.Mask&s.bit() == 0 || st.Pending&^*h.Mask != 0 || h.Stashed, true
}

// Pends says that signals are pending at home, because the last reported masks block them.
func (m *Machine) Pends() {
	if !m.IsFreezing() && m.running {
		masks := map[id.HomePID]uint64{}
		for _, t := range m.threads {
			masks[t.tid] = m.process.Signals(t.tid).Blocked &^ t.sealed
		}
		m.home.Masks(masks)
	}
}
