package survive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/lab"
	_ "mosix/node" // registers the agent's fault points
	"mosix/test/wait"
)

// Victim is what dies while an agent stands at a fault point.
type Victim string

// The victims.
const (
	Guest        Victim = "the guest"
	Host         Victim = "the host"
	HostAgent    Victim = "the host's agent"
	HomeAgent    Victim = "home's agent"
	HomeAndGuest Victim = "home's agent and the guest"
)

// Crash is a death at a fault point.
type Crash struct {
	Point  string
	Victim Victim
}

func (c Crash) String() string { return fmt.Sprintf("%s: %s", c.Point, c.Victim) }

// Crashes returns the deaths of the victims at each fault point of a copy and of a takeover.
func Crashes(victims ...Victim) (list []Crash) {
	for _, p := range fault.All() {
		if stage, _, _ := strings.Cut(p.Name(), "-"); slices.Contains([]string{"copy", "store", "takeover"}, stage) {
			for _, v := range victims {
				if stage != "takeover" || v != Guest && v != HomeAndGuest { // a takeover begins with the guest's death
					list = append(list, Crash{p.Name(), v})
				}
			}
		}
	}
	return list
}

// FragileGuest is in the error of a host's agent that kills a guest, because the earlier agent has died at a bad
// moment. Home then takes over.
const FragileGuest = "or injected a call"

// RunCrashes runs each crash with new jobs, and calls report with its result.
func RunCrashes(ctx context.Context, list []Crash, report func(Crash, error)) (err error) {
	var s *Site
	for i, c := range list {
		if s == nil {
			if s, err = Up(lab.Options{Name: "points"}); err != nil {
				return err
			}
			s.ExpectErrors(FragileGuest)
		}
		mixes := []Mix{Full(), Quiet().With(Mix{"threads": 1, "append": 1, "input": 1, "stream": 1, "redirect": 1, "areas": 1, "signals": 20})}
		failed := s.withJobs(Watch{}, mixes, func(jobs []*Job) error { return s.crash(c, jobs) })
		report(c, failed)
		if failed != nil || i == len(list)-1 || ctx.Err() != nil { // after a failure the state of the lab is unknown
			if err, s = errors.Join(s.Down(), ctx.Err()), nil; err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Site) crash(c Crash, jobs []*Job) error {
	killGuests := func() {
		for _, j := range jobs {
			s.killGuest("n2", j.PID)
		}
	}
	if err := each(jobs, func(j *Job) error { return errors.Join(j.send("n2"), j.advance(5)) }); err != nil {
		return err
	}
	node := id.Node("n1")
	if strings.HasPrefix(c.Point, "copy-") {
		node = "n2"
	}
	defer func() { _ = s.Disarm(node) }() // or the jobs could not end after an error
	if err := s.Arm(node, c.Point+" block"); err != nil {
		return err
	}
	if strings.HasPrefix(c.Point, "takeover-") {
		killGuests()
	}
	if err := wait.Err("the fault point", func() bool { return s.Hit(node, c.Point) }); err != nil {
		return err
	}

	var err error
	restart := func() error { return nil }
	switch c.Victim {
	case Guest:
		killGuests()
	case Host:
		err = s.PowerOff("n2")
		restart = func() error { return errors.Join(each(jobs, (*Job).awaitHome), s.PowerOn("n2")) }
	case HostAgent:
		_, err = s.AgentKill("n2")
		restart = func() error { return s.StartAgent("n2") }
	case HomeAgent, HomeAndGuest:
		if _, err = s.AgentKill("n1"); c.Victim == HomeAndGuest {
			killGuests()
		}
		restart = func() error { return s.StartAgent("n1") }
	}
	if err := errors.Join(err, s.Disarm(node), restart()); err != nil {
		return err
	}
	// A guest that has survived must be protected again.
	return each(jobs, func(j *Job) error {
		if err := j.advance(5); err != nil {
			return err
		}
		s.killGuest("n2", j.PID)
		return errors.Join(j.awaitHome(), j.advance(5))
	})
}
