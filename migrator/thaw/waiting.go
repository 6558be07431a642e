package thaw

import (
	"slices"

	"mosix/internal/abi"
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

// waitingFor collects the signals to queue, for each thread and for the process. The signals of
// image f come first. They are followed by signals that the shadow received and the guest did not
// get. waitingFor writes all of them to the record, in case this agent dies before they are queued.
func waitingFor(p *tracer.Process, f *image.Family, recorded []region.Signal, stopped []abi.Siginfo) (w waiting, err error) {
	m := &f.Members[0]
	w = waiting{own: map[int][]abi.Siginfo{}, shared: slices.Clone(m.Pending)}
	for i := range m.Threads {
		w.own[int(m.Threads[i].TID)] = slices.Clone(m.Threads[i].Pending)
	}
	for _, sig := range recorded {
		_, there := w.own[sig.TID]
		switch {
		case !Directed(p.PID, sig.TID, p.Region, &sig.Info):
			w.shared = append(w.shared, sig.Info)
		case there:
			w.own[sig.TID] = append(w.own[sig.TID], sig.Info)
		case sig.Info.Code() == abi.SIQueue: // the signal may have been sent to the process
			w.shared = append(w.shared, sig.Info)
		} // otherwise the target thread has ended, and the signal is dropped
	}
	w.shared = merged(append(w.shared, stopped...))
	for tid := range w.own {
		w.own[tid] = merged(w.own[tid])
	}
	if len(recorded)+len(stopped) == 0 {
		return w, nil
	}
	whole := *f
	whole.Members = []image.Process{*m}
	all := &whole.Members[0]
	all.Pending, all.Threads = w.shared, slices.Clone(m.Threads)
	for i := range all.Threads {
		all.Threads[i].Pending = w.own[int(all.Threads[i].TID)]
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
