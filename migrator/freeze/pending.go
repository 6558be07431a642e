package freeze

import (
	"bytes"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// Pending adds the pending signals of the stopped process to the image, because the guest needs
// them before it runs. Signals that are ignored, would stop the process, or are read from a
// signalfd stay at home. The kernel's queues do not change yet.
func Pending(p *tracer.Process, m *image.Process) error {
	fds := SignalFDs(p.PID)
	goes := func(infos []abi.Siginfo, blocked uint64) (out []abi.Siginfo) {
		for _, si := range infos {
			if s := si.Signo(); s > 0 && s <= abi.NSig && Recorded(s, m.Actions[s]) && fds&blocked&abi.SigBit(s) == 0 {
				out = append(out, si)
			}
		}
		return out
	}
	all := ^uint64(0)
	for i := range m.Threads {
		th := &m.Threads[i]
		own, err := kern.PeekSiginfo(p.Held()[i].TID, false)
		if err != nil {
			return err
		}
		th.Pending = append(th.Pending, goes(own, th.Mask)...)
		all &= th.Mask
	}
	shared, err := kern.PeekSiginfo(p.PID, true)
	if err != nil {
		return err
	}
	m.Pending = goes(shared, all)
	return nil
}

// drain removes the signals that Pending has found from the kernel's queues. The record has a copy
// of them.
func drain(p *tracer.Process, m *image.Process) error {
	for i := range m.Threads {
		t := p.Thread(int(m.Threads[i].TID))
		if t == nil {
			continue
		}
		for _, si := range t.NotTaken(m.Threads[i].Pending) {
			if err := take(t, si, false); err != nil {
				return err
			}
		}
	}
	for _, si := range m.Pending {
		if err := take(p.Leader(), si, true); err != nil {
			return err
		}
	}
	return nil
}

// take removes a signal that is in the image from the kernel's queue. If the signal's timer has
// expired again since Pending read it, take queues a new signal for the additional overruns.
func take(t *tracer.Thread, si abi.Siginfo, process bool) error {
	now, ok, err := t.TakeSignal(si.Signo())
	if more := now.Overruns() - si.Overruns(); err == nil && ok && now.Code() == abi.SITimer && si.Code() == abi.SITimer && now.TimerID() == si.TimerID() && more > 0 {
		now.SetOverruns(more - 1)
		return t.QueueSignal(now, process)
	}
	return err
}

// Undrain undoes drain after an incomplete Park: it queues the signals of m that are missing from
// the stopped process's queues.
func Undrain(p *tracer.Process, m *image.Process) error {
	missing := func(want, have []abi.Siginfo) (out []abi.Siginfo) {
		for _, si := range want {
			found := false
			for k := range have {
				if found = bytes.Equal(have[k][:], si[:]); found {
					have = append(have[:k:k], have[k+1:]...)
					break
				}
			}
			if !found {
				out = append(out, si)
			}
		}
		return out
	}
	for i := range m.Threads {
		t := p.Thread(int(m.Threads[i].TID))
		if t == nil {
			continue // the thread has ended
		}
		own, err := kern.PeekSiginfo(t.TID, false)
		if err != nil {
			return err
		}
		again := missing(m.Threads[i].Pending, append(own, t.Stash...))
		var shared []abi.Siginfo
		if t == p.Leader() {
			if shared, err = kern.PeekSiginfo(p.PID, true); err != nil {
				return err
			}
			shared = missing(m.Pending, shared)
		}
		if err := t.Requeue(again, shared); err != nil {
			return err
		}
	}
	return nil
}
