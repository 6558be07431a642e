package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"mosix/internal/power"
	"mosix/node/api"
	"mosix/node/home"
)

// This file follows the machine's power: its battery, sleep and shutdown.

// supply is what the agent knows of the machine's power.
type supply struct {
	battery bool       // the machine runs on battery
	halt    power.Halt // what the machine is about to do
}

const (
	powerLooks = time.Second
	// batteryEvery is the number of looks between two readings of the power supplies. ACPI answers slowly.
	batteryEvery = 3
	// lastKills is how long a halt waits after its deadline, until protected guests have been killed.
	lastKills = 300 * time.Millisecond
)

// watchPower holds logind's inhibitor locks, and sends guests home while the machine runs on battery.
func (ev *evacuator) watchPower() {
	changed := make(chan struct{}, 1)
	login := &power.Logind{Log: ev.log, Why: "Guests leave, and processes of this machine come home", Prepare: ev.prepareHalt, Resume: ev.presence.resume, Changed: changed}
	ev.spawn(func() { login.Watch(ev.ctx) })
	for looks := 1; ; looks++ {
		select {
		case <-ev.ctx.Done():
			return
		case <-ev.tick.After(powerLooks):
		}
		reads := looks%batteryEvery == 0
		if reads {
			ev.presence.lookAtBattery()
		}
		guests := len(ev.host.Guests()) > 0
		battery := ev.presence.isOnBattery()
		evicts, _ := ev.presence.eviction()
		if keep := ev.current().KeepAwake && guests && !battery && evicts == ""; login.Awake.Swap(keep) != keep {
			poke(changed)
		}
		if reads && battery && guests {
			moved, left := trips(ev.ctx, tripsAtOnce, ev.allGuests, guestName, departure(api.CauseBattery))
			ev.log.Info("the machine runs on battery: guests were sent home", "went", moved, "left", len(left))
		}
	}
}

// lookAtBattery checks whether the machine runs on battery, and records a change.
func (p *presence) lookAtBattery() {
	yes := power.OnBattery(power.Supplies)
	p.mu.Lock()
	was := p.supply.battery
	p.supply.battery = yes
	p.mu.Unlock()
	switch {
	case yes && !was:
		p.event(api.Event{Kind: api.EventPower, Text: "the machine runs on battery, and takes no guests"})
	case was && !yes:
		p.event(api.Event{Kind: api.EventPower, Text: "the machine runs on mains power again"})
	}
}

func (p *presence) isOnBattery() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.supply.battery
}

func (p *presence) setHalt(h power.Halt) {
	p.mu.Lock()
	p.supply.halt = h
	p.mu.Unlock()
	poke(p.gossipNow)
}

// prepareHalt empties the node before the machine sleeps or shuts down. It returns soon after ctx has
// ended, even if moves of unprotected processes continue.
func (ev *evacuator) prepareHalt(ctx context.Context, halt power.Halt) {
	began, cause := time.Now(), api.CauseShutdown
	if halt == power.Sleep {
		cause = api.CauseSleep
	}
	ev.presence.setHalt(halt)
	done := make(chan struct{})
	ev.spawn(func() {
		defer close(done)
		var wg sync.WaitGroup
		wg.Go(func() { ev.yield(ctx, cause) })
		// Processes without a copy come first: they are lost if their lease ends during the sleep.
		// The others would only repeat their work since the last copy.
		trips(ctx, allAtOnce, func() ([]home.State, bool) {
			away, more := ev.allAway()
			return slices.DeleteFunc(away, hasCopy), more
		}, ownName, ev.recall(cause))
		trips(ctx, allAtOnce, ev.allAway, ownName, ev.recall(cause))
		wg.Wait()
	})
	select {
	case <-done:
	case <-ctx.Done():
		select {
		case <-done:
		case <-time.After(lastKills):
		}
	}
	away, _ := ev.allAway()
	text := fmt.Sprintf("ready for %s after %.2f s: %d guests are left, %d processes are away", halt, time.Since(began).Seconds(), len(ev.host.Guests()), len(away))
	if bare := len(slices.DeleteFunc(away, hasCopy)); bare > 0 {
		text += fmt.Sprintf("; %d of them have no copy, and are lost if this machine does not answer for %v", bare, time.Duration(ev.conf.Lease))
	}
	ev.log.Info(text)
	ev.event(api.Event{Kind: api.EventPower, Text: text})
}

func hasCopy(s home.State) bool { return !s.Copy.At.IsZero() }

// resume opens the node again after a sleep, or a shutdown that was cancelled.
func (p *presence) resume() {
	p.lookAtBattery() // the plug may have been pulled during the sleep
	p.setHalt(power.None)
	p.event(api.Event{Kind: api.EventPower, Text: "the machine is awake"})
}
