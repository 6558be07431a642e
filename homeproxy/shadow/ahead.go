package shadow

import (
	"context"
	"maps"
	"slices"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/internal/id"
	"mosix/internal/mem"
	"mosix/internal/stub"
)

// Do makes calls in an idle thread of the shadow, and ignores their results. done is called after
// the last call. Do does not wait. It returns ErrBusy if no thread is idle, or if the shadow is
// stopped or closed.
func (s *Shadow) Do(calls []stub.Call, done func()) error {
	s.mu.Lock()
	defer s.unlock()
	return s.doLocked(calls, false, done)
}

// doLocked is Do. frees is for Machine.DoNow.
func (s *Shadow) doLocked(calls []stub.Call, frees bool, done func()) error {
	if len(calls) == 0 {
		done()
	} else if !s.machine.DoNow(func(tid id.HomePID) homeend.Work { return s.slots[tid].own(calls...) }, frees, done) {
		return ErrBusy
	}
	return nil
}

// AwaitFreeing waits for up to 5 s while the shadow frees memory.
func (s *Shadow) AwaitFreeing() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_ = s.await(ctx, func() bool { return !s.machine.Frees() }) // the caller looks at the memory again
}

// AwaitIdle waits until a thread is idle, and none frees memory.
func (s *Shadow) AwaitIdle(ctx context.Context) error {
	return s.await(ctx, func() bool {
		return !s.machine.Frees() && s.machine.HasFreeThread()
	})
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
	return mem.Normalize(pageRanges(slices.Collect(maps.Keys(s.inPlace))))
}
