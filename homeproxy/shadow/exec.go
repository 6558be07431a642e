package shadow

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/tracer"
)

// Exec executes a program in the shadow, whose only thread is tid. If done is true, the process
// runs the new program and is no longer a shadow. Exec then queues the signals that the guest has
// not received: those in the region's signal ring, and those in unheard. If done is false, ret is
// the result for the guest. follower returns what must follow the new program, or nil.
func (s *Shadow) Exec(tid id.HomePID, e homeproxy.Exec, unheard []region.Signal, follower func() tracer.Follower) (ret int64, done bool, err error) {
	s.traceMu.Lock()
	defer s.traceMu.Unlock()
	sl, err := s.idle(tid)
	if err != nil {
		return homeproxy.Unserved, false, err
	}
	defer func() {
		s.mu.Lock()
		defer s.unlock()
		sl.job = nil
		if !done {
			s.advance(sl)
		}
	}()
	b, args, ok := e.Lay(s.dataAddr(sl), len(s.Region.SlotData(sl.i)))
	if !ok || !s.allows(abi.SysExecveat, args) {
		return homeproxy.Unserved, false, nil
	}
	copy(s.Region.SlotData(sl.i), b)
	err = tracer.Run(func() error {
		p, err := tracer.Open(s.PID, s.Region.Code)
		if err != nil {
			return err
		}
		defer p.Close()
		p.Region = s.Region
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
		if err = errors.Join(err, p.Follow(f)); err == nil && t.Regs.CS == abi.UserCS64 {
			for _, sig := range append(unheard, s.Region.TakeSignals()...) {
				err = errors.Join(err, t.QueueSignal(sig.Info, sig.Info.Code() != abi.SITkill))
			}
		}
		return errors.Join(err, t.Release())
	})
	return ret, done, err
}

// idle waits until the main thread tid has no call in flight, and reserves its slot.
func (s *Shadow) idle(tid id.HomePID) (*slot, error) {
	for late := time.Now().Add(5 * time.Second); ; time.Sleep(200 * time.Microsecond) {
		s.mu.Lock()
		sl := s.slots[tid]
		switch {
		case s.closed || sl == nil:
			s.mu.Unlock()
			return nil, fmt.Errorf("thread %d is not in the shadow of %v", tid, s.Process)
		case tid != id.HomePID(s.PID):
			s.mu.Unlock()
			return nil, fmt.Errorf("thread %d of %v is not its leader", tid, s.Process)
		case sl.job == nil && atomic.LoadUint32(&sl.Done) == atomic.LoadUint32(&sl.Req):
			sl.job = &job{pinned: true}
			s.mu.Unlock()
			return sl, nil
		}
		s.mu.Unlock()
		if time.Now().After(late) {
			return nil, fmt.Errorf("thread %d of %v does not finish its call", tid, s.Process)
		}
	}
}
