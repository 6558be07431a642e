package guest

import (
	"sync/atomic"
	"time"

	"mosix/internal/kern"
	"mosix/internal/stub"
)

// monotonic returns the guest's CLOCK_MONOTONIC, which is home's.
func (g *Guest) monotonic() int64 { return kern.Now(kern.ClockMonotonic) + g.Clocks.Mono }

// line returns the function that maps the guest's CLOCK_MONOTONIC to its CLOCK_REALTIME, and the
// number of changes to it. The guest can overwrite both, but would mislead only itself.
func (g *Guest) line() (stub.ClockLine, uint32) {
	h := g.Region.Header()
	n := atomic.LoadUint32(&h.ClockCount)
	return h.Clock[n%2], n
}

// realtime returns the guest's CLOCK_REALTIME, as its vDSO computes it.
func (g *Guest) realtime() int64 {
	m := g.monotonic()
	l, _ := g.line()
	return m + l.At(m)
}

// Readings returns the latest times that the guest can have read from its clocks: monotonic, boot
// and realtime.
func (g *Guest) Readings() [3]int64 {
	return [3]int64{g.monotonic(), kern.Now(kern.ClockBoottime) + g.Clocks.Boot, g.realtime()}
}

// clockBlur is how far apart two equal clocks may seem, because they cannot be read at the same
// moment. Half the round trip is added to it.
const clockBlur = 20 * time.Microsecond

// Follow adjusts the guest's CLOCK_REALTIME to real. That is a reading of home's CLOCK_REALTIME,
// taken during the last round trip. Only one goroutine may call Follow.
func (g *Guest) Follow(real int64, trip time.Duration) {
	if trip < 0 || trip > time.Second {
		return
	}
	h := g.Region.Header()
	home := real + int64(trip/2) - g.monotonic() // home's real time minus the guest's monotonic time
	var diff int64
	var next stub.ClockLine
	for try := 0; ; try++ {
		m := g.monotonic()
		l, n := g.line()
		diff = home - l.At(m+int64(stub.ClockSettles))
		if time.Duration(max(diff, -diff)) <= trip/2+clockBlur {
			return
		}
		if next = l.Next(m, home); next == l || try == 5 {
			return // the next call of Follow corrects the rest
		}
		h.Clock[(n+1)%2] = next
		// Check that next.Base is still far enough ahead: this thread may have been preempted.
		if jumps := next.Base <= m; jumps || g.monotonic() < next.Base-stub.ClockNear {
			atomic.StoreUint32(&h.ClockCount, n+1)
			break
		}
		time.Sleep(time.Millisecond)
	}
	g.log.Debug("adjusting a guest's clock to home's", "process", g.Process, "off", time.Duration(diff), "trip", trip, "rate_ppm", next.Rate*1e6>>stub.ClockBits)
}
