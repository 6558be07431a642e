package thaw

import (
	"slices"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/region"
	"mosix/internal/tracer"
)

// waiting holds the signals that must be queued for a process that comes home, in the order in
// which they arrived.
type waiting struct {
	own    map[int][]abi.Siginfo // signals for a single thread, by TID
	shared []abi.Siginfo
}

// Enqueue adds signals that the shadow has recorded, and that the guest did not get, to the image m.
func Enqueue(p *tracer.Process, m *image.Process, recorded []region.Signal) {
	for _, sig := range recorded {
		i := slices.IndexFunc(m.Threads, func(th image.Thread) bool { return int(th.TID) == sig.TID })
		switch {
		case !Directed(p.PID, sig.TID, p.Region, &sig.Info):
			m.AddSignal(sig.Info, id.HomePID(sig.TID))
		case i >= 0:
			m.Threads[i].Pending = append(m.Threads[i].Pending, sig.Info)
		case sig.Info.Code() == abi.SIQueue: // the signal may have been sent to the process
			m.Pending = append(m.Pending, sig.Info)
		} // otherwise the target thread has ended, and the signal is dropped
	}
}

// waitingFor collects the signals to queue, for each thread and for the process. The signals of
// image f come first. They are followed by signals that the shadow received and the guest did not
// get. waitingFor writes all of them to the record, in case this agent dies before they are queued.
func waitingFor(p *tracer.Process, f *image.Family, recorded []region.Signal, stopped []abi.Siginfo) (w waiting, err error) {
	whole := *f
	whole.Members = slices.Clone(f.Members[:1])
	m := &whole.Members[0]
	m.Pending, m.Threads = slices.Clone(m.Pending), slices.Clone(m.Threads)
	for i := range m.Threads {
		m.Threads[i].Pending = slices.Clone(m.Threads[i].Pending)
	}
	Enqueue(p, m, recorded)
	m.Pending = merged(append(m.Pending, stopped...))
	w = waiting{own: map[int][]abi.Siginfo{}, shared: m.Pending}
	for i := range m.Threads {
		th := &m.Threads[i]
		th.Pending = merged(th.Pending)
		w.own[int(th.TID)] = th.Pending
	}
	if len(recorded)+len(stopped) == 0 {
		return w, nil
	}
	return w, p.Region.PutRecord(whole.Encode())
}

// merged removes signals that the kernel would have merged with an earlier one, such as the next
// expirations of a timer.
func merged(list []abi.Siginfo) []abi.Siginfo {
	out := list[:0]
next:
	for _, si := range list {
		for i := range out {
			if out[i].Merges(&si) {
				continue next
			}
		}
		out = append(out, si)
	}
	return out
}
