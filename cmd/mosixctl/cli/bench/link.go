package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

// The first messages on a new connection are slower. So linkWarming pings are sent first and
// ignored, and then linkPings pings are measured.
const (
	linkPings   = 50
	linkWarming = 10
)

// benchLink measures the TLS connection between the agent of this node and that of another one.
type benchLink struct {
	*app
	to  id.Node
	off bool // a measurement failed and a warning was printed; do not try again
}

// measure returns the round-trip times of 64-byte messages. If bytes is not 0, it returns instead
// the time to send a stream of that size. It returns nil if the agents do not answer.
func (l *benchLink) measure(ctx context.Context, bytes uint64) []time.Duration {
	if l.off {
		return nil
	}
	q := api.LinkRequest{To: l.to, Pings: linkWarming + linkPings, Bytes: min(bytes, api.MaxLinkBytes)}
	x, err := l.Client().Link(ctx, q)
	if err != nil || len(x.RoundTripsUS) != q.Pings {
		l.off = true
		fmt.Fprintln(l.Err, "mosixctl: no figures for TLS:", cmp.Or(err, errors.New("the agent reported too few round trips")))
		return nil
	}
	if bytes > 0 {
		return []time.Duration{time.Duration(x.StreamMS * 1e6 * float64(bytes) / float64(q.Bytes))}
	}
	var out []time.Duration
	for _, us := range x.RoundTripsUS[linkWarming:] {
		out = append(out, time.Duration(us*1e3))
	}
	return out
}
