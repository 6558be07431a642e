package survive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
)

// Journey is something for which an agent traces the process.
type Journey string

// The journeys.
const (
	Out      Journey = "out"
	Home     Journey = "home"
	Takeover Journey = "takeover"
	Visit    Journey = "visit"  // the host's agent makes copies, and sends the guest home
	Return   Journey = "return" // the end of Visit from the freeze on, whose requests no copy shifts
)

// Journeys lists them all.
var Journeys = []Journey{Out, Home, Takeover, Visit, Return}

// IsOnHost reports whether the agent of the host traces the process, and not that of home.
func (j Journey) IsOnHost() bool { return j == Visit || j == Return }

// Steps kills an agent before the ptrace requests of a journey, each time with a new job.
type Steps struct {
	Journey      Journey
	First, Every int  // the numbers of the requests
	Catches      bool // the job catches all signals that are ignored by default, as a Go program does
	IgnoresTraps bool // the job ignores SIGTRAP
}

// Run calls report with the result of each death. It returns when the journey has no further request.
func (k Steps) Run(ctx context.Context, report func(step int, err error)) (err error) {
	s, err := Up(lab.Options{Name: "steps"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Down()) }()
	mix := Full().With(Mix{"reader": 1, "signals": 5, "timer": 9, "thread": 0, "pause": 3000})
	if k.Journey.IsOnHost() { // after a signal, a new agent would not serve the guest
		mix = Quiet().With(Mix{"state": 1, "areas": 1, "reader": 1, "append": 1, "replace": 20, "pause": 3000})
		s.ExpectErrors(FragileGuest)
	}
	if k.Catches {
		mix["catches"] = 1
	}
	if k.IgnoresTraps {
		mix["ignores_traps"] = 1
	}
	for step := k.First; ctx.Err() == nil; step += k.Every {
		died := true
		err := s.withJobs(Watch{}, []Mix{mix}, func(jobs []*Job) (err error) {
			died, err = s.dieAt(step, k.Journey, jobs[0])
			return err
		})
		if !died {
			return err
		}
		report(step, err)
	}
	return ctx.Err()
}

// dieAt lets j make a journey, and starts a new agent if the old one has reached the step.
func (s *Site) dieAt(step int, journey Journey, j *Job) (died bool, err error) {
	if journey != Out {
		err = j.send("n2")
	}
	point, node := kern.BeforeChange.Name(), id.Node("n1")
	if journey.IsOnHost() {
		node = "n2"
	}
	crash := fmt.Sprintf("%s crash at %d", point, step)
	first := crash
	if journey == Return {
		first = ferry.AtFreeze.Name() + " block"
	}
	if err := errors.Join(err, j.advance(3), s.Arm(node, first)); err != nil {
		return true, errors.Join(err, s.Disarm(node))
	}
	var r api.MigrateResult
	switch journey {
	case Out:
		r, err = s.Migrate("n1", lab.As{User: lab.DefaultUser}, j.PID, "n2", "--alone")
	case Home:
		r, err = s.Migrate("n1", lab.As{User: lab.DefaultUser}, j.PID, api.ToHome)
	case Visit:
		if lines := j.Lines() + 21; j.await("a copy", func() bool { return s.Hit(node, point) || j.Lines() > lines }) == nil && !s.Hit(node, point) {
			home := s.Command("n1", lab.As{User: lab.DefaultUser}, "mosixctl", "migrate", fmt.Sprint(j.PID), api.ToHome)
			err = home.Start()
			defer func() { _ = home.Wait() }() // it fails if the host's agent dies
			err = errors.Join(err, j.await("its return", func() bool { return s.Hit(node, point) || s.where(j.PID) == "n1" }))
		}
	case Return:
		home := s.Command("n1", lab.As{User: lab.DefaultUser}, "mosixctl", "migrate", fmt.Sprint(j.PID), api.ToHome)
		err = home.Start()
		defer func() { _ = home.Wait() }() // it fails if the host's agent dies
		err = errors.Join(err, j.await("the freeze", func() bool { return s.Hit(node, ferry.AtFreeze.Name()) }))
		err = errors.Join(err, s.Arm(node, crash))
		err = errors.Join(err, j.await("its return", func() bool { return s.Hit(node, point) || s.where(j.PID) == "n1" }))
	case Takeover:
		s.killGuest("n2", j.PID)
		err = j.await("the takeover", func() bool { return s.Hit(node, point) || s.where(j.PID) == "n1" })
	}
	if err := s.Disarm(node); err != nil {
		return true, err
	}
	if !s.Hit(node, point) {
		if r.Error != "" {
			err = errors.Join(err, errors.New(r.Error))
		}
		return false, err
	}
	time.Sleep(100 * time.Millisecond) // the job gets signals without an agent
	return true, errors.Join(s.StartAgent(node), j.advance(10))
}
