package home

import (
	"fmt"
	"os"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// observed has the findings of observe about debuggers and new resource limits, for one process that is
// away.
type observed struct {
	looked time.Time // when the limits were read
	limits procfs.Limits
	own    uint32 // how often the process itself has set limits
	seen   int    // TracerPID at the last look
	traced bool   // a debugger has been attached
	why    string // why it must come home; "": it need not
	asked  time.Time
}

const (
	observeEvery = time.Second // also for processes that have not run
	limitsEvery  = 900 * time.Millisecond
	askEvery     = time.Second
)

// observe calls the process home if a debugger has attached to its shadow, or if another process
// has set a limit that the guest's kernel enforces. The process comes home when the debugger has
// detached.
func (a *away) observe(o *observed) {
	st, err := procfs.Default.Status(int(a.r.id.PID))
	if err != nil {
		return // it has ended
	}
	tracer := st.TracerPID
	switch {
	case isOurs(tracer):
		o.seen, tracer = 0, 0
	// it may be a thread of this agent that has just ended: wait for the next look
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
	// read before the limits: a call of the process itself in between is then noticed below
	sh := a.shadow()
	own := sh.OwnLimits()
	limits, err := procfs.Default.Limits(int(a.r.id.PID))
	if err != nil {
		return
	}
	for _, what := range []int{kern.LimitCPU, kern.LimitData, kern.LimitStack, kern.LimitCore, kern.LimitMemlock, kern.LimitAS} {
		if !o.looked.IsZero() && limits[what] != o.limits[what] && own == o.own && own == sh.OwnLimits() {
			o.why = fmt.Sprintf("another process has set its resource limit %d", what)
		}
	}
	o.looked, o.limits, o.own = time.Now(), limits, own
}
