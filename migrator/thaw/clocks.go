package thaw

import (
	"encoding/binary"
	"errors"
	"fmt"

	"mosix/internal/abi"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// PatchClocks makes the guest's vDSO return home's realtime: clock_gettime, gettimeofday and time
// jump to code in the region. offset is home's realtime minus home's monotonic clock, in
// nanoseconds. A guest without a vDSO (vdso is 0) makes system calls instead. In a copy of home's
// vDSO the kernel's data pages are empty, so clock_getres is patched to make a system call.
func PatchClocks(p *tracer.Process, vdso mem.Addr, offset int64) error {
	h := p.Region.Header()
	h.RealOffset, h.ClockCount, h.Clock[0] = offset, 0, stub.ClockLine{Offset: offset}
	if vdso == 0 {
		return nil
	}
	v, err := vdsoOf(p)
	if err != nil {
		return err
	}
	entries, _, err := clockEntries(p, v)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if len(e.patch) > jumpSize || e.size < jumpSize {
			return fmt.Errorf("%s of home's vDSO has %d bytes, too few for the jump to the corrected clock", e.name, e.size)
		}
		if _, err := p.WriteMemory(e.at, e.patch); err != nil {
			return fmt.Errorf("correct %s: %w", e.name, err)
		}
	}
	return fillHook(p, v)
}

const jumpSize = 12

// clockEntry is a vDSO function that is replaced: patch is written over its start, and jumps to
// code in the region.
type clockEntry struct {
	name  string
	at    mem.Addr
	size  uint64
	patch []byte
	code  mem.Range
}

// clockEntries finds the vDSO functions that read realtime, and in a copied vDSO also clock_getres.
// others are the ranges of getrandom and getcpu. It parses the kernel's original vDSO image,
// because a guest can overwrite its own pages.
func clockEntries(p *tracer.Process, vdso foundVDSO) (out []clockEntry, others []mem.Range, err error) {
	syms, err := vdso.symbols()
	if err != nil {
		return nil, nil, fmt.Errorf("read the vDSO's symbols: %w", err)
	}
	at := p.Code.At
	to := map[string]mem.Range{
		"__vdso_clock_gettime": {Start: at.Clock, End: at.Day},
		"__vdso_gettimeofday":  {Start: at.Day, End: at.Time},
		"__vdso_time":          {Start: at.Time, End: at.Fault - 8},
	}
	for _, s := range syms {
		e := clockEntry{name: s.Name, at: vdso.at.Start + mem.Addr(s.Value), size: s.Size}
		if s.Value > vdso.at.Len() || s.Size > vdso.at.Len()-s.Value {
			return nil, nil, fmt.Errorf("%s lies outside of the vDSO", s.Name)
		}
		code, ok := to[s.Name]
		switch {
		case ok && p.Region == nil: // the caller needs only the addresses
			delete(to, s.Name)
		case ok:
			delete(to, s.Name)
			e.code = mem.Range{Start: p.Region.At(code.Start), End: p.Region.At(code.End)}
			e.patch = append(binary.LittleEndian.AppendUint64([]byte{0x48, 0xb8}, uint64(e.code.Start)), 0xff, 0xe0) // movabs $entry, %rax; jmp *%rax
		case vdso.copied && s.Name == "__vdso_clock_getres":
			e.patch = []byte{0xb8, abi.SysClockGetres & 0xff, 0, 0, 0, 0x0f, 0x05, 0xc3} // mov $nr, %eax; syscall; ret
		case s.Name == "__vdso_getrandom" || s.Name == "__vdso_getcpu":
			others = append(others, mem.Range{Start: e.at, End: e.at + mem.Addr(e.size)})
			continue
		default:
			continue
		}
		out = append(out, e)
	}
	for name := range to {
		return nil, nil, fmt.Errorf("home's vDSO has no %s: a guest would see the host's clock", name)
	}
	return out, others, nil
}

// Rewinder remembers where the clock code of a process is. It is valid while the process has the same areas.
type Rewinder struct{ entries []clockEntry }

// Rewind restarts every stopped thread that is in the region's clock code, because that code does
// not exist at home. The thread returns to the start of the vDSO function, with its original
// arguments. Rewind also corrects signal frames that would return into that code.
func (w *Rewinder) Rewind(p *tracer.Process) error {
	if w.entries == nil {
		v, err := vdsoOf(p)
		if errors.Is(err, errNoVDSO) {
			return nil // the process has unmapped its vDSO, so there is nothing to rewind
		}
		if err != nil {
			return err
		}
		if w.entries, _, err = clockEntries(p, v); err != nil {
			return err
		}
	}
	for _, t := range p.Held() {
		r := &t.Regs
		if rewind(w.entries, &r.RIP, &r.RDI, &r.RSI, r.R8, r.R10) {
			r.OrigRAX = abi.NoCall
		}
		if err := rewindFrames(p, w.entries, r); err != nil {
			return err
		}
	}
	return nil
}

// rewind corrects one set of registers, and reports whether rip was in the patched clock code.
func rewind(entries []clockEntry, rip, rdi, rsi *uint64, r8, r10 uint64) bool {
	const saved = 6 // size of the two instructions that save the arguments in R8 and R10
	for _, e := range entries {
		at := mem.Addr(*rip)
		switch {
		case e.code.Contains(at):
			if at >= e.code.Start+saved {
				*rdi, *rsi = r8, r10
			}
		case at <= e.at || at >= e.at+jumpSize:
			continue
		}
		*rip = uint64(e.at)
		return true
	}
	return false
}

// rewindFrames corrects the signal frames of a thread whose signal interrupted a clock function. These
// functions call no other function, so their addresses appear on a stack only as the RIP of a
// signal frame. Such an address may remain from an old, partly overwritten frame. isFrame detects
// that case, and the stack is not changed.
func rewindFrames(p *tracer.Process, entries []clockEntry, r *abi.Regs) error {
	const toR8, toR10, toRDI, toRSI = 128, 112, 64, 56 // offsets below RIP in struct sigcontext
	return eachFrame(p, r, func(b []byte, i int, at mem.Addr) error {
		rip, rdi, rsi := le.Uint64(b[i:]), le.Uint64(b[i-toRDI:]), le.Uint64(b[i-toRSI:])
		if rip < uint64(p.Region.Base) || !rewind(entries, &rip, &rdi, &rsi, le.Uint64(b[i-toR8:]), le.Uint64(b[i-toR10:])) {
			return nil
		}
		for off, v := range map[mem.Addr]uint64{0: rip, toRDI: rdi, toRSI: rsi} {
			if _, err := p.WriteMemory(at-off, le.AppendUint64(nil, v)); err != nil {
				return err
			}
		}
		return nil
	})
}
