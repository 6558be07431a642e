package queue

import (
	"slices"
	"time"

	"mosix/node/api"
)

// A job that has no processor at home must leave. While it waits for its turn it fills its memory, and its move then
// delays the next one. So such jobs start only as fast as they leave.
const (
	firstGap          = 250 * time.Millisecond
	leastGap, mostGap = 20 * time.Millisecond, time.Second / 2
	// noticeTime is how long the agent needs to see that home is full. Only then does it watch for new processes.
	noticeTime = 2 * time.Second
	// paceMoves is the number of recent moves that set the pace.
	paceMoves = 5
	// gapFactor leaves time to catch up. At the full rate of moves, one late job makes all further ones late.
	gapFactor = 2
)

// gapAfter returns the time between the starts of two jobs that must leave. moves are those of home, the oldest first.
func gapAfter(moves []api.Move) time.Duration {
	var took []time.Duration
	for i := len(moves) - 1; i >= 0 && len(took) < paceMoves; i-- {
		if m := moves[i]; m.From == m.Home && m.Result == api.ResultMoved {
			took = append(took, time.Duration(m.TotalMS*float64(time.Millisecond)))
		}
	}
	if len(took) == 0 {
		return firstGap
	}
	slices.Sort(took)
	return min(max(gapFactor*took[len(took)/2], leastGap), mostGap)
}

// Pace lets the number of jobs rise step by step.
type Pace struct {
	allowed, most int
	raised        time.Time
}

// Limit returns how many jobs may run now, of the number most. The first free ones need not wait, and each further
// one waits for gap.
func (p *Pace) Limit(free, most int, gap time.Duration, now time.Time) int {
	if p.raised.IsZero() {
		p.raised = now.Add(noticeTime)
	}
	p.allowed, p.most = min(max(p.allowed, free), most), most
	if p.allowed < most && now.Sub(p.raised) >= gap {
		p.allowed++
		p.raised = now
	}
	return p.allowed
}

// Rises returns a channel that fires when Limit may allow more.
func (p *Pace) Rises(gap time.Duration) <-chan time.Time {
	if p.allowed == p.most {
		return time.After(mostGap)
	}
	return time.After(time.Until(p.raised.Add(gap)))
}
