package hostend

import (
	"cmp"
	"errors"
	"slices"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/wire"
)

// A copy or a homecoming stops all threads. Its tracer causes these events:
//
//	Close                   then it waits until no clone is unfinished, and for Borrow
//	Hold, IsAsking, Spare   no call begins; a copy finds the calls that last
//	Unspare, Freeze         it stops the threads that are not Spared, while Unspare returns true
//	Frozen, HoldSignals     then it waits for IsAsking again
//	Cut, Complete           it takes the image
//	Thaw, Resume, Resumed   the guest stays; Thaw says whether its threads queue signals first

type phase uint8

const (
	running phase = iota
	closing       // no clone begins
	holding       // no call begins, and answers wait
)

// freeze is the state of such a stop.
type freeze struct {
	phase        phase
	copying      bool
	holds        bool // HoldSignals was called
	heldDue      int  // answers to Home.Hold
	wasHalted    bool
	overtaken    bool // a thread has got a result that may be newer than a waiting signal
	knowsTooMuch bool
	naps         map[id.HomePID]uint64 // OrigRAX before restartNap
}

// lasts says whether a call goes on during copies. A copy must not interrupt a call that waits for a socket, a
// pipe or a terminal: its timeout would start again, and it could return too few bytes. A wait for a System V
// object would miss its removal. Such a call is an effect, so its thread stands at it in home's copy. Further
// copies spare the thread, and repeat its image.
type lasts struct {
	asked, known, granted bool
	result                *homeproxy.Result // has come while the thread was Spared
}

// ErrUnchanged says that all threads wait where they stand in the last copy, so no new one is needed.
var ErrUnchanged = errors.New("the guest has not run since its last copy")

// Close holds back new clones.
func (m *Machine) Close() { m.phase = closing }

// Open undoes Close.
func (m *Machine) Open() {
	m.phase = running
	m.Wake()
}

// Hold begins a copy or a homecoming. The caller has the right to trace.
func (m *Machine) Hold(copying bool) {
	m.phase, m.copying, m.naps = holding, copying, map[id.HomePID]uint64{}
	m.wasHalted = m.halted || !m.haltKnown && m.process.IsStopped() // by an earlier agent
	for _, t := range m.threads {
		if m.mayLast(t) && !t.call.known {
			t.call.asked = true
			m.home.AskLasts(t.tid, t.call.Seq)
		}
	}
}

// IsFreezing reports whether Hold was called, and Resume was not.
func (m *Machine) IsFreezing() bool { return m.phase == holding }

func (m *Machine) mayLast(t *thread) bool {
	const semop, msgsnd, msgrcv, semtimedop = 65, 69, 70, 220
	if !m.copying || t.state != AtHome || t.call.copy == 0 || t.call.cancelled || m.halted || t.image == nil {
		return false
	}
	form := abi.TimeoutOf(uint64(t.call.Nr))
	return form == abi.TimeoutReceive || form == abi.TimeoutSend || slices.Contains([]uint32{semop, semtimedop, msgsnd, msgrcv}, t.call.Nr)
}

// Lasts handles home's answer to AskLasts.
func (m *Machine) Lasts(b wire.LastsBody) {
	if c := m.of(b.TID).call; c != nil && c.Seq == b.Seq {
		c.known, c.granted = true, b.Yes
	}
}

// IsAsking reports whether such an answer is due, or Held.
func (m *Machine) IsAsking() bool {
	return m.holds && (m.heldDue > 0 || !m.connected) || slices.ContainsFunc(m.threads, func(t *thread) bool { return m.mayLast(t) && t.call.asked && !t.call.known })
}

// Spare chooses the threads that are not stopped.
func (m *Machine) Spare() error {
	lasting := slices.DeleteFunc(slices.Clone(m.threads), func(t *thread) bool { return !m.mayLast(t) || !t.call.granted })
	if len(lasting) == len(m.threads) && len(lasting) == m.copied {
		m.wanted = false
		return ErrUnchanged
	} else if len(lasting) == len(m.threads) { // the threads that have run have ended; one must make the calls of the capture
		lasting = lasting[1:]
	}
	for _, t := range lasting {
		m.enter(t, Spared)
	}
	return nil
}

// Freeze says that the threads that are neither Spared nor held were sent PTRACE_INTERRUPT.
func (m *Machine) Freeze() {
	for _, t := range m.threads {
		if t.state != Spared && t.stop < interrupted {
			m.events.Note("interrupt", t.tid, 0, 0)
			t.stop = interrupted
		}
	}
	m.attend()
}

// Unspare gives up sparing the threads for which the host's kernel has signals: only a stop shows these. It
// reports whether threads must be stopped.
func (m *Machine) Unspare() (some bool) {
	for _, t := range m.threads {
		if t.state == Spared && m.process.Signals(t.tid).Private != 0 {
			m.unspare(t)
		}
		some = some || t.state != Spared && t.stop < interrupted
	}
	return some
}

func (m *Machine) unspare(t *thread) {
	if m.enter(t, AtHome); t.call.result != nil {
		m.receive(t.call, *t.call.result)
	}
}

// Frozen follows Stopped for the threads of a copy or a homecoming. The tracer has given up the others.
func (m *Machine) Frozen(held []Held) {
	for _, t := range m.threads {
		if t.stop == interrupted {
			t.stop = unstopped
		}
	}
	for _, h := range held {
		m.restartNap(h)
	}
}

// HoldSignals makes home keep later signals until the process is back, unless this is a copy.
func (m *Machine) HoldSignals() {
	if m.holds = !m.copying; m.holds {
		m.sendHold()
	}
}

func (m *Machine) sendHold() {
	if m.connected {
		m.heldDue++
		m.home.Hold(m.holds)
	}
}

// Held says that all signals have arrived that home has sent before a Hold.
func (m *Machine) Held() { m.heldDue = max(m.heldDue-1, 0) }

// Cut returns the signals that belong to the image, although they are not pending in the guest. It describes the
// cut of a copy, except for its number.
func (m *Machine) Cut() (signals []wire.Returned, cut wire.CutBody) {
	for _, s := range slices.Concat(m.waiting, m.timers.waiting) {
		signals = append(signals, s.returned())
	}
	for _, t := range m.threads {
		if t.state == Spared {
			cut.Lasting = append(cut.Lasting, t.tid)
		}
	}
	m.wanted, cut.Heard = m.wanted && !m.copying, m.heard
	return signals, cut
}

// Complete adds the spared threads to p, the image of the stopped ones.
func (m *Machine) Complete(p *image.Process) {
	for _, th := range p.Threads {
		t := m.of(th.TID)
		if t.image, th.Pending = nil, nil; th.Regs.OrigRAX != abi.NoCall {
			th.Regs.RAX = cmp.Or(t.partial.n, th.Regs.RAX)
			t.image = &th
		}
	}
	for _, t := range m.threads {
		if t.state == Spared && t.tid == m.leader {
			p.Threads = slices.Insert(p.Threads, 0, *t.image)
		} else if t.state == Spared {
			p.Threads = append(p.Threads, *t.image)
		}
	}
}

// KnowsTooMuch reports whether a stop has given the guest a result with which it may only continue at home.
// For example, it may have learned that a file has changed of which it maps an old copy.
func (m *Machine) KnowsTooMuch() bool { return m.knowsTooMuch }

// Thaw says that the guest stays. It reports whether the held threads must queue the waiting signals. After a
// copy these wait if they can, because a call that has waited for the copy must begin first.
func (m *Machine) Thaw(held []Held) (queue bool) {
	for _, h := range held {
		if nr, ok := m.naps[h.TID]; ok && m.copying {
			h.Regs.OrigRAX, h.Regs.RAX = nr, code(abi.ERestartBlock)
		}
	}
	return m.overtaken || !m.copying
}

// Resume says that the held threads are about to run. number is that of the copy, or 0 if none was taken. sent
// says that home gets all of it ahead of later calls.
func (m *Machine) Resume(held []Held, number uint64, sent bool) {
	for _, h := range held {
		m.unsettle(h)
		t, r := m.of(h.TID), h.Regs
		waits := r.OrigRAX != abi.NoCall && abi.IsRestart(int64(r.RAX)) && !h.Unseen
		if t.stand = (stand{}); (waits || t.touching) && !m.handles(h) {
			t.stand, t.touching = stand{number, *r, *h.Mask}, false
		}
		t.needs = t.needs && t.stand.copy != 0
	}
	if m.checkTrack(); m.holds { // ahead of the next call, which may raise a signal
		m.holds = false
		m.sendHold()
	}
	if m.events.Note("resume", 0, id.Seq(number), 0); number != 0 {
		m.copied = len(m.threads)
	}
	if m.phase, m.overtaken = running, false; sent {
		m.complete = number
	}
	for _, t := range m.threads {
		if t.state != Spared {
			continue
		}
		if number != 0 {
			if t.call.copy = number; t.stand.copy != 0 {
				t.stand.copy = number
			}
		}
		m.unspare(t)
	}
	m.Wake()
}

// Resumed is Return after Resume. The shadow may have been stopped or continued during the freeze.
func (m *Machine) Resumed() {
	if m.halted || m.wasHalted {
		m.process.Halt(m.halted)
	}
	m.Return(true)
}
