package ferry

import (
	"sync"
	"time"

	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator"
	"mosix/migrator/thaw"
)

// ClockUncorrected is a fault point. When it is armed with an error, new guests read this node's
// realtime clock instead of home's. A test that still passes does not test the clock correction.
var ClockUncorrected = fault.Register("clock-uncorrected")

// correct puts this node's realtime clock into the plan if ClockUncorrected is armed.
func (t *target) correct(plan *thaw.Plan) {
	if ClockUncorrected.Hit() != nil {
		plan.Clocks.Real = t.env.Realtime() - (kern.Now(kern.ClockMonotonic) + plan.Clocks.Mono)
	}
}

// Offsets keeps what pings have shown about the clocks of other nodes. On a busy machine all pings of one
// move can be late in the same direction, and the guest's clocks would be wrong by half of that.
type Offsets struct {
	mu sync.Mutex
	to map[id.Node]migrator.Offset
}

// add returns what is known with the new measurement.
func (o *Offsets) add(node id.Node, measured migrator.Offset) migrator.Offset {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.to == nil {
		o.to = map[id.Node]migrator.Offset{}
	}
	o.to[node] = o.to[node].Then(measured)
	return o.to[node]
}

// shifted returns c for a process whose time namespace is ahead of that of home's agent.
func shifted(c thaw.Clocks, ahead procfs.ClockOffsets) thaw.Clocks {
	return thaw.Clocks{Mono: c.Mono + int64(ahead.Monotonic), Boot: c.Boot + int64(ahead.Boottime), Real: c.Real - int64(ahead.Monotonic)}
}

// readings returns the current CLOCK_MONOTONIC, CLOCK_BOOTTIME and CLOCK_REALTIME of a process on
// this node whose clocks have the offsets c.
func (e *Env) readings(c thaw.Clocks) [3]int64 {
	m := kern.Now(kern.ClockMonotonic) + c.Mono
	return [3]int64{m, kern.Now(kern.ClockBoottime) + c.Boot, m + c.Real}
}

// coarseLate returns how far this kernel's coarse clocks lag behind the precise ones, in ns. The
// coarse clocks advance only at timer ticks, and a tick may be late.
func coarseLate() int64 {
	now := kern.Now(kern.ClockMonotonic)
	return max(now-kern.Now(kern.ClockMonotonicCoarse), 0)
}

// longestWait returns how long awaitClocks may delay the family f, if CLOCK_MONOTONIC is now here. It covers
// the drift of weeks. A larger lead comes from a sleep of home, and no process can wait for that. If only
// CLOCK_REALTIME is far ahead, it was set back at home, which the process must see.
func longestWait(f *image.Family, now int64) time.Duration {
	const mostDrift = time.Minute
	lead := time.Duration(f.Members[0].Clocks[0] - now)
	if lead < 0 || lead > mostDrift {
		lead = 0
	}
	return lead + time.Second
}

// awaitClocks delays a process that is about to run here until its clocks have reached their values
// at the freeze. The clocks of two machines run at slightly different speeds, and the offsets of a
// time namespace cannot be changed later. The coarse clocks of two kernels also tick at different
// moments. late is wire.CommitBody.Late.
func (e *Env) awaitClocks(f *image.Family, c thaw.Clocks, late [3]int64) {
	longest := longestWait(f, e.readings(c)[0])
	for t0 := time.Now(); ; {
		now := e.readings(c)
		wait := behind(f, late, now, coarseLate())
		held := time.Since(t0)
		if left := longest - held; wait > left {
			e.Log.Warn("a clock of the process steps back: a node has slept, or home's clock was set back", "process", f.Process, "ahead", wait, "held", longest)
			time.Sleep(left)
			return
		}
		if wait <= 0 {
			if held > time.Millisecond {
				e.Log.Debug("delayed a process until the clocks of this node had caught up", "process", f.Process, "for", held)
			}
			return
		}
		time.Sleep(wait)
	}
}

// behind returns the time until all clocks of f have reached their values at the freeze. then is
// the lag of the coarse clocks at the freeze. now has the current clocks on this node, and late is
// the current lag of the coarse clocks.
func behind(f *image.Family, then, now [3]int64, late int64) time.Duration {
	const boot = 1 // index of CLOCK_BOOTTIME, which has no coarse variant
	var most int64
	for i := range f.Members {
		for j, was := range f.Members[i].Clocks {
			most = max(most, was-now[j])
			if j != boot {
				most = max(most, was-max(then[j], 0)-(now[j]-late))
			}
		}
	}
	return time.Duration(most)
}
