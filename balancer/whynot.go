package balancer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"mosix/internal/id"
)

// WhyNot returns the reason why policy p does not move process q now. It runs p as if q were the
// only movable process. If p then moves q, WhyNot returns that move.
func WhyNot(p Policy, v View, q id.Process, now time.Duration, rng *rand.Rand) (m Move, would bool, why string) {
	at := slices.IndexFunc(v.Processes, func(c Candidate) bool { return c.Process == q })
	if at < 0 {
		return m, false, fmt.Sprintf("%s has not used or waited for a processor for long enough", q)
	}
	if c := v.Processes[at]; c.Unmovable != "" {
		return m, false, fmt.Sprintf("%s stays: %s", q, c.Unmovable)
	}
	const other = "only one process is considered"
	v.Processes = slices.Clone(v.Processes)
	for i := range v.Processes {
		if i != at && v.Processes[i].Unmovable == "" {
			v.Processes[i].Unmovable = other
		}
	}
	d := p.Decide(v, now, rng)
	for _, m := range d.Moves {
		if m.Process == q {
			return m, true, m.Reason
		}
	}
	if strings.Contains(d.Why, other) { // the reason is about another process
		return m, false, fmt.Sprintf("%s stays: it used or waited for a processor for only %.0f %% of the last period, and %.1f s in total", q, 100*v.Processes[at].ReadyLast, v.Processes[at].Ready.Seconds())
	}
	return m, false, d.Why
}
