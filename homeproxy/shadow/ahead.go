package shadow

import (
	"sync/atomic"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/mem"
	"mosix/internal/stub"
)

// Do makes calls in an idle thread of the shadow, and ignores their results. done is called after
// the last call. Do does not wait. It returns ErrBusy if no thread is idle, or if the shadow is
// stopped or closed.
func (s *Shadow) Do(calls []stub.Call, done func()) error {
	if len(calls) == 0 {
		done()
		return nil
	}
	if s.IsStopped() {
		return ErrBusy
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrBusy
	}
	var sl *slot
	for _, x := range s.slots {
		if x.job == nil && (sl == nil || x.tid == id.HomePID(s.Process.PID)) {
			sl = x
		}
	}
	if sl == nil {
		return ErrBusy
	}
	last := calls[len(calls)-1]
	sl.Saved = sl.Ret // the host may not have received the last result
	atomic.StoreUint32(&sl.IsSaved, 1)
	s.push(sl, &job{pre: calls[:len(calls)-1], plan: homeproxy.Plan{Nr: uint32(last.Nr), Args: last.Args}, then: func(int64) {
		sl.Ret = sl.Saved
		atomic.StoreUint32(&sl.IsSaved, 0)
		done()
	}})
	return nil
}

// OwnLimits returns how many setrlimit and prlimit calls the process has made, including failed
// ones.
func (s *Shadow) OwnLimits() uint32 { return s.limits.Load() }

// Beside runs f with s.mu held, so no call can begin to use more InPlace pages. busy has the
// InPlace pages in use. f must not write the guest's copies of these pages, which would overwrite
// the newer output of a call.
func (s *Shadow) Beside(f func(busy []mem.Range)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.busyLocked())
}

// busyLocked returns the pages that current or earlier calls use for InPlace areas.
func (s *Shadow) busyLocked() []mem.Range {
	var out []mem.Range
	for a := range s.inPlace {
		out = append(out, mem.Range{Start: a, End: a + mem.PageSize})
	}
	return mem.Normalize(out)
}
