package shadow

import (
	"slices"
	"sync/atomic"

	"mosix/homeproxy"
	"mosix/homeproxy/late"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// This file has the jobs of a slot, and the serial numbers of their requests. A call that has no
// answer is in slot.job or slot.queue, or follows a job there. It waits nowhere else, so Cancel
// and a repeated request find it.

// push adds j to the jobs of sl, and begins it if it need not wait.
func (s *Shadow) push(sl *slot, j *job) {
	if j.decided {
		sl.queue = slices.Insert(sl.queue, 0, j)
	} else {
		sl.queue = append(sl.queue, j)
	}
	s.advance(sl)
}

// advance begins the oldest queued job if sl is idle. A call with InPlace areas waits while memory
// is freed, which would make its pages inaccessible.
func (s *Shadow) advance(sl *slot) {
	for sl.job == nil && len(sl.queue) > 0 {
		j := sl.queue[0]
		if s.releasing && len(j.call().plan.InPlace) > 0 {
			return
		}
		sl.queue = slices.Delete(sl.queue, 0, 1)
		decide := j.decide
		if decide == nil {
			s.start(sl, j)
			continue
		}
		if j.decide, j.decided = nil, true; !decide() {
			j.decide, sl.queue = decide, slices.Insert(sl.queue, 0, j)
			return
		}
	}
}

// call returns the guest's call that follows j, or j if there is none.
func (j *job) call() *job {
	if j.next != nil {
		return j.next
	}
	return j
}

// jobFor returns the job in sl that makes call seq or a later write of that request, or the agent's
// own job that this call follows. It returns nil if there is none.
func (sl *slot) jobFor(seq id.Seq) *job {
	makes := func(j *job) bool { return j != nil && seq != 0 && (j.call().seq == seq || j.call().first == seq) }
	if makes(sl.job) {
		return sl.job
	}
	if i := slices.IndexFunc(sl.queue, makes); i >= 0 {
		return sl.queue[i]
	}
	return nil
}

// unmade is a call that was answered but not made, so the region does not record it. The record
// may end with this agent: a host repeats a request on a new connection only if it has no answer.
type unmade struct {
	first, seq id.Seq // as in job
	result     homeproxy.Result
}

// decline answers the call j with res, and makes sure that a repeated request does not make it.
func (s *Shadow) decline(sl *slot, j *job, res homeproxy.Result) {
	sl.unmade = unmade{j.first, j.seq, res}
	s.resultLocked(sl, j.seq, res)
}

func (s *Shadow) resultLocked(sl *slot, seq id.Seq, res homeproxy.Result) {
	if s.out != nil {
		s.out.Result(sl.tid, seq, res)
	}
}

// needsJob reports whether the call j is new, or is the last one that the slot has made. Otherwise
// the call has been answered now, or its answer is due.
func (s *Shadow) needsJob(sl *slot, j *job) bool {
	switch {
	case s.closed: // the host repeats the request when it has connected again
	case sl.jobFor(j.first) != nil, sl.jobFor(j.seq) != nil:
	case sl.unmade.first == j.first && j.first != 0:
		s.resultLocked(sl, sl.unmade.seq, sl.unmade.result)
	case sl.Epoch == uint64(s.Epoch) && sl.Seq > uint64(j.seq):
		// This call may have been made, but its result is gone. So it is neither made nor repeated
		// at home. The move home ends the use of the wrong numbers.
		s.log.Error("home and host disagree on the serial number of a system call: the call fails with EIO, and the process comes home",
			"process", s.Process, "thread", sl.tid, "call", homeproxy.Lookup(j.nr).Name, "host_seq", j.seq, "home_seq", sl.Seq)
		res := homeproxy.Result{Ret: -int64(kern.EIO), Homeward: true}
		late.In(s.Region).After(late.Call{TID: int(sl.tid), Seq: uint64(j.seq), Nr: uint64(j.nr), Args: j.args, Owed: j.owed}, &res.Ret)
		s.resultLocked(sl, j.seq, res)
	default:
		return true
	}
	return false
}

// doLocked makes the agent's own calls in an idle thread, and then calls done. A busy thread may
// block for ever.
func (s *Shadow) doLocked(calls []stub.Call, done func()) error {
	if len(calls) == 0 {
		done()
		return nil
	}
	var sl *slot
	for _, x := range s.slots {
		if x.job == nil && len(x.queue) == 0 && (sl == nil || x.tid == id.HomePID(s.Process.PID)) {
			sl = x
		}
	}
	if sl == nil || s.closed || s.IsStopped() {
		return ErrBusy
	}
	last := calls[len(calls)-1]
	s.push(sl, &job{own: true, pre: calls[:len(calls)-1], plan: homeproxy.Plan{Nr: uint32(last.Nr), Args: last.Args}, then: func(int64) {
		sl.restoreResult()
		done()
	}})
	return nil
}

// saveResult saves the result of the guest's last call if j is the agent's own call. The host may
// not have received that result.
func (sl *slot) saveResult(j *job) {
	if j.own && atomic.LoadUint32(&sl.IsSaved) == 0 {
		sl.Saved = sl.Ret
		atomic.StoreUint32(&sl.IsSaved, 1)
	}
}

// restoreResult undoes saveResult.
func (sl *slot) restoreResult() {
	sl.Ret = sl.Saved
	atomic.StoreUint32(&sl.IsSaved, 0)
}
