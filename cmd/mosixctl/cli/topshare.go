package cli

import (
	"fmt"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

// shareSpan is the number of refreshes over which top averages the share of a processor.
const shareSpan = 3

// cpuHistory has the latest CPU times of each listed process, oldest first.
type cpuHistory map[id.Process][]cpuReading

type cpuReading struct {
	seconds float64
	at      time.Time
}

// with returns the history of the processes in o, including their readings in o.
func (h cpuHistory) with(o api.Overview) cpuHistory {
	next := cpuHistory{}
	for _, p := range o.Processes {
		earlier := h[processID(p)]
		earlier = earlier[max(len(earlier)-shareSpan, 0):]
		next[processID(p)] = append(earlier, cpuReading{p.CPUSeconds, time.UnixMilli(o.UnixMS)})
	}
	return next
}

// share returns the percentage of one processor that p has used, or "-" before its second reading.
func (h cpuHistory) share(p api.Process) string {
	readings := h[processID(p)]
	if len(readings) == 0 {
		return "-"
	}
	first, last := readings[0], readings[len(readings)-1]
	span := last.at.Sub(first.at)
	if span <= 0 {
		return "-"
	}
	used := max(last.seconds-first.seconds, 0) // a takeover sets the CPU time back
	return fmt.Sprintf("%.0f", 100*used/span.Seconds())
}
