package homeend

import (
	"slices"

	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// Holds reports whether the outbox has calls.
func (m *Machine) Holds() bool { return m.guard != nil && m.guard.Holds() }

// HoldsFor reports whether the outbox has a call for the file f.
func (m *Machine) HoldsFor(f ledger.File) bool { return m.guard != nil && m.guard.HoldsFor(f) }

// HeldCalls returns the number of calls in the outbox. The process must have been protected.
func (m *Machine) HeldCalls() int { return len(m.guard.All()) }

// HeldBytes is ledger.Outbox.Bytes. Holds must be true.
func (m *Machine) HeldBytes() int { return m.guard.Bytes() }

// HasDue reports whether the outbox has calls that need no further copy.
func (m *Machine) HasDue() (due bool) {
	if m.guard != nil {
		_, due = m.guard.Due()
	}
	return due
}

// Hurry adds n to the number of goroutines that wait for the due calls. For them a stopped process makes its calls
// on files and its reads through ptrace. The others could block, so they wait for SIGCONT.
func (m *Machine) Hurry(n int) {
	if m.guard != nil {
		m.guard.hurried += n
		m.attend()
	}
}

// resumeOutbox takes over the outbox of an earlier agent.
func (m *Machine) resumeOutbox() {
	g := m.guard
	for _, e := range g.All() {
		m.process.Holds(e)
		if t := m.byTID[e.TID]; t != nil && t.Slot().Seq < e.Seq && e.Nr != abi.SysExit { // that agent has died before its answer
			t.Answer(e.Seq, e.Answer(), e.Data)
		}
	}
	if issued := g.Issued(); issued != nil {
		if t := m.byTID[issued.TID]; t != nil && t.Slot().Count == uint32(issued.Seq) {
			g.writer = t
			m.enter(t, Writing, &job{work: t.Output(g.All()[0])})
			m.watchWrite(g.All()[0])
		} else if t != nil { // it has not begun; the next agent must not take another call with that count for it
			m.record(ledger.Entry{Kind: ledger.Issued, Size: issued.Size})
		}
	}
}

// sendOutbox makes the held calls that are due, one at a time.
func (m *Machine) sendOutbox() {
	g := m.guard
	for {
		m.checkFailure()
		if !m.HasDue() || m.awaitsSave() {
			return
		}
		e, _ := g.Due()
		stall := g.stallOf(e)
		givenUp := stall != nil && stall.givenUp
		if g.writer != nil {
			halted := m.stopped && (g.hurried > 0 || m.taking) && e.NeverWaits()
			g.writer.job.cancelled = (halted || givenUp) && !m.traced
			return
		}
		t := m.byTID[e.TID]
		switch {
		case g.failed, e.Nr == abi.SysExit && (t == nil || !t.Exists()):
			m.made(e, -1)
			continue
		case m.process.IsBroken(e.File):
			m.made(e, -1) // the next write of the program gets EPIPE
			continue
		case givenUp, e.NeedsReader() && m.process.Relays(e.File):
			m.process.Relay(e)
			m.made(e, -1)
			continue
		case stall != nil && stall.paused:
			return
		case e.Nr == abi.SysMunmap && m.inheritsUnmap():
			return
		}
		if e.Nr == abi.SysExit && len(t.queue) > 0 && t.queue[0].Seq == 0 { // the work of DoNow would end with t
			return
		}
		if t == nil || t.state != Idle {
			i := slices.IndexFunc(m.threads, func(t *thread) bool { return t.state == Idle })
			if i < 0 || e.Nr == abi.SysExit {
				return
			}
			t = m.threads[i]
		}
		m.write(t, e)
	}
}

// inheritsUnmap reports whether an munmap of an earlier agent has not ended. If its repetition passed it, it could
// remove a later mapping.
func (m *Machine) inheritsUnmap() bool {
	return slices.ContainsFunc(m.threads, func(t *thread) bool { return t.state == Inherited && t.Slot().Unmaps })
}

// write lets the idle thread t begin the held call e.
func (m *Machine) write(t *thread, e ledger.Entry) {
	m.events.Note("output", t.tid, e.Seq, e.At)
	j := &job{work: t.Output(e)}
	if e.Nr == abi.SysExit { // the job never ends, so the next agent must not wait for it; a host repeats exits
		m.made(e, -1)
		m.help(t, Helping, j, j.work)
		return
	}
	if e.Nr != abi.SysMunmap { // which may be repeated
		m.record(ledger.Entry{Kind: ledger.Issued, TID: t.tid, Seq: id.Seq(t.Slot().Count + 1), Size: e.At})
	}
	m.guard.writer = t
	m.help(t, Writing, j, j.work)
	m.watchWrite(e)
}

// wrote handles the result of the oldest held call.
func (m *Machine) wrote(t *thread, j *job) {
	e, ret := m.guard.All()[0], t.Slot().Ret
	m.guard.writer = nil
	again := ledger.Entry{Kind: ledger.Issued, Size: e.At} // no slot has its result
	switch {
	case abi.IsRestart(ret), ret == -abi.EINTR && e.Nr != abi.SysClose, ret == -abi.ENOSPC && e.IsOutput() && m.process.UseReserve():
		m.record(again)
	case ret == -abi.EAGAIN && e.NeedsReader():
		m.record(again)
		m.pauseWrite(e)
	case (isWrite(e.Nr) || e.IsInput()) && ret > 0:
		m.made(e, ret)
	default:
		j.work.Result() // keeps an error for the next call on that file
		m.made(e, -1)
	}
}

// made records that n bytes of the held call e are written, or all of it if n is negative.
func (m *Machine) made(e ledger.Entry, n int64) {
	m.record(ledger.Entry{Kind: ledger.Made, Size: e.At, N: n})
	m.process.Made(e, !m.guard.HoldsFor(e.File))
}

// isOfHeldWrite reports whether s is the SIGPIPE of a held write whose reader has just gone. That write has
// succeeded for the program, whose next write causes the signal again.
func (m *Machine) isOfHeldWrite(s Signal) bool {
	return s.Info.Signo() == abi.SIGPIPE && s.Own && m.writesToNobody() && m.guard.writer.tid == s.TID
}

// writesToNobody reports whether the held write in progress has lost its reader.
func (m *Machine) writesToNobody() bool {
	g := m.guard
	return g != nil && g.writer != nil && m.process.IsBroken(g.All()[0].File)
}

// Ended says that the process has ended. It closes m, and returns the held calls that the agent must still make
// for it. begun says that the shadow may have made a part of the first one.
func (m *Machine) Ended() (left []ledger.Entry, begun bool) {
	m.Close()
	g := m.guard
	if g == nil || m.process.HasLateError() {
		return nil, false
	}
	left = slices.Clone(g.All())
	if m.taking { // it may have undone calls on which the later ones rely
		left = slices.DeleteFunc(left, func(e ledger.Entry) bool { return e.At >= g.copy.Cut && !g.IsReleased() })
	}
	return left, g.writer != nil
}
