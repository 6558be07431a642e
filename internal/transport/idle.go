package transport

import (
	"context"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
)

const (
	idleMost  = 5 * time.Minute // how long a connection without a stream is kept
	idleEvery = time.Minute
)

// idle records when each connection was last used. Idle connections are closed. Otherwise each node
// would soon be connected to all others.
type idle struct {
	mu   sync.Mutex
	used map[string]time.Time // time of last use, by connection ID
}

// use records that a stream was opened in c.
func (i *idle) use(c network.Conn) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.used == nil {
		i.used = make(map[string]time.Time)
	}
	i.used[c.ID()] = time.Now()
}

// expired returns the connections that were idle for longer than idleMost. It removes the records
// of closed connections.
func (i *idle) expired(all []network.Conn, now time.Time) (out []network.Conn) {
	i.mu.Lock()
	defer i.mu.Unlock()
	used := make(map[string]time.Time, len(all))
	for _, c := range all {
		last, known := i.used[c.ID()]
		switch {
		case len(c.GetStreams()) > 0:
			last = now
		case !known:
			last = c.Stat().Opened
		}
		if now.Sub(last) > idleMost {
			out = append(out, c)
			continue
		}
		used[c.ID()] = last
	}
	i.used = used
	return out
}

// closeIdle closes idle connections. If the peer opens a stream at the same moment, it dials again.
func (r *swarmRoad) closeIdle(now time.Time) {
	for _, c := range r.idle.expired(r.swarm.Conns(), now) {
		_ = c.Close()
	}
}

func (r *swarmRoad) watchIdle(ctx context.Context) {
	t := time.NewTicker(idleEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-t.C:
			r.closeIdle(now)
		}
	}
}
