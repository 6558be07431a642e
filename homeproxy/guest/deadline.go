package guest

import (
	"mosix/homeproxy"
	"mosix/internal/kern"
)

// clocksAgree is the largest difference, in ns, at which two real-time clocks count as equal. A
// node cannot measure another node's clock more precisely.
const clocksAgree = 1_000_000

// futex serves a futex call with a CLOCK_REALTIME deadline. The guest's kernel uses the host's
// clock for it. If that clock differs from home's, the process goes home. The caller holds mu.
func (g *Guest) futex(c *call, row *homeproxy.Row) {
	if off := g.realtime() - kern.Now(kern.ClockRealtime); max(off, -off) < clocksAgree {
		g.proceed(c.id)
		return
	}
	g.comeHome(c, row.Name)
}
