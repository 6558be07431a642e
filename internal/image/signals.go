package image

import (
	"slices"

	"mosix/internal/abi"
	"mosix/internal/id"
)

// MostPending is the number of pending signals with which a process can still leave home, or be saved.
// It stands still while they are read, and that time grows with the square of their number.
const MostPending = 4096

// AddSignal makes si pending, a signal that seems to be for the whole process. Thread taker of the shadow has
// received it. A queued signal may in truth be for that thread alone, so the thread keeps it unless it blocks it.
// The signal must not overtake one that waits for the process.
func (p *Process) AddSignal(si abi.Siginfo, taker id.HomePID) {
	i := slices.IndexFunc(p.Threads, func(th Thread) bool { return th.TID == taker })
	accepts := i > 0 && p.Threads[i].Mask&abi.SigBit(si.Signo()) == 0 // the first thread is the kernel's own choice
	overtakes := slices.ContainsFunc(p.Pending, func(x abi.Siginfo) bool { return x.Signo() == si.Signo() })
	if si.Code() == abi.SIQueue && accepts && !overtakes {
		p.Threads[i].Pending = append(p.Threads[i].Pending, si)
		return
	}
	p.Pending = append(p.Pending, si)
}
