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
func (n *Node) watchPower() {
	changed := make(chan struct{}, 1)
	login := &power.Logind{Log: n.log, Why: "Guests leave, and processes of this machine come home", Prepare: n.prepareHalt, Resume: n.resume, Changed: changed}
	n.spawn(func() { login.Watch(n.ctx) })
	for looks := 1; ; looks++ {
		select {
		case <-n.ctx.Done():
			return
		case <-n.tick.After(powerLooks):
		}
		reads := looks%batteryEvery == 0
		if reads {
			n.lookAtBattery()
		}
		guests := len(n.host.Guests()) > 0
		n.mu.Lock()
		battery := n.supply.battery
		n.mu.Unlock()
		evicts, _ := n.eviction()
		if keep := n.current().KeepAwake && guests && !battery && evicts == ""; login.Awake.Swap(keep) != keep {
			poke(changed)
		}
		if reads && battery && guests {
			moved, left := trips(n.ctx, tripsAtOnce, n.allGuests, guestName, departure(api.CauseBattery))
			n.log.Info("the machine runs on battery: guests were sent home", "went", moved, "left", len(left))
		}
	}
}

// lookAtBattery checks whether the machine runs on battery, and records a change.
func (n *Node) lookAtBattery() {
	yes := power.OnBattery(power.Supplies)
	n.mu.Lock()
	was := n.supply.battery
	n.supply.battery = yes
	n.mu.Unlock()
	switch {
	case yes && !was:
		n.event(api.Event{Kind: api.EventPower, Text: "the machine runs on battery, and takes no guests"})
	case was && !yes:
		n.event(api.Event{Kind: api.EventPower, Text: "the machine runs on mains power again"})
	}
}

func (n *Node) setHalt(h power.Halt) {
	n.mu.Lock()
	n.supply.halt = h
	n.mu.Unlock()
	poke(n.sampled) // tell the other nodes now
}

// prepareHalt empties the node before the machine sleeps or shuts down. It returns soon after ctx has
// ended, even if moves of unprotected processes continue.
func (n *Node) prepareHalt(ctx context.Context, halt power.Halt) {
	began, cause := time.Now(), api.CauseShutdown
	if halt == power.Sleep {
		cause = api.CauseSleep
	}
	n.setHalt(halt)
	done := make(chan struct{})
	n.spawn(func() {
		defer close(done)
		var wg sync.WaitGroup
		wg.Go(func() { n.yield(ctx, cause) })
		// Processes without a copy come first: they are lost if their lease ends during the sleep.
		// The others would only repeat their work since the last copy.
		trips(ctx, allAtOnce, func() ([]home.State, bool) {
			away, more := n.allAway()
			return slices.DeleteFunc(away, hasCopy), more
		}, ownName, n.recall(cause))
		trips(ctx, allAtOnce, n.allAway, ownName, n.recall(cause))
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
	away, _ := n.allAway()
	text := fmt.Sprintf("ready for %s after %.2f s: %d guests are left, %d processes are away", halt, time.Since(began).Seconds(), len(n.host.Guests()), len(away))
	if bare := len(slices.DeleteFunc(away, hasCopy)); bare > 0 {
		text += fmt.Sprintf("; %d of them have no copy, and are lost if this machine does not answer for %v", bare, n.env.Lease)
	}
	n.log.Info(text)
	n.event(api.Event{Kind: api.EventPower, Text: text})
}

func hasCopy(s home.State) bool { return !s.Copy.At.IsZero() }

// resume opens the node again after a sleep, or a shutdown that was cancelled.
func (n *Node) resume() {
	n.lookAtBattery() // the plug may have been pulled during the sleep
	n.setHalt(power.None)
	n.event(api.Event{Kind: api.EventPower, Text: "the machine is awake"})
}
