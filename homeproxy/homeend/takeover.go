package homeend

import (
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/ledger"
	"mosix/internal/id"
)

// Take begins a takeover: it ends the guest's calls, and serves no host any more. Settle must follow.
func (m *Machine) Take() error {
	if m.closed || !m.Protects() {
		return errUnprotected
	}
	if err := m.guard.store.Take(); err != nil {
		return err
	}
	m.events.Note("take", 0, 0, 0)
	m.taking, m.host = true, nil
	for _, t := range m.threads {
		t.queue = slices.DeleteFunc(t.queue, func(j *job) bool { return j.Seq != 0 })
		if m.adopt(t); t.job != nil && t.job.Seq != 0 {
			t.job.cancelled, t.job.dropped = t.state == Calling, t.state != Calling
		}
	}
	m.Stirred()
	return nil
}

// adopt makes a job of the call that an earlier agent has begun in t, as a host would by repeating its request.
func (m *Machine) adopt(t *thread) {
	s := t.Slot()
	if s.Seq == 0 || t.job != nil && t.job.Seq != 0 {
		return
	}
	if began, open := m.guard.Awaits(t.tid); open && began.Seq == s.Seq && began.Kind == ledger.Acts {
		if req, err := homeproxy.ParseRequest(began.Data); err == nil {
			m.repeat(t, newJob(s.Seq, s.Seq, req))
			return
		}
	}
	if j := newJob(s.Seq, s.Seq, homeproxy.Request{}); s.Busy && !s.Saved {
		m.enter(t, Calling, j)
	} else {
		m.finish(t, j)
	}
}

// IsSettled reports whether the guest's calls have ended.
func (m *Machine) IsSettled() bool {
	return !m.traced && !slices.ContainsFunc(m.threads, func(t *thread) bool {
		began, open := m.guard.Awaits(t.tid)
		return open && t.jobFor(began.Seq) != nil || t.job != nil && t.job.cancelled
	})
}

// Settle closes m, which is settled, and returns all that the copy lacks. Later signals stay in the ring.
func (m *Machine) Settle() *ledger.Takeover {
	g := m.guard
	m.Close()
	for _, t := range m.threads {
		if began, open := g.Awaits(t.tid); open { // the call has never begun
			m.keep(t, began.Seq, notMade)
		}
	}
	over := &ledger.Takeover{Steps: g.Undo(), Kept: g.Kept(), Signals: g.Signals(), Inputs: g.Inputs(), Diverged: map[id.HomePID]bool{}}
	for _, t := range m.threads {
		known := g.copy.Serial[t.tid]
		if kept := over.Kept[t.tid]; len(kept) > 0 {
			known = kept[len(kept)-1].Seq
		}
		over.Diverged[t.tid] = t.Slot().Seq > known
	}
	return over
}
