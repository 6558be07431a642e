package node

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/coreos/go-systemd/v22/daemon"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/tick"
	"mosix/migrator/freeze"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/records"
	"mosix/node/sampler"
)

// base is what every part of the agent may use. It leads to no other part.
type base struct {
	name     id.Node
	conf     config.Config                 // as at the start; see current
	reloaded atomic.Pointer[config.Config] // nil before the first reload
	log      *slog.Logger
	events   records.Events
	ctx      context.Context // ends when the agent does
	tick     *tick.Ticker    // schedules the periodic work
	spawned  sync.WaitGroup

	crew    sync.Mutex
	stopped bool // spawn starts no more goroutines
}

// current returns the configuration in force, which a reload replaces. The caller must not change
// it. base.conf stays as it was at the start: use it only for keys that need a restart.
func (b *base) current() *config.Config {
	if c := b.reloaded.Load(); c != nil {
		return c
	}
	return &b.conf
}

// spawn runs f in a goroutine, unless the node has stopped. Run waits for the goroutine, so f must
// return soon after b.ctx is cancelled.
func (b *base) spawn(f func()) {
	b.crew.Lock()
	defer b.crew.Unlock()
	if !b.stopped {
		b.spawned.Go(f)
	}
}

// awaitSpawned waits for the goroutines of spawn, and lets no further one start.
func (b *base) awaitSpawned() {
	b.crew.Lock()
	b.stopped = true
	b.crew.Unlock()
	b.spawned.Wait()
}

func (b *base) event(e api.Event) { b.events.Add(e) }

// toSystemd reports the state of the agent to systemd; without systemd it does nothing.
func (b *base) toSystemd(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		b.log.Debug("cannot notify systemd", "state", state, "err", err)
	}
}

// locate returns the full id of a process of this home.
func (b *base) locate(pid id.HomePID) (id.Process, error) {
	start, err := freeze.StartTime(int(pid))
	if err != nil {
		return id.Process{}, fmt.Errorf("process %d: %w", pid, control.ErrNoProcess)
	}
	return id.Process{Home: b.name, PID: pid, Start: start}, nil
}

// processOf returns the full ID of a sampled process, with this node as its home.
func (b *base) processOf(x sampler.Process) id.Process {
	return id.Process{Home: b.name, PID: id.HomePID(x.PID), Start: x.Start}
}
