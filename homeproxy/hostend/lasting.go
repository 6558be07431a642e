package hostend

import (
	"cmp"
	"errors"
	"slices"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/wire"
)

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

func (m *Machine) mayLast(t *thread) bool {
	const semop, msgsnd, msgrcv, semtimedop = 65, 69, 70, 220
	if t.state != AtHome || t.call.copy == 0 || t.call.cancelled || m.halted || t.image == nil {
		return false
	}
	form := abi.TimeoutOf(uint64(t.call.Nr))
	return form == abi.TimeoutReceive || form == abi.TimeoutSend || slices.Contains([]uint32{semop, semtimedop, msgsnd, msgrcv}, t.call.Nr)
}

// Lasts handles home's answer to AskLasts.
func (m *Machine) Lasts(b wire.LastsBody) {
	t, ok := m.byTID[b.TID]
	if ok && t.call != nil && t.call.Seq == b.Seq {
		t.call.known, t.call.granted = true, b.Yes
	}
}

// spare asks home which calls last, and makes their threads Spared.
func (m *Machine) spare(tracer Tracer) error {
	for _, t := range m.threads {
		if m.mayLast(t) && !t.call.known {
			t.call.asked = true
			m.home.AskLasts(t.tid, t.call.Seq)
		}
	}
	unanswered := func(t *thread) bool { return m.mayLast(t) && t.call.asked && !t.call.known }
	if !tracer.Await(0, func() bool { return !slices.ContainsFunc(m.threads, unanswered) }) {
		return errors.New("home does not say which calls last")
	}
	lasting := slices.DeleteFunc(slices.Clone(m.threads), func(t *thread) bool { return !m.mayLast(t) || !t.call.granted })
	if len(lasting) == len(m.threads) {
		if len(lasting) == m.copied {
			m.wanted = false
			return ErrUnchanged
		}
		lasting = lasting[1:] // the threads that have run have ended; one must make the calls of the capture
	}
	for _, t := range lasting {
		m.enter(t, Spared)
	}
	return nil
}

// unspareSignalled gives up sparing the threads for which the host's kernel has signals: only a stop shows these.
func (m *Machine) unspareSignalled() {
	for _, t := range m.threads {
		if t.state == Spared && m.process.Signals(t.tid).Private != 0 {
			m.unspare(t)
		}
	}
}

// unspareAll gives the Spared threads their places in the copy with this number, unless it is 0.
func (m *Machine) unspareAll(number uint64) {
	for _, t := range m.threads {
		if t.state != Spared {
			continue
		}
		if number != 0 {
			t.call.copy = number
		}
		if number != 0 && t.stand.copy != 0 {
			t.stand.copy = number
		}
		m.unspare(t)
	}
}

func (m *Machine) unspare(t *thread) {
	m.enter(t, AtHome)
	if t.call.result != nil {
		m.receive(t.call, *t.call.result)
	}
}

// Complete adds the spared threads to p, the image of the held ones. The guest must be frozen for a copy.
func (m *Machine) Complete(p *image.Process) {
	m.freeze.changePhase(captured)
	m.keepImages(p)
	for _, t := range m.threads {
		if t.state == Spared && t.tid == m.leader {
			p.Threads = slices.Insert(p.Threads, 0, *t.image)
		} else if t.state == Spared {
			p.Threads = append(p.Threads, *t.image)
		}
	}
}

// keepImages keeps the images of the threads of p that stand at a call, for the copies that spare them.
func (m *Machine) keepImages(p *image.Process) {
	for _, th := range p.Threads {
		t, ok := m.byTID[th.TID]
		if !ok {
			continue
		}
		t.image = nil
		if th.Regs.OrigRAX != abi.NoCall {
			th.Pending = nil
			th.Regs.RAX = cmp.Or(t.partial.n, th.Regs.RAX)
			t.image = &th
		}
	}
}
