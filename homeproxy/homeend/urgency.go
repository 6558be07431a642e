package homeend

import (
	"slices"
	"time"

	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
)

// Urgency says when home needs the next copy.
type Urgency uint8

// The urgencies.
const (
	Whenever Urgency = iota + 1 // no process will wait for the held calls
	Later                       // none waits for them so far
	Soon                        // within the time for which a reader may wait
	Pressing                    // now, unless a copy is under way
	Urgent                      // now, or right behind a copy that is under way
)

const (
	// exitTime is how long a copy for an unfinished file waits for the end of the process, which needs none.
	exitTime = 100 * time.Millisecond
	// answerTime is how long output counts as the answer to a signal, from its first call on.
	answerTime = 500 * time.Millisecond
)

// wish has the reasons for the next copy.
type wish struct {
	urgency   Urgency // of the reasons since the last cut; 0: there is none
	beforeCut Urgency // of the earlier ones, until a copy is complete
	asked     Urgency // what the host was told; Urgent while a copy is on its way
	cut       int64   // position of the last cut

	replaced  ledger.File // the last file whose content a held truncation has discarded
	signalled bool        // no output has followed the last signal that asks for an answer
	answers   int         // number of such answers that go on
}

// WantCopy asks for a copy whose cut comes after this moment.
func (m *Machine) WantCopy(u Urgency) {
	if m.Protects() {
		m.guard.wish.raise(u)
		m.attend()
	}
}

// Awaited says that another process may wait for the held calls of the file f.
func (m *Machine) Awaited(f ledger.File) {
	if !m.Protects() {
		return
	}
	w := &m.guard.wish
	w.awaitEarlier()
	if slices.ContainsFunc(m.guard.All(), func(e ledger.Entry) bool { return e.File == f && e.At >= w.cut }) {
		w.raise(Soon)
	}
	m.attend()
}

// Urgency returns when home needs the next copy, or 0.
func (m *Machine) Urgency() Urgency {
	if !m.Protects() {
		return 0
	}
	u := max(m.guard.wish.urgency, m.guard.wish.beforeCut)
	if m.guard.WantsCopy() {
		return max(u, Soon)
	}
	return u
}

func (w *wish) raise(u Urgency) { w.urgency = max(w.urgency, u) }

// awaitEarlier says that a call before the last cut must not wait long, if the copy under way fails.
func (w *wish) awaitEarlier() {
	if w.beforeCut > 0 {
		w.beforeCut = Soon
	}
}

func (m *Machine) askForCopy() {
	if !m.Protects() || m.host == nil {
		return
	}
	w := &m.guard.wish
	u := m.Urgency()
	if u > w.asked {
		w.asked = u
		m.host.WantsCopy(u)
	}
}

// hasten asks for the copy that the held call e needs. v is its verdict.
func (m *Machine) hasten(e ledger.Entry, v ledger.Verdict) {
	g, w := m.guard, &m.guard.wish
	w.raise(m.process.UrgencyOf(e))
	if v.Presses && w.asked < Pressing {
		w.raise(Pressing)
	}
	if e.IsOutput() && w.signalled {
		w.signalled = false
		w.answers++
		m.process.After(answerTime, func() { w.answers-- })
	}
	if e.IsOutput() && !e.Empties() && w.answers > 0 {
		w.raise(Urgent)
	}
	if v.Discards {
		w.replaced = e.File
	}
	if v.Finishes && e.File == w.replaced { // its old content is gone
		w.raise(Urgent)
	}
	if !v.Finishes && !v.Discards {
		return
	}
	cut := w.cut
	m.process.After(exitTime, func() {
		// A truncation without new content is no save. It would also discard what others append while it waits.
		if !v.Finishes && !g.OnlyEmpties(e.File) {
			return
		}
		if w.cut == cut {
			m.WantCopy(Urgent)
			return
		}
		w.awaitEarlier()
		m.attend()
	})
}

// noteSignal records what the signal s means for held output.
func (m *Machine) noteSignal(s Signal) {
	if m.guard == nil {
		return
	}
	m.guard.wish.signalled = m.guard.wish.signalled || asksForAnswer(s)
	m.guard.ending = m.guard.ending || abi.AsksToEnd(s.Info.Signo())
}

// asksForAnswer reports whether the sender of s may wait for the next output. Timers and children do not.
func asksForAnswer(s Signal) bool {
	switch s.Info.Code() {
	case abi.SIUser, abi.SIQueue, abi.SITkill:
		return !s.Own
	}
	return abi.AsksToEnd(s.Info.Signo()) // from a terminal
}
