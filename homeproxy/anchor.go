package homeproxy

import (
	"slices"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// This file handles system calls with an address in anchored memory: shared memory that stays at
// home (decision 0035).

// pointers is how many leading arguments of a Guest call can be addresses.
const pointers = 5

// pointerMask returns a bit mask of the row's arguments that can be addresses.
func (r *Row) pointerMask() (mask uint32) {
	for i, a := range r.Args {
		if a.Kind >= Ptr {
			mask |= 1 << i
		}
	}
	if slices.ContainsFunc(r.Subs, func(s Sub) bool { return s.Args != nil }) {
		return low32
	}
	return mask
}

// notifyAnchored emits a jump to notify for calls with an address in rs. The BPF register X must
// hold the call's pointerMask.
func (a *assembler) notifyAnchored(rs []mem.Range, notify label) {
	for arg := range uint8(pointers) {
		address, skip := a.newLabel(), a.newLabel()
		a.emit(bpfTxa, 0)
		a.emit(bpfAnd, 1<<arg)
		a.jeq(0, skip, address)
		a.place(address)
		for _, r := range rs {
			// BPF compares 32 bits at a time. If a range crosses a multiple of 4 GiB, only the
			// upper half of the address is compared, to keep the program short. The agent
			// recognizes the calls that are notified needlessly.
			first, last := r.Start>>32, (r.End-1)>>32
			high, above, next := a.newLabel(), a.newLabel(), a.newLabel()
			a.emit(bpfLdAbs, argLow(arg)+4)
			if first == last {
				a.jeq(uint32(first), high, next)
				a.place(high)
				a.emit(bpfLdAbs, argLow(arg))
				first, last = r.Start, r.End-1
			}
			a.jge(uint32(first), above, next)
			a.place(above)
			a.branch(bpfJgt, uint32(last), next, notify)
			a.place(next)
		}
		a.place(skip)
	}
}

// Names reports whether an address in args satisfies the predicate is.
func (r *Row) Names(args [6]uint64, is func(mem.Addr) bool) bool {
	for i, a := range r.argsOf(args) {
		if a.Kind >= Ptr && is(mem.Addr(args[i])) {
			return true
		}
	}
	return false
}

// Writes reports whether an output buffer that Gather has found satisfies the predicate is.
func (c *Call) Writes(is func(mem.Range) bool) bool {
	return slices.ContainsFunc(c.outs, func(o Out) bool { return is(mem.Range{Start: o.Addr, End: o.Addr + mem.Addr(o.Len)}) })
}

// PlainFutex reports whether a futex call is a simple wait or wake at its first address. A shadow
// can make such calls. timed says that the fourth argument is the address of a struct timespec.
func PlainFutex(args [6]uint64) (timed, ok bool) {
	switch futexOp(args) {
	case futexWait, futexWaitBitset:
		return args[3] != 0, true
	case futexWake, futexWakeBitset:
		return false, true
	}
	return false, false
}

// IsRelativeWait reports whether a futex call waits for a duration, and not until a time.
func IsRelativeWait(args [6]uint64) bool { return futexOp(args) == futexWait && args[3] != 0 }

// WaitsAtFutex reports whether a call waits at a futex until a signal interrupts it.
func WaitsAtFutex(nr uint32, args [6]uint64) bool {
	const futex, waitv, wait = 202, 449, 455
	return nr == waitv || nr == wait || nr == futex && (futexOp(args) == futexWait || futexOp(args) == futexWaitBitset)
}

// FutexResult converts the result of the shadow's futex call. A signal ends a wait as it would in
// the kernel, even if home has not begun the wait.
func FutexResult(args [6]uint64, ret int64) int64 {
	timed, _ := PlainFutex(args)
	switch {
	case !WaitsAtFutex(abi.SysFutex, args), ret != -eintr && !abi.IsRestart(ret):
		return ret
	case timed:
		return -abi.ERestartNoHnd
	}
	return -abi.ERestartSys
}

const futexWait, futexWake, futexWakeBitset, futexPrivate = 0, 1, 10, 128

func futexOp(args [6]uint64) uint32 { return uint32(args[1]) &^ (futexPrivate | futexRealtime) }
