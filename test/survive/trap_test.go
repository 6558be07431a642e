package survive

import (
	"errors"
	"fmt"
	"testing"

	"mosix/internal/config"
	"mosix/internal/tracer"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
)

// TestOrphanedTrap kills the host's agent while a guest stands at the trap that ends an injected call.
// The program must never end by that SIGTRAP: it continues from its copy, or is lost like any guest without one.
func TestOrphanedTrap(t *testing.T) {
	for protect, want := range map[config.Protect]error{config.ProtectOn: nil, config.ProtectOff: ErrLost} {
		t.Run(string(protect), func(t *testing.T) {
			need(t)
			s, err := Up(lab.Options{Name: "trap", Protect: string(protect)})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			err = s.withJobs(Watch{}, []Mix{Quiet()}, func(jobs []*Job) error { return s.dieAtTrap(jobs[0]) })
			if !errors.Is(err, want) {
				t.Errorf("the job ends with %v, want %v", err, want)
			}
		})
	}
}

// dieAtTrap replaces the agent of n2 during the first call that it injects to send j home.
func (s *Site) dieAtTrap(j *Job) error {
	reach := func(point string) error {
		return j.await(point, func() bool { return s.Hit("n2", point) })
	}
	freeze, call := ferry.AtFreeze.Name(), tracer.DuringCall.Name()
	if err := errors.Join(j.send("n2"), j.advance(3), s.Arm("n2", freeze+" block")); err != nil {
		return err
	}
	home := s.Command("n1", lab.As{User: lab.DefaultUser}, "mosixctl", "migrate", fmt.Sprint(j.PID), api.ToHome)
	if err := home.Start(); err != nil {
		return err
	}
	defer func() { _ = home.Wait() }() // it fails when the host's agent dies
	if err := errors.Join(reach(freeze), s.Arm("n2", call+" block"), reach(call)); err != nil {
		return err
	}
	if err := j.await("the trap", s.hasTrapped); err != nil {
		return err
	}
	_, err := s.AgentKill("n2")
	return errors.Join(err, s.Disarm("n2"), s.StartAgent("n2"), j.advance(10))
}

// hasTrapped reports whether all threads of a process on n2 are in a ptrace stop.
func (s *Site) hasTrapped() bool {
	_, err := s.Shell("n2", lab.As{User: "root"}, `ps -eLo pid=,stat= | awk '{all[$1]++} $2 ~ /^t/ {held[$1]++}
		END {for (p in held) if (held[p] == all[p]) exit 0; exit 1}'`)
	return err == nil
}
