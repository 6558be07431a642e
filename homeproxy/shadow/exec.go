package shadow

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// Exec executes a program in the shadow, whose only thread is tid. If done is true, the process
// runs the new program and is no longer a shadow. Exec then queues the signals that the guest has
// not received: those in the region's signal ring, and those on their way. If done is false, ret is
// the result for the guest. follower returns what must follow the new program, or nil.
func (s *Shadow) Exec(tid id.HomePID, e homeproxy.Exec, follower func() tracer.Follower) (ret int64, done bool, err error) {
	s.mu.Lock()
	sl := s.slots[tid]
	if s.mu.Unlock(); sl == nil || tid != id.HomePID(s.PID) {
		return homeproxy.Unserved, false, fmt.Errorf("thread %d of %v is not its leader", tid, s.Process)
	}
	b, args, ok := e.Lay(s.dataAddr(sl), len(s.Region.SlotData(sl.i)))
	if ret = homeproxy.Unserved; !ok || !s.allows(abi.SysExecveat, args) || len(s.common) > 0 && !s.noMemoryFD.Load() {
		return ret, false, nil
	}
	ctx, cancel := context.WithTimeoutCause(context.Background(), 5*time.Second, errors.New("its thread does not finish its call"))
	defer cancel()
	err = s.Trace(ctx, true, func(p *tracer.Process) error {
		copy(s.Region.SlotData(sl.i), b)
		f := follower()
		if f != nil {
			p.Options = kern.OptExitKill // execve unmaps the late errors, so only this agent knows them
		}
		t, err := p.Seize(int(tid))
		if err != nil {
			return err
		}
		idle := t.Mask
		t.Mask = e.Mask
		ret, done, err = t.Exec(args[:5]...)
		if !done {
			if t.Mask = idle; errors.Is(err, tracer.ErrFilter) {
				ret = homeproxy.Unserved
			}
			return errors.Join(err, t.Release())
		}
		s.Step((*homeend.Machine).Close)
		unheard := s.Signals(func(m *homeend.Machine) []homeend.Signal { return m.Heard(e.Heard) })
		if err = errors.Join(err, p.Follow(f)); err == nil && t.Regs.CS == abi.UserCS64 {
			for _, sig := range append(unheard, s.Region.TakeSignals()...) {
				err = errors.Join(err, t.QueueSignal(sig.Info, sig.Info.Code() != abi.SITkill))
			}
		}
		return errors.Join(err, t.Release())
	})
	return ret, done, err
}
