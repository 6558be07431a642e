package budget

import (
	"fmt"
	"math"
	"time"
)

// This file names what limits a home, and estimates what a process would gain without protection.

// Limit is what keeps a home from using more processors of other nodes. The values appear in JSON and in metrics.
type Limit string

// The limits.
const (
	NoLimit  Limit = ""
	ByCopies Limit = "copies" // on the link
	ByCalls  Limit = "calls"  // on the link
	ByMoves  Limit = "moves"  // on the link
	ByAgent  Limit = "agent"  // its CPU time
	ByMemory Limit = "memory"
)

// Limits lists all but NoLimit.
func Limits() []Limit { return []Limit{ByCopies, ByCalls, ByMoves, ByAgent, ByMemory} }

const (
	// fullLink is below Share, because the link rests between two turns.
	fullLink = 0.75 * Share
	// busyAgent is the part of a full home's processors above which its agent limits it.
	busyAgent = 0.25
	// leastGain is the part of a process's time that is worth the risk of running without protection.
	leastGain = 0.1
	// largeCopy is the size in bytes from which a copy matters to a home that lacks memory.
	largeCopy = 32 << 20
)

// FillLink reports whether the moves under way are so large that further ones must wait for the link.
func (m *Moves) FillLink() bool {
	var sum time.Duration
	for _, x := range m.running {
		sum += x.size
	}
	return len(m.running) >= leastMoves && sum >= smallMoves
}

// Home has the facts that decide what limits a home.
type Home struct {
	Use          Use
	Flow         Flow    // of all its guests
	Bandwidth    float64 // of its link, in bytes per second; 0: not measured
	CPUs         float64
	Full         bool // none of its processors is idle
	MovesFill    bool // see Moves.FillLink
	CopiesOnDisk bool
}

// LinkParts returns the parts of the link that copies fill, and that calls fill in their fuller direction.
func (h Home) LinkParts() (copies, calls float64) {
	return h.part(h.Flow.Copies.In + h.Flow.Copies.Relaxed), h.part(max(h.Flow.Calls.In, h.Flow.Calls.Out))
}

func (h Home) part(bytes float64) float64 {
	return min(LinkTime(uint64(bytes), h.Bandwidth).Seconds(), 1)
}

// Limit returns what limits the home now, and a clause with the figures. The link comes first, because guests wait for it.
func (h Home) Limit() (limit Limit, why string) {
	copies, calls := h.LinkParts()
	linkIsFull := max(copies+h.part(h.Flow.Calls.In), calls) > fullLink
	switch {
	case linkIsFull && copies >= calls:
		return ByCopies, fmt.Sprintf("copies fill %.0f %% of its link", 100*copies)
	case linkIsFull:
		return ByCalls, fmt.Sprintf("system calls fill %.0f %% of its link", 100*calls)
	case h.MovesFill:
		return ByMoves, "moves fill its link"
	case h.Full && h.Use.Busy > 0 && h.Use.Agent > busyAgent*max(h.CPUs, 1):
		return ByAgent, fmt.Sprintf("its agent keeps %.1f CPUs busy", h.Use.Agent)
	case h.CopiesOnDisk:
		return ByMemory, "it keeps copies on its disk for lack of memory"
	}
	return NoLimit, ""
}

// WithoutCopies returns what a kind of guests that costs c would cost unprotected, and the home's Use then. A kind
// with few copies would find the link as full as it is.
func (h Home) WithoutCopies(c Cost) (Cost, Use) {
	if c.Copies <= leastGain*c.CPU {
		return c, h.Use
	}
	_, h.Use.Needed = h.LinkParts()
	return Cost{CPU: c.CPU - c.Copies, Link: c.Link * (1 - c.Copies/c.CPU)}, h.Use
}

// Process has the facts about one busy process of a home.
type Process struct {
	Away     bool
	Optional bool    // it is protected, and its user can change that
	Bytes    uint64  // its memory
	Flow     Flow    // see Gauge.Of
	Waits    float64 // seconds that it has waited for home, for each second of CPU time on its last host
	CopyPart float64 // see Flow.CopyPart
	HostCPUs float64 // its share of the processors of its host if no guest waited; 0: not known
	// Speedup is set for a process that only its protection keeps at home: how many times as fast it would run elsewhere.
	Speedup float64
}

// WaitsForCopies reports whether copies have slowed the process notably on its last host.
func (p Process) WaitsForCopies() bool { return p.speedupAway() > 1+leastGain }

// speedupAway removes the waits for copies. On a crowded host, the process would wait for a processor instead.
func (p Process) speedupAway() float64 {
	speedup := (1 + p.Waits) / (1 + p.Waits*(1-p.CopyPart))
	if p.HostCPUs <= 0 || p.Flow.Work <= 0 {
		return speedup
	}
	usable := min(p.HostCPUs, math.Ceil(p.Flow.Work))
	return min(speedup, usable/p.Flow.Work)
}

// Advice returns one sentence that says what holds p back, or "". helps says that it recommends run --protect off.
func (h Home) Advice(p Process) (text string, helps bool) {
	limit, why := h.Limit()
	gain := h.gain(p, limit)
	switch {
	case gain == "" && (limit == NoLimit || p.Away && p.Waits <= leastGain):
		return "", false
	case limit != NoLimit:
		text = "home is at its limit: " + why
	case p.Away:
		text = "it waits for its copies"
	default:
		text = "the cost of its copies keeps it at home"
	}
	if gain == "" {
		return text, false
	}
	return text + "; under mosixctl run --protect off " + gain + ", but the process would be lost if its host failed", true
}

// gain says what p would gain without protection, or returns "". A speed assumes that the process never sleeps.
func (h Home) gain(p Process, limit Limit) string {
	switch {
	case !p.Optional:
		return ""
	case !p.Away && p.Speedup > 1+leastGain:
		return fmt.Sprintf("it could leave and run roughly %.1f times as fast", p.Speedup)
	case !p.Away:
		return ""
	case p.WaitsForCopies():
		return fmt.Sprintf("it could run roughly %.1f times as fast", p.speedupAway())
	case limit == ByMemory && p.Bytes >= largeCopy:
		return fmt.Sprintf("home would store up to %d MiB less", p.Bytes>>20)
	}
	saved := h.Use.Scale * p.Flow.Copies.Price()
	if limit == ByAgent && saved > max(0.01, h.Use.Agent/float64(2*h.Use.Busy)) { // half of what an average guest costs
		return fmt.Sprintf("the agent would need about %.2f CPUs less", saved)
	}
	return ""
}
