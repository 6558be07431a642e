package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"mosix/internal/id"
	"mosix/internal/transport"
	"mosix/node/api"
	"mosix/node/host"
)

const (
	// stillFor is how long shutdown waits without progress of any move before it treats all moves
	// as stuck.
	stillFor  = 20 * time.Second
	looksFlow = 2 * time.Second
	// extension is the extra time that the agent requests from systemd whenever moves make
	// progress. Without it, systemd kills the agent after TimeoutStopSec.
	extension = 60 * time.Second
)

// flow counts the bytes of all moves, in both directions.
type flow struct{ bytes atomic.Uint64 }

// moves wraps c so that its bytes are counted. Reads and writes below 4 KiB, such as heartbeats, do
// not count as progress.
func (f *flow) moves(c transport.Conn) transport.Conn { return &counted{c, f} }

type counted struct {
	transport.Conn
	flow *flow
}

func (c *counted) note(n int, err error) (int, error) {
	if n >= 4<<10 {
		c.flow.bytes.Add(uint64(n))
	}
	return n, err
}

// Read implements net.Conn.
func (c *counted) Read(b []byte) (int, error) { return c.note(c.Conn.Read(b)) }

// Write implements net.Conn.
func (c *counted) Write(b []byte) (int, error) { return c.note(c.Conn.Write(b)) }

// patient returns a context that ends when no move has made progress for d. It checks at the given
// interval. If progress is not nil, it is called after each check that finds new bytes.
func (f *flow) patient(parent context.Context, d, every time.Duration, progress func()) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	last, since := f.bytes.Load(), time.Now()
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(every):
			}
			switch now := f.bytes.Load(); {
			case now != last:
				last, since = now, time.Now()
				if progress != nil {
					progress()
				}
			case time.Since(since) >= d:
				cancel(fmt.Errorf("no move has made progress for %v", d))
			}
		}
	}()
	return ctx, func() { cancel(context.Canceled) }
}

// dismiss sends a guest home while it computes. If that fails, or ctx ends first, a protected guest
// yields: its home must not wait for the next agent.
func dismiss(ctx context.Context, t *host.Tenant) error {
	defer context.AfterFunc(ctx, func() {
		if t.Protected() {
			_ = t.Yield(ctx, api.CauseShutdown) // this ends the move below, which reports the result
		}
	})()
	err := t.RetrySendHome(ctx, api.CauseShutdown)
	if err == nil || !t.Protected() {
		return err
	}
	last, cancel := context.WithTimeout(ctx, yieldTime)
	defer cancel()
	return t.Yield(last, api.CauseShutdown)
}

// shutdown sends guests home and brings the processes of this home back, as far as the other nodes
// can be reached. While memory is being sent, it asks systemd for more time.
func (ev *evacuator) shutdown() {
	ev.toSystemd(daemon.SdNotifyStopping)
	ev.presence.beginShutdown()
	ctx, cancel := ev.flow.patient(ev.ctx, stillFor, looksFlow, func() {
		ev.toSystemd(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\nSTATUS=guests and own processes go home", extension.Microseconds()))
	})
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() {
		_, left := trips(ctx, allAtOnce, ev.allGuests, guestName, dismiss)
		for _, x := range left {
			ev.log.Warn("cannot send a guest home before the agent ends; its system calls wait for the next agent", "process", id.Process{Home: x.Home, PID: x.PID}, "err", x.Why)
		}
	})
	wg.Go(func() {
		_, left := trips(ctx, allAtOnce, ev.allAway, ownName, ev.recall(api.CauseShutdown))
		for _, x := range left {
			ev.log.Warn("cannot bring a process home before the agent ends; the next agent adopts it", "process", id.Process{Home: x.Home, PID: x.PID}, "err", x.Why)
		}
	})
	wg.Wait()
}
