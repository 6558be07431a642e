package freeze

import (
	"encoding/binary"
	"slices"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// The kernel shows the overruns of a POSIX timer only to the call that takes its signal. So an image
// cannot describe a blocked signal of a timer. Such a signal stays at home, where the shadow takes it
// with its overruns. The guest gets it a little later, so the program must not have seen it pending.

// Overdue returns the mask of the pending signals of timers that the stopped process blocks, and for
// which no thread waits. It must be called right after the stop, before any call is injected.
func Overdue(p *tracer.Process) (overdue uint64, err error) {
	ofThreads, ofProcess, err := queues(p)
	if err != nil {
		return 0, err
	}
	shared := timerSignals(ofProcess)
	for i, t := range p.Held() {
		if own := timerSignals(ofThreads[i]); own|shared != 0 {
			mask := unwanted(t)
			overdue, shared = overdue|own&mask, shared&mask
		}
	}
	if overdue |= shared; overdue != 0 {
		overdue &^= SignalFDs(p.PID) // these are read at home
	}
	return overdue, nil
}

// timerSignals returns the mask of the signals of timers in queue.
func timerSignals(queue []abi.Siginfo) (mask uint64) {
	for _, si := range queue {
		if si.Code() == abi.SITimer {
			mask |= abi.SigBit(si.Signo())
		}
	}
	return mask
}

// unwanted returns the mask of the signals that t blocks, and that its interrupted call would not take.
func unwanted(t *tracer.Thread) uint64 {
	if t.Regs.OrigRAX == abi.SysRtSigtimedwait && int64(t.Regs.RAX) == -int64(kern.EINTR) {
		var set [8]byte
		_, _ = t.Proc.ReadMemory(mem.Addr(t.Regs.Args()[0]), set[:]) // after an error the set is empty
		return t.Mask &^ binary.LittleEndian.Uint64(set[:])
	}
	if st, err := procfs.Default.TaskStatus(t.Proc.PID, t.TID); err == nil {
		return t.Mask & st.SigBlk // only /proc shows the mask of a call such as sigsuspend
	}
	return t.Mask
}

// LeaveTimerSignals removes the blocked signals of timers from m, after Pending. It returns false if
// one of them is in the mask overdue, or if another signal with its number could overtake it.
func LeaveTimerSignals(p *tracer.Process, m *image.Process, overdue uint64) bool {
	var left []int
	leave := func(queue []abi.Siginfo, mask uint64) []abi.Siginfo {
		return slices.DeleteFunc(queue, func(si abi.Siginfo) bool {
			stays := si.Code() == abi.SITimer && mask&abi.SigBit(si.Signo()) != 0
			if stays {
				left = append(left, si.Signo())
			}
			return stays
		})
	}
	all := ^uint64(0)
	for i := range m.Threads {
		th := &m.Threads[i]
		queue := p.Thread(int(th.TID)).NotTaken(th.Pending)
		th.Pending = append(th.Pending[:len(th.Pending)-len(queue)], leave(queue, th.Mask)...)
		all &= th.Mask
	}
	m.Pending = leave(m.Pending, all)
	return !slices.ContainsFunc(left, func(sig int) bool { return overdue&abi.SigBit(sig) != 0 || m.Pends(sig) })
}
