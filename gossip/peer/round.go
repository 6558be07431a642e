package peer

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// dialGap is the time between the starts of two dials for one list of addresses.
const dialGap = 5 * time.Millisecond

// round exchanges member lists with many addresses, once with each. The dials overlap, because
// each machine that is off takes seconds to time out.
type round struct {
	p     *Peer
	list  *memberlist.Memberlist
	tasks sync.WaitGroup

	mu    sync.Mutex
	tried map[netip.AddrPort]error // nil also while the dial lasts
}

// newRound returns a round that skips this node, and the addresses in skip.
func (p *Peer) newRound(skip map[netip.AddrPort]bool) *round {
	r := &round{p: p, list: p.list.Load(), tried: map[netip.AddrPort]error{p.Addr(): nil}}
	for a := range skip {
		r.tried[a] = nil
	}
	return r
}

// dial starts an exchange with each new address, and does not wait for the answers.
func (r *round) dial(ctx context.Context, addrs []netip.AddrPort) {
	for _, a := range addrs {
		if ctx.Err() == nil && r.claim(a) {
			r.tasks.Go(func() { r.exchange(a) })
			time.Sleep(dialGap)
		}
	}
}

// claim reports whether a is new in this round.
func (r *round) claim(a netip.AddrPort) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.tried[a]; ok {
		return false
	}
	r.tried[a] = nil
	return true
}

func (r *round) exchange(a netip.AddrPort) {
	_, err := r.list.Join([]string{a.String()})
	if err == nil {
		return
	}
	r.p.log.Debug("cannot join the node at this address; trying again later", "addr", a.String(), "err", err)
	if isKeyError(err.Error()) {
		r.p.problems.otherKey(a.Addr().String())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tried[a] = err
}

// results returns a channel that gets the error of each address when all tasks have ended.
func (r *round) results() <-chan map[netip.AddrPort]error {
	done := make(chan map[netip.AddrPort]error, 1)
	r.p.stopped.Go(func() {
		r.tasks.Wait()
		r.mu.Lock()
		defer r.mu.Unlock()
		done <- maps.Clone(r.tried)
	})
	return done
}
