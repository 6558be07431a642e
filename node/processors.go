package node

import (
	"runtime"

	"mosix/internal/kern"
)

// processors describes what the agent itself may use. taskset or a cpuset can change that while it runs.
type processors struct {
	count int
	quota float64 // of its control groups at its start; 0: none
}

// follow tells the Go runtime about a new count. With too high a count, threads spin while they wait for a thread
// that needs their processor. One with a real-time priority then stops all programs there for a second.
func (p *processors) follow() {
	count := kern.Processors()
	if count != p.count {
		p.count = count
		runtime.SetDefaultGOMAXPROCS()
	}
}

// usable returns how many processors the agent can keep busy.
func (p *processors) usable() float64 {
	if p.quota > 0 {
		return min(p.quota, float64(p.count))
	}
	return float64(p.count)
}
