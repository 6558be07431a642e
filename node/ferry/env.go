package ferry

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"os"
	"time"

	"mosix/balancer"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/samefile"
	"mosix/internal/stub"
)

// Env holds a node's settings for moves.
type Env struct {
	Node      id.Node
	Code      *stub.Code
	Log       *slog.Logger
	MoveLease time.Duration
	Lease     time.Duration
	Rounds    int            // maximum number of precopy rounds; 0: stop-and-copy
	Skew      time.Duration  // added to this agent's realtime clock, for tests
	DriftPPM  float64        // drift of the realtime clock in ppm, for tests
	Began     int64          // CLOCK_MONOTONIC at which the drift began, ns
	Files     *samefile.Book // checksums of this node's files; nil: all files are sent
	MaxFreeze time.Duration  // the budget of a freeze
	Links     Links          // nil: every link is fast
	Incoming  *Incoming
	Visits    *Visits
	Offsets   *Offsets
	Turn      chan struct{}            // has room for one value, which a large move holds; may be nil
	Events    func() (*os.File, error) // for tests; may be nil
	// NameDen is called with the user IDs of each new den; it may be nil.
	NameDen func(home id.Node, keeper, guests uint32)
	// Dial opens a stream to another node.
	Dial func(ctx context.Context, to id.Node, proto string) (*Stream, error)
}

// Links is what a node knows about the network.
type Links interface {
	// To returns the link to another node. A field is 0 if it is not known.
	To(id.Node) balancer.Link
	// Carried reports that a move has kept that link busy.
	Carried(to id.Node, bytes uint64, took time.Duration)
}

// usualBandwidth is assumed for a link until it is measured, in bytes per second.
const usualBandwidth = 100 << 20

// LinkTo returns the link to another node. Its bandwidth is never 0.
func (e *Env) LinkTo(node id.Node) (l balancer.Link) {
	if e.Links != nil {
		l = e.Links.To(node)
	}
	l.Bandwidth = cmp.Or(l.Bandwidth, usualBandwidth)
	return l
}

// Realtime reads the agent's realtime clock, in nanoseconds.
func (e *Env) Realtime() int64 {
	t := kern.Now(kern.ClockRealtime) + int64(e.Skew)
	if e.DriftPPM != 0 {
		t += int64(float64(kern.Now(kern.ClockMonotonic)-e.Began) * e.DriftPPM / 1e6)
	}
	return t
}

// realOffset returns the realtime clock minus the monotonic one, in nanoseconds. The thread may be
// preempted between the reads, so realOffset measures several times and uses the fastest
// measurement.
func (e *Env) realOffset() (offset int64) {
	const looks = 5
	best := int64(math.MaxInt64)
	for range looks {
		before := kern.Now(kern.ClockMonotonic)
		real := e.Realtime()
		took := kern.Now(kern.ClockMonotonic) - before
		if took < best {
			best, offset = took, real-(before+took/2)
		}
	}
	return offset
}
