package thaw

import (
	"errors"
	"slices"

	"mosix/internal/abi"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// Clockwork is the vDSO of a process at home, with which it reads its clocks. A nil *Clockwork
// means that the process has no vDSO.
type Clockwork struct {
	p       *tracer.Process
	v       foundVDSO
	entries []mem.Range // the first bytes of functions that a jump may replace, without the very first
	others  []mem.Range // vDSO functions that read no clock (getrandom, getcpu)
}

// ClockworkOf returns the Clockwork of a stopped process. foreign says that it may continue on another
// kernel. A jump may then replace the start of every function (see bridgeVDSO).
func ClockworkOf(p *tracer.Process, foreign bool) (*Clockwork, error) {
	v, err := vdsoOf(p)
	if errors.Is(err, errNoVDSO) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	clocks, others, err := clockEntries(p, v)
	if err != nil {
		return nil, err
	}
	w := &Clockwork{p: p, v: v, others: others}
	if !foreign {
		for _, e := range clocks {
			w.addEntry(e.at)
		}
		return w, nil
	}
	functions, err := functionsOf(v.code)
	if err != nil {
		return nil, err
	}
	for _, f := range functions {
		w.addEntry(v.at.Start + mem.Addr(f.Value))
	}
	return w, nil
}

func (w *Clockwork) addEntry(function mem.Addr) {
	w.entries = append(w.entries, mem.Range{Start: function + 1, End: function + jumpSize})
}

// FinishEntries single-steps every stopped thread out of the first instructions of a
// function. In a guest a jump replaces these instructions (see PatchClocks), and a thread cannot
// continue in the middle of the jump. The rest of the function does not change.
func (w *Clockwork) FinishEntries() error {
	if w == nil {
		return nil
	}
	for _, t := range w.p.Held() {
		for _, e := range w.entries {
			if err := t.Leave(e, jumpSize); err != nil {
				return err
			}
		}
	}
	return nil
}

// ReturnsIntoEntry reports whether a thread would continue in the middle of such a jump. After
// FinishEntries, the return of a signal handler can still lead there.
func (w *Clockwork) ReturnsIntoEntry() bool {
	if w == nil {
		return false
	}
	return StandsAt(w.p, func(rip uint64) bool {
		return slices.ContainsFunc(w.entries, func(e mem.Range) bool { return e.Contains(mem.Addr(rip)) })
	})
}

// Finish single-steps every stopped thread that is reading a clock until it leaves the vDSO. On a
// host the thread would continue with the clock data of the host's kernel, which differs from
// home's. Under some hypervisors the clock data changes between two steps, so the thread retries
// for ever. Busy reports whether a thread is still reading.
func (w *Clockwork) Finish() error {
	const most = 400 // maximum number of steps; reading a clock takes about 100 instructions
	if w == nil {
		return nil
	}
	for _, t := range w.p.Held() {
		if !w.reads(t) {
			continue
		}
		if err := t.Leave(w.v.at, most); err != nil {
			return err
		}
	}
	return nil
}

// Busy reports whether a stopped thread is in vDSO code that would read wrong data on the host. The
// thread would read the clock data of the host's kernel. If the guest gets a copy of this vDSO
// (foreign), the thread would read empty pages.
func (w *Clockwork) Busy(foreign bool) bool {
	return w != nil && slices.ContainsFunc(w.p.Held(), func(t *tracer.Thread) bool { return foreign && w.runs(t) || w.reads(t) })
}

// runs reports whether a thread is in the code of the vDSO, and not in a system call.
func (w *Clockwork) runs(t *tracer.Thread) bool {
	return t.Regs.OrigRAX == abi.NoCall && w.v.at.Contains(mem.Addr(t.Regs.RIP))
}

// reads reports whether a thread is reading a clock: it is in the vDSO, but in none of the
// functions in w.others.
func (w *Clockwork) reads(t *tracer.Thread) bool {
	return w.runs(t) && !slices.ContainsFunc(w.others, func(r mem.Range) bool { return r.Contains(mem.Addr(t.Regs.RIP)) })
}
