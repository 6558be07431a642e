package ferry

import (
	"errors"
	"fmt"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// This file turns a shadow into its process again. The process runs with all of its state, or it is killed.

// restore lets the process run again in its stopped shadow, whose record has the image f. Lost signals are
// logged, and are not an error.
func (env *Env) restore(p *tracer.Process, f *image.Family, kin thaw.Kin, follower tracer.Follower) error {
	err := tryAgain(p, follower, thaw.Back(p, f, kin, follower))
	if errors.Is(err, thaw.ErrTooManySignals) {
		env.Log.Warn("process is home; some signals that were queued for it are lost", "process", f.Process, "err", err)
		return nil
	}
	if errors.Is(err, errKilled) || err != nil && !tracer.IsKilled(p.PID) {
		env.Log.Error("cannot restore a process at home", "process", f.Process, "err", err)
	}
	return err
}

// Unpark restores the parked process pid from the record in its region and lets it run here. It
// ends a move that was not committed.
func Unpark(pid int, g *region.Region, code *stub.Code, kin thaw.Kin, follower tracer.Follower) error {
	return tracer.With(pid, code, func(p *tracer.Process) error {
		err := tryAgain(p, follower, fromRecord(p, g, kin, follower))
		if errors.Is(err, thaw.ErrTooManySignals) {
			return nil // the process runs, and has only lost some signals
		}
		return err
	})
}

var errKilled = errors.New("the process was killed, because it must not run with a part of its state")

// tryAgain starts again from the record, as the next agent would, if the first attempt has failed with the
// error first. If that fails too, it kills the process: its threads would rest for ever, or run with a wrong state.
func tryAgain(p *tracer.Process, follower tracer.Follower, first error) error {
	isFinal := func(err error) bool { // the region is removed when all state is restored
		return err == nil || errors.Is(err, thaw.ErrTooManySignals) || p.Region == nil || tracer.IsKilled(p.PID)
	}
	if isFinal(first) {
		return first
	}
	p.Impatient = false
	err := fromRecord(p, p.Region, nil, follower)
	if isFinal(err) {
		return err
	}
	return errors.Join(first, err, errKilled, kern.Kill(p.PID, abi.SIGKILL))
}

// fromRecord stops the shadow p, and continues the process from the record in its region g.
func fromRecord(p *tracer.Process, g *region.Region, kin thaw.Kin, follower tracer.Follower) error {
	f, err := image.Decode(g.Record())
	if err != nil {
		return fmt.Errorf("read the record in the region of process %d: %w", p.PID, err)
	}
	m := &f.Members[0]
	if p.Region != nil && g.Header().State == stub.StateParking { // only the last step of thaw.Back has failed
		return thaw.Wake(p, m)
	}
	taken, err := thaw.Hold(p, g, nil)
	if err == nil && g.Header().State == stub.StateResting {
		err = freeze.DropQueued(p, m)
	}
	thaw.Enqueue(p, m, taken)
	if err := errors.Join(err, g.PutRecord(f.Encode())); err != nil {
		return err
	}
	return thaw.Back(p, f, kin, follower)
}
