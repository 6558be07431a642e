package homeproxy

import (
	"slices"

	"mosix/internal/mem"
)

// System calls that name anchored memory: shared memory that stays at home (decision 0035).

// notifyAnchored emits a jump to notify for calls with an address of rs among their arguments.
func (a *assembler) notifyAnchored(rs []mem.Range, notify label) {
	const pointers = 5 // no call of class Guest has one in its last argument
	for _, r := range rs {
		for from := r.Start; from < r.End; from = from | low32 + 1 { // BPF compares 32 bits
			last := min(r.End-1, from|low32)
			for arg := range uint8(pointers) {
				high, above, next := a.newLabel(), a.newLabel(), a.newLabel()
				a.emit(bpfLdAbs, argLow(arg)+4)
				a.jeq(uint32(from>>32), high, next)
				a.place(high)
				a.emit(bpfLdAbs, argLow(arg))
				a.jge(uint32(from), above, next)
				a.place(above)
				a.branch(bpfJgt, uint32(last), next, notify)
				a.place(next)
			}
		}
	}
}

// Names reports whether is returns true for an argument of this very call that is an address.
func (r *Row) Names(args [6]uint64, is func(mem.Addr) bool) bool {
	for i, a := range r.argsOf(args) {
		if a.Kind >= Ptr && is(mem.Addr(args[i])) {
			return true
		}
	}
	return false
}

// Writes reports whether is returns true for the address of an output that Gather has found.
func (c *Call) Writes(is func(mem.Addr) bool) bool {
	return slices.ContainsFunc(c.outs, func(o Out) bool { return is(o.Addr) })
}

// PlainFutex reports whether a futex call only waits at its first address, or wakes threads there. A
// shadow makes such calls. timed says that the fourth argument is the address of a struct timespec.
func PlainFutex(args [6]uint64) (timed, ok bool) {
	const wait, wake, wakeBitset, private = 0, 1, 10, 128
	switch uint32(args[1]) &^ (private | futexRealtime) {
	case wait, futexWaitBitset:
		return args[3] != 0, true
	case wake, wakeBitset:
		return false, true
	}
	return false, false
}
