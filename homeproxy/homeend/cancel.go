package homeend

import (
	"slices"
	"time"

	"mosix/internal/id"
)

const (
	// beginTime is how long Cancel and AskLasts wait for a call that has waited for a copy.
	beginTime = time.Second
	// firstLook is the first pause before the machine looks whether such a call sleeps. No event tells that.
	firstLook = 50 * time.Microsecond
	// interruptAgain is the pause after a thread could not be interrupted.
	interruptAgain = time.Second
)

// Cancel ends call seq of thread tid. If it has not finished, its result is a restart code.
func (m *Machine) Cancel(tid id.HomePID, seq id.Seq) {
	m.events.Note("cancel", tid, seq, 0)
	j := m.find(tid, seq)
	if j != nil {
		j.cancelled = true
		m.attend()
	}
}

// AskLasts asks whether a call waits in the kernel, and may go on during copies. Its result is an answer too.
func (m *Machine) AskLasts(tid id.HomePID, seq id.Seq) {
	if j := m.find(tid, seq); j != nil {
		j.asked = true
		m.attend()
	} else if m.host != nil {
		m.host.Lasts(tid, seq, false)
	}
}

func (m *Machine) find(tid id.HomePID, seq id.Seq) (j *job) {
	if t := m.byTID[tid]; t != nil {
		j = t.jobFor(seq)
	}
	return j
}

// heedCancels does what Cancel and AskLasts have asked for the jobs of t.
func (m *Machine) heedCancels(t *thread) {
	for i := len(t.queue) - 1; i >= 0; i-- {
		if j := t.queue[i]; m.mustEnd(t, j) {
			t.queue, m.again = slices.Delete(t.queue, i, i+1), true
			m.decline(t, j, notMade)
		}
	}
	switch j := t.job; {
	case j == nil || !m.mustEnd(t, j):
	case t.state != Calling: // this needs no help from the process, which may be stopped
		j.cancelled, j.dropped = false, true
		m.decline(t, j, notMade)
	case !m.traced && t.Slot().Busy:
		j.cancelled, j.interrupted, m.traced = false, true, true
		t.Interrupt()
	}
}

// mustEnd answers AskLasts, and reports whether j must be cancelled now. A call that has waited for a copy
// begins first. Otherwise each copy could cancel it again, and a signal that came during its copy would
// not interrupt it.
func (m *Machine) mustEnd(t *thread, j *job) bool {
	if !j.cancelled && !j.asked || j.paused {
		return false
	}
	begun := j == t.job && t.state == Calling
	if j.Copy != 0 && m.guard != nil && !m.taking && !m.stopped && j.waited < beginTime && !(begun && t.Sleeps()) {
		m.pause(j, min(j.waited+firstLook, beginTime/10))
		return false
	}
	if j.asked && m.host != nil {
		m.host.Lasts(t.tid, j.Seq, m.Protects() && m.guard.Lasts(t.tid, j.Seq))
	}
	j.asked = false
	return j.cancelled
}

func (m *Machine) pause(j *job, d time.Duration) {
	j.paused, j.waited = true, j.waited+d
	m.process.After(d, func() {
		j.paused = false
		m.attend()
	})
}

// Interrupts reports whether thread tid is still in the call for which Thread.Interrupt was called.
func (m *Machine) Interrupts(tid id.HomePID) bool {
	t := m.byTID[tid]
	return !m.closed && t != nil && t.job != nil && t.job.interrupted
}

// EndCall ends the call of a thread that Thread.Interrupt has stopped. The stub could not do that in a
// stopped process. If the agent dies between the steps, the thread must not make the call again.
func (m *Machine) EndCall(t Stopped) {
	t.Pass()
	t.Publish()
	t.Rest()
}

// Interrupted ends a Thread.Interrupt. If ok is false, the call goes on, and the machine tries again.
func (m *Machine) Interrupted(tid id.HomePID, ok bool) {
	if !ok && m.Interrupts(tid) {
		j := m.byTID[tid].job
		j.cancelled = true
		m.pause(j, interruptAgain)
	}
	m.traced = false
	m.attend()
}
