package homeend

import (
	"slices"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// Call is a call of the guest. Each write in Request.Then becomes a call with its own serial number, so
// the next agent sees in the slot which one was made last.
type Call struct {
	Seq id.Seq
	homeproxy.Request
	Restart  bool // it continues a call that has returned ERESTART_RESTARTBLOCK
	Repeated bool // the stub has got it already
	Answered bool // it is not made: the slot gets its result by Thread.Answer
	Aimed    bool // its signal must go to the calling thread

	nature Nature
	answer int64
}

// notMade is the result of a call that the guest must repeat.
var notMade = homeproxy.Result{Ret: -abi.ERestartNoInt}

// Call handles request seq of thread tid, which the host may have sent before. It returns false if there is
// no such thread. A request from an earlier connection may be older than those since, and is ignored.
func (m *Machine) Call(from Host, tid id.HomePID, seq id.Seq, req homeproxy.Request, restart bool) bool {
	t := m.byTID[tid]
	if t == nil || from != m.host {
		return t != nil || req.Nr == abi.SysExit
	}
	m.events.Note("call", tid, seq, int64(req.Nr))
	j, last := newJob(seq, seq, req), t.Slot().Seq
	if j.Restart = restart; last > seq && last <= seq+id.Seq(len(req.Then)) {
		j = j.later(int(last - seq))
	}
	switch {
	case t.jobFor(seq) != nil:
	case t.unmade.first == seq:
		m.Tell(tid, t.unmade.seq, t.unmade.result)
	case last > j.Seq:
		// The call may have been made, but its result is gone. The move home ends the use of the wrong numbers.
		m.Tell(tid, j.Seq, homeproxy.Result{Ret: t.Lose(&j.Call), Homeward: true})
	case last == j.Seq:
		m.repeat(t, j)
	case !m.isExact(t, j):
		m.decline(t, j, homeproxy.Result{AtHome: true})
	default:
		t.queue = append(t.queue, j)
	}
	m.attend()
	return true
}

func newJob(first, seq id.Seq, req homeproxy.Request) *job {
	req.Owed = req.Owed && homeproxy.MayOwe(req.Nr)
	return &job{first: first, Call: Call{Seq: seq, Request: req}}
}

// later returns the job for the nth write behind j in its request.
func (j *job) later(n int) *job {
	req := j.Then[n-1]
	req.Then = j.Then[n:]
	return newJob(j.first, j.Seq+id.Seq(n), req)
}

// jobFor returns the job of call seq, or of a later write of that request, or nil.
func (t *thread) jobFor(seq id.Seq) *job {
	makes := func(j *job) bool { return j != nil && seq != 0 && !j.dropped && (j.Seq == seq || j.first == seq) }
	if makes(t.job) {
		return t.job
	}
	if i := slices.IndexFunc(t.queue, makes); i >= 0 {
		return t.queue[i]
	}
	return nil
}

// Has reports whether thread tid has a call without an answer whose number satisfies is.
func (m *Machine) Has(tid id.HomePID, is func(nr uint32) bool) bool {
	t, match := m.byTID[tid], func(j *job) bool { return j != nil && j.Seq != 0 && is(j.Nr) }
	return match(t.job) || slices.ContainsFunc(t.queue, match)
}

// isExact reports whether the shadow can make j. A signal that the process sends to itself must reach the
// guest before the result. That is certain only if the calling thread records it. The kernel prefers the
// thread that the call names.
func (m *Machine) isExact(t *thread, j *job) bool {
	if j.nature = t.Examine(&j.Call); j.nature != SignalsSelf && j.nature != Aimable {
		return j.nature != OnlyAtHome
	}
	takes := j.Mask&abi.SigBit(int(int32(j.Args[1]))) == 0
	j.Aimed = takes && j.nature == Aimable
	return j.Aimed || takes && t.tid == m.leader || len(m.threads) == 1
}

// repeat answers the last call of a slot again, now or when it has ended.
func (m *Machine) repeat(t *thread, j *job) {
	j.Repeated = true
	j.work, _ = t.Plan(&j.Call)
	if s := t.Slot(); s.Busy && !s.Saved {
		m.enter(t, Calling, j)
		return
	}
	m.takeSignals()
	m.finish(t, j)
}

// advance begins the oldest job of an idle thread, unless it must wait.
func (m *Machine) advance(t *thread) {
	for t.state == Idle && len(t.queue) > 0 {
		j := t.queue[0]
		if j.work == nil {
			if verdict := m.admit(t, j); verdict == waits {
				return
			} else if verdict == handled {
				t.queue = slices.Delete(t.queue, 0, 1)
				continue
			}
			j.work, j.inPlace = t.Plan(&j.Call)
		}
		if j.inPlace && m.freeing { // its pages could become inaccessible
			return
		}
		switch t.queue = slices.Delete(t.queue, 0, 1); {
		case j.Seq == 0:
			m.help(t, Helping, j, j.work)
		case j.Answered:
			t.Answer(j.Seq, j.answer)
			m.enter(t, Calling, j)
			m.again = true
		case j.Nr == abi.SysRtSigtimedwait:
			m.help(t, Blocking, j, t.Block(j.Mask, j.Awaited()))
		default:
			m.start(t, j)
		}
	}
}

// start hands the next system call of j to the stub.
func (m *Machine) start(t *thread, j *job) {
	s := j.work.Start()
	switch j.more = s == Preparing; {
	case j.Seq == 0:
	case s == Idle && j.Nr == abi.SysClone:
		m.decline(t, j, homeproxy.Result{Ret: homeproxy.Unserved})
	case s == Idle:
		m.enter(t, Idle, nil)
		m.decline(t, j, homeproxy.Result{AtHome: true})
	default:
		if m.enter(t, s, j); s == Calling {
			m.events.Note("make", t.tid, j.Seq, int64(j.Nr))
		}
	}
}

// waitForSignals begins rt_sigtimedwait, whose signals are blocked now. One of them may be on its way to
// the guest. The call must not overtake it, so the guest then repeats the call.
func (m *Machine) waitForSignals(t *thread, j *job) {
	if !j.dropped && m.host != nil && !j.overtakes && !m.signals.isAhead(j.Heard, j.Awaited()) {
		m.start(t, j)
		return
	}
	if t.queue = append(t.queue, &job{work: t.Block(j.Mask, 0)}); !j.dropped {
		m.decline(t, j, notMade)
	}
}

// finish reports the result of j, which is in the slot, or goes on with the next write of its request.
func (m *Machine) finish(t *thread, j *job) {
	if j.work == nil { // see adopt
		m.keep(t, j.Seq, homeproxy.Result{Ret: t.Slot().Result})
		return
	}
	res, ok := j.work.Result()
	if !ok {
		return
	}
	res.Kept = !res.AtHome && m.keep(t, j.Seq, res)
	if len(j.Then) > 0 && homeproxy.IsWrite(j.Then[0].Nr) && uint64(res.Ret) == j.Args[2] && m.host != nil {
		if next := j.later(1); m.isExact(t, next) {
			next.cancelled = m.stopped && j.interrupted // only Thread.Interrupt lets a stopped shadow write
			t.queue = append(t.queue, next)
			return
		}
	}
	j.work.Complete(&res, m.host != nil || m.taking)
	m.Tell(t.tid, j.Seq, res)
}

// decline answers j with res, and makes sure that a repeated request does not make it.
func (m *Machine) decline(t *thread, j *job, res homeproxy.Result) {
	t.unmade.first, t.unmade.seq, t.unmade.result = j.first, j.Seq, res
	m.keep(t, j.Seq, notMade)
	m.events.Note("decline", t.tid, j.Seq, 0)
	m.Tell(t.tid, j.Seq, res)
}

// Tell sends a result. A host that is not connected repeats its request later.
func (m *Machine) Tell(tid id.HomePID, seq id.Seq, res homeproxy.Result) {
	if m.host != nil {
		m.events.Note("result", tid, seq, res.Ret)
		m.host.Result(tid, seq, res)
	}
}
