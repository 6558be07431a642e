package home

import (
	"fmt"
	"os"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// observed holds the findings of observe about debuggers and changed resource limits, for one
// process that is away.
type observed struct {
	looked time.Time // when the limits were read
	limits procfs.Limits
	own    uint32 // number of calls by which the process has set its own limits
	seen   int    // TracerPID at the last check
	traced bool   // a debugger has been attached
	why    string // why the process must come home, or ""
	asked  time.Time
}

const (
	observeEvery = time.Second            // interval of observe, even if the shadow has not run
	tracedEvery  = 100 * time.Millisecond // while it has a tracer
	limitsEvery  = 900 * time.Millisecond
	askEvery     = time.Second
)

// every returns the time until the next call of observe.
func (o *observed) every() time.Duration {
	if o.seen != 0 {
		return tracedEvery
	}
	return observeEvery
}

// observe calls the process home if a debugger has attached to its shadow, or if another process
// has set a limit that the guest's kernel enforces. The process comes home when the debugger has
// detached.
func (a *away) observe(o *observed) {
	st, err := procfs.Default.Status(int(a.r.id.PID))
	if err != nil {
		return // the process has ended
	}
	a.recallIfWatched() // it may have been watched before it arrived
	tracer := st.TracerPID
	switch {
	case isOurs(tracer):
		o.seen, tracer = 0, 0
	// A new tracer may be a thread of this agent that has just ended: wait for the next check.
	case tracer != o.seen:
		o.seen, tracer = tracer, 0
	}
	if tracer != 0 && !o.traced {
		o.traced = true
		a.h.Log.Info("a debugger has attached to a process that is away: it sees only the shadow; the process comes home when the debugger detaches", "process", a.r.id, "debugger", tracer)
	}
	if o.traced {
		o.why = "a debugger had attached to it"
	}
	if time.Since(o.looked) > limitsEvery {
		a.observeLimits(o)
		_ = a.shadow().Copies.Err() // recalls a guest that makes no calls and waits for a store
	}
	if o.why == "" || tracer != 0 || time.Since(o.asked) < askEvery || !a.called.CompareAndSwap(false, true) {
		return
	}
	o.asked = time.Now()
	why := image.Refusal{What: "observed", Evidence: o.why}
	a.h.Spawn(func() {
		defer a.called.Store(false)
		a.callHome(why)
	})
}

// isOurs reports whether tid is a thread of this agent. TracerPid names a thread, not a process.
func isOurs(tid int) bool {
	_, err := os.Stat(fmt.Sprintf("/proc/self/task/%d", tid))
	return err == nil
}

// observeLimits sets o.why if another process has set a limit that the guest's kernel enforces.
func (a *away) observeLimits(o *observed) {
	// Read the counter before the limits, so that the loop below notices if the process sets a
	// limit between the two reads.
	sh := a.shadow()
	own := sh.OwnLimits()
	limits, err := procfs.Default.Limits(int(a.r.id.PID))
	if err != nil {
		return
	}
	if o.looked.IsZero() { // they may have changed while no agent ran
		a.mu.Lock()
		for i, l := range a.family.Members[0].Limits {
			o.limits[i].Soft, o.limits[i].Hard = l[0], l[1]
		}
		a.mu.Unlock()
	}
	for _, what := range []int{kern.LimitCPU, kern.LimitData, kern.LimitStack, kern.LimitCore, kern.LimitMemlock, kern.LimitAS} {
		if limits[what] != o.limits[what] && own == o.own && own == sh.OwnLimits() {
			o.why = fmt.Sprintf("another process has set its resource limit %d", what)
		}
	}
	o.looked, o.limits, o.own = time.Now(), limits, own
}
