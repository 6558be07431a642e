package freeze

import (
	"errors"
	"slices"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// ErrBacklog means that more than image.MostPending signals are pending for a process and its threads.
var ErrBacklog = errors.New("too many signals are pending")

// queues returns the signals that are pending for each held thread, and those for the process.
func queues(p *tracer.Process) (own [][]abi.Siginfo, shared []abi.Siginfo, err error) {
	room := image.MostPending
	peek := func(tid int, ofProcess bool) ([]abi.Siginfo, error) {
		queue, err := kern.PeekUntil(tid, ofProcess, room)
		room -= len(queue)
		if room < 0 {
			return nil, ErrBacklog
		}
		return queue, err
	}
	for _, t := range p.Held() {
		queue, err := peek(t.TID, false)
		if err != nil {
			return nil, nil, err
		}
		own = append(own, queue)
	}
	shared, err = peek(p.PID, true)
	return own, shared, err
}

// Pending adds the pending signals of the stopped process to the image, because the guest needs
// them before it runs. Signals that are ignored, would stop the process, or are read from a
// signalfd stay at home. The kernel's queues do not change yet.
func Pending(p *tracer.Process, m *image.Process) error {
	fds := SignalFDs(p.PID)
	return pending(p, m, func(s int, blocked uint64) bool { return Recorded(s, m.Actions[s]) && fds&blocked&abi.SigBit(s) == 0 })
}

// AllPending is like Pending for a process that has no shadow afterwards. It leaves out only SIGSTOP.
func AllPending(p *tracer.Process, m *image.Process) error {
	return pending(p, m, func(s int, _ uint64) bool { return s != abi.SIGSTOP })
}

func pending(p *tracer.Process, m *image.Process, wanted func(sig int, blocked uint64) bool) error {
	goes := func(infos []abi.Siginfo, blocked uint64) (out []abi.Siginfo) {
		for _, si := range infos {
			if s := si.Signo(); s > 0 && s <= abi.NSig && wanted(s, blocked) {
				out = append(out, si)
			}
		}
		return out
	}
	own, shared, err := queues(p)
	if err != nil {
		return err
	}
	all := ^uint64(0)
	for i := range m.Threads {
		th := &m.Threads[i]
		th.Pending = append(th.Pending, goes(own[i], th.Mask)...)
		all &= th.Mask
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

// DropQueued removes the signals from m that are in the queues of the stopped process.
func DropQueued(p *tracer.Process, m *image.Process) error {
	drop := func(from *[]abi.Siginfo, tid int, shared bool) error {
		queued, err := kern.PeekSiginfo(tid, shared)
		for _, si := range queued {
			if i := slices.Index(*from, si); i >= 0 {
				*from = slices.Delete(*from, i, i+1)
			}
		}
		return err
	}
	for i := range m.Threads {
		if th := &m.Threads[i]; p.Thread(int(th.TID)) != nil {
			if err := drop(&th.Pending, int(th.TID), false); err != nil {
				return err
			}
		}
	}
	return drop(&m.Pending, p.PID, true)
}
