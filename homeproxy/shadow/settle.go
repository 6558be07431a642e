package shadow

import (
	"context"
	"errors"
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// Settle prepares a takeover. It ends the guest's calls, makes the held calls that are due, and returns
// all that the copy lacks. The Output must go on taking signals.
func (s *Shadow) Settle(ctx context.Context) (*ledger.Takeover, error) {
	s.mu.Lock()
	g := s.guard
	if s.closed || !s.protectsLocked() {
		s.mu.Unlock()
		return nil, errors.New("the process has no copy")
	}
	g.taking = true
	flying := map[id.HomePID]id.Seq{}
	for tid, sl := range s.slots {
		sl.queue = slices.DeleteFunc(sl.queue, func(j *job) bool { return j.call().seq != 0 })
		if s.adoptCallLocked(sl); sl.job != nil && sl.job.call().seq != 0 {
			sl.job.rest, flying[tid] = nil, sl.job.call().seq
		}
	}
	s.unlock()
	for tid, seq := range flying {
		if err := s.Cancel(tid, seq); err != nil {
			return nil, err
		}
	}
	if err := s.AwaitOutbox(ctx); err != nil {
		return nil, err
	}
	err := s.await(ctx, func() bool {
		_, due := g.Due()
		for tid, sl := range s.slots {
			if began, open := g.Awaits(tid); open && sl.jobFor(began.Seq) != nil {
				return false
			}
		}
		return !due
	})
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.unlock()
	s.out = nil // later signals stay in the ring
	for tid, sl := range s.slots {
		if began, open := g.Awaits(tid); open { // the call has never begun
			s.endLocked(sl, began.Seq, homeproxy.Result{Ret: -abi.ERestartNoInt})
		}
	}
	t := &ledger.Takeover{Undo: g.Undo(&g.files), Kept: g.Kept(), Diverged: map[id.HomePID]bool{}}
	t.Signals, t.Returned = g.Ledger.Signals()
	_, _, c := g.store.Current()
	for tid, sl := range s.slots {
		known := c.Serial[tid]
		if kept := t.Kept[tid]; len(kept) > 0 {
			known = kept[len(kept)-1].Seq
		}
		t.Diverged[tid] = id.Seq(sl.Seq) > known
	}
	return t, nil
}

// adoptCallLocked makes a job of the call that an earlier agent has begun in sl, as a host would by
// repeating its request.
func (s *Shadow) adoptCallLocked(sl *slot) {
	seq := id.Seq(sl.Seq)
	if seq == 0 || sl.jobFor(seq) != nil || sl.job != nil && !sl.job.earlier {
		return
	}
	began, open := s.guard.Awaits(sl.tid)
	if open && began.Seq == seq && began.Kind == ledger.Acts {
		if req, err := homeproxy.ParseRequest(began.Data); err == nil {
			s.repeat(sl, jobOf(seq, seq, req), req)
			return
		}
	}
	end := func(int64) { s.endLocked(sl, seq, homeproxy.Result{Ret: s.resultOf(sl)}) }
	if sl.hasResult() {
		end(0)
	} else {
		sl.job = &job{first: seq, seq: seq, then: end}
	}
}
