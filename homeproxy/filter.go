package homeproxy

import (
	"slices"

	"mosix/internal/mem"
)

// Return values of a seccomp filter.
const (
	RetAllow  = 0x7fff0000
	RetNotify = 0x7fc00000
	RetNoSys  = 0x00050000 | enosys
)

// Offsets in struct seccomp_data. The filter never reads the instruction pointer, at offset 8. That
// address proves nothing, because a guest can jump to any code.
const (
	dataNr   = 0
	dataArch = 4
	dataArgs = 16
	x32Bit   = 0x40000000
)

// ArchAMD64 is AUDIT_ARCH_X86_64, the architecture to which the table's call numbers belong.
const ArchAMD64 = 0xc000003e

// FilterOptions adapt a filter to its host. They can only make the filter stricter.
type FilterOptions struct {
	// Notify lists calls that go to the agent although their class is Guest, such as clock_gettime
	// on a kernel without time namespaces.
	Notify []uint32
	// Anchored lists the memory that stays at home. Calls with an address in it are notified.
	Anchored []mem.Range
	// Judged reports whether a filter of the process itself must judge a call. It is nil if there is none.
	Judged func(nr uint32) bool
}

// Filter returns the seccomp program of a guest. It allows exactly the calls of class Guest, and
// checks their arguments if the row has conditions. Every other call causes a notification. That
// includes unknown numbers and calls of another architecture (int $0x80), which the process makes
// at home. An x32 call returns ENOSYS, as on a kernel without x32.
func Filter(opts FilterOptions) []SockFilter { return filterOf(table, opts) }

// filterOf is Filter for the given rows, which must be sorted by call number.
func filterOf(rows []Row, opts FilterOptions) []SockFilter {
	a := &assembler{anchored: len(opts.Anchored) > 0}
	allow, notify, nosys := a.newLabel(), a.newLabel(), a.newLabel()

	native, calls := a.newLabel(), a.newLabel()
	a.emit(bpfLdAbs, dataArch)
	a.jeq(ArchAMD64, native, notify)
	a.place(native)
	a.emit(bpfLdAbs, dataNr)
	if opts.Judged != nil {
		a.jge(x32Bit, notify, calls)
	} else {
		a.jge(x32Bit, nosys, calls)
	}
	a.place(calls)

	var open []*Row
	for i := range rows {
		if rows[i].canBe(Guest) && !slices.Contains(opts.Notify, rows[i].Nr) && (opts.Judged == nil || !opts.Judged(rows[i].Nr)) {
			open = append(open, &rows[i])
		}
	}
	if len(open) == 0 {
		a.jump(notify)
	} else {
		a.search(open, allow, notify)
	}

	a.place(allow)
	if a.anchored {
		a.notifyAnchored(opts.Anchored, notify)
	}
	a.ret(RetAllow)
	a.place(notify)
	a.ret(RetNotify)
	a.place(nosys)
	a.ret(RetNoSys)
	return a.assemble()
}

// search emits a binary search for the call number in the BPF register A.
func (a *assembler) search(rows []*Row, allow, notify label) {
	if len(rows) == 1 {
		found := a.newLabel()
		a.jeq(rows[0].Nr, found, notify)
		a.place(found)
		a.judge(rows[0], allow, notify)
		return
	}
	mid := len(rows) / 2
	upper, lower := a.newLabel(), a.newLabel()
	a.jge(rows[mid].Nr, upper, lower)
	a.place(lower)
	a.search(rows[:mid], allow, notify)
	a.place(upper)
	a.search(rows[mid:], allow, notify)
}

// judge emits the BPF equivalent of Row.Classify for r.
func (a *assembler) judge(r *Row, allow, notify label) {
	verdict := func(c Class) label {
		if c == Guest {
			return allow
		}
		return notify
	}
	if a.anchored {
		a.emit(bpfLdx, r.pointerMask())
	}
	for _, rule := range r.Rules {
		next := a.newLabel()
		for _, c := range rule.Conds {
			a.check(c, next)
		}
		a.jump(verdict(rule.Class))
		a.place(next)
	}
	if len(r.Subs) > 0 {
		a.emit(bpfLdAbs, argLow(uint8(r.By)))
		for _, s := range r.Subs {
			next := a.newLabel()
			a.jeq(s.Sel, verdict(s.Class), next)
			a.place(next)
		}
	}
	a.jump(verdict(r.Class))
}

// check emits the test of c. The code falls through if c holds, and otherwise jumps to fail.
func (a *assembler) check(c Cond, fail label) {
	if high := uint32(c.Mask >> 32); high != 0 {
		a.load(argLow(c.Arg)+4, high)
		ok := a.newLabel()
		a.jeq(uint32(c.Vals[0]>>32), ok, fail)
		a.place(ok)
	}
	a.load(argLow(c.Arg), uint32(c.Mask))
	ok := a.newLabel()
	for i, v := range c.Vals {
		next := fail
		if i < len(c.Vals)-1 {
			next = a.newLabel()
		}
		a.jeq(uint32(v), ok, next)
		if next != fail {
			a.place(next)
		}
	}
	a.place(ok)
}

// load emits code that loads the word at off into the register A and applies mask.
func (a *assembler) load(off, mask uint32) {
	a.emit(bpfLdAbs, off)
	if mask != low32 {
		a.emit(bpfAnd, mask)
	}
}

func argLow(arg uint8) uint32 { return dataArgs + 8*uint32(arg) }
