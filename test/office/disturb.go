package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// disturbances begin or end something on a host.
var disturbances = map[string]func(o site, host int, begins bool) error{"owner": site.owner, "death": site.death}

// disturbHosts disturbs one host after the other, until ctx ends. It leaves no host disturbed.
func (o site) disturbHosts(ctx context.Context) error {
	began := time.Now()
	for turn := 0; len(o.disturb) > 0 && pause(ctx, time.Until(began.Add(time.Duration(turn+1)*o.every))); turn++ {
		name, host := o.disturb[turn%len(o.disturb)], o.homes+turn%o.hosts
		fmt.Printf("%4.0f s: %s on %s, for %v\n", time.Since(began).Seconds(), name, o.nodes[host].Name, o.every/2)
		err := disturbances[name](o, host, true)
		pause(ctx, o.every/2)
		if err := errors.Join(err, disturbances[name](o, host, false)); err != nil {
			return err
		}
	}
	return nil
}

// pause waits for d. It returns false if ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

func (o site) owner(host int, begins bool) error {
	line := "mosixctl owner gone"
	if begins {
		line = "mosixctl owner here"
	}
	_, err := o.ask(host, line)
	return err
}

// death is a power cut. The links go first, because a dead machine closes no connection.
func (o site) death(host int, begins bool) error {
	name := o.nodes[host].Name
	for _, other := range o.nodes {
		if other.Name == name {
			continue
		}
		if err := o.Link(name, other.Name, begins); err != nil {
			return err
		}
	}
	if begins {
		_, err := o.AgentKill(name)
		return errors.Join(err, o.KillGuests(name))
	}
	if _, err := o.AgentStart(name); err != nil {
		return err
	}
	if err := o.WaitAgent(name, time.Minute); err != nil {
		return err
	}
	_, err := o.ask(host, equalSpeed)
	return err
}
