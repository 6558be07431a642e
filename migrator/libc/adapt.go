package libc

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// Need says how the code of a process must change before it runs on a processor with other registers.
type Need struct {
	// Sets are the only register sets that the loader may save, as bits of XCR0. With 0 it stays as it is.
	Sets uint64
	// Narrow lets the string functions do without AVX-512 and RTM.
	Narrow bool
	// Optional leaves unknown code as it is. A portable program saves registers only for TLSDESC.
	Optional bool
}

// ErrUnknown says that the code of a process cannot be adapted.
var ErrUnknown = errors.New("mosix does not know its C library or loader")

// Patch is a change of code.
type Patch struct {
	at       mem.Addr
	old, new []byte
	reach    mem.Addr // a thread that is less than so many bytes past at depends on the old code
}

// Disturbs reports whether the patch must wait for a thread that stands at rip, or returns there.
func (x Patch) Disturbs(rip uint64) bool { return mem.Addr(rip) > x.at && mem.Addr(rip) < x.at+x.reach }

// Apply changes the code of p, whose threads are all stopped.
func (x Patch) Apply(p *tracer.Process) error {
	_, err := p.WriteMemory(x.at, x.new)
	return err
}

// Patches returns the changes that process p still needs. as lists its areas. The process need not be stopped.
func (n Need) Patches(p *tracer.Process, as []image.Area) (due []Patch, err error) {
	all, err := n.patches(p.PID, as)
	if n.Optional && errors.Is(err, ErrUnknown) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for _, x := range all {
		now := make([]byte, len(x.new))
		switch _, err := p.ReadMemory(x.at, now); {
		case err != nil:
			return nil, fmt.Errorf("read the code of process %d at %v: %w", p.PID, x.at, err)
		case bytes.Equal(now, x.new):
		case bytes.Equal(now, x.old):
			due = append(due, x)
		default:
			return nil, fmt.Errorf("%w: the code at %v differs from its file", ErrUnknown, x.at)
		}
	}
	return due, nil
}

var knownMasks findings[Patch]

func (n Need) patches(pid int, as []image.Area) (all []Patch, err error) {
	const atBase = 7
	auxv, err := procfs.Default.Auxv(pid)
	if err != nil {
		return nil, err
	}
	loader, libs := codeOf(as, "ld-linux", "ld-2."), codeOf(as, "libc.so.6", "libc-2.")
	searched := loader
	if base, _ := auxv.Get(atBase); base == 0 { // a static program has a loader for dlopen
		searched = append(program(pid, as), loader...)
	} else if len(loader)+len(codeOf(as, "ld-musl")) == 0 { // musl binds at the start, and has no variants of functions
		return nil, fmt.Errorf("%w: the loader is neither that of glibc nor that of musl", ErrUnknown)
	}
	glibc := false
	for _, a := range searched {
		path := procfs.Default.MapFile(pid, a.Range)
		masks, err := knownMasks.in(path, a, func() ([]Patch, error) {
			if a.Len() > mostCode {
				return nil, fmt.Errorf("%w: it has more than %d MiB of code", ErrUnknown, mostCode>>20)
			}
			code, err := readCode(pid, path, a)
			if err != nil {
				return nil, err
			}
			return masksIn(code)
		})
		if err != nil {
			return nil, err
		}
		for _, x := range masks {
			if glibc = true; n.Sets != 0 {
				x.at, x.new = x.at+a.Start, le.AppendUint32(slices.Clone(x.old[:1]), le.Uint32(x.old[1:])&uint32(n.Sets))
				all = append(all, x)
			}
		}
	}
	switch {
	case len(loader) > 0 && !glibc:
		return nil, fmt.Errorf("%w: %s saves registers in an unknown way", ErrUnknown, loader[0].Name)
	case !n.Narrow || !glibc:
		return all, nil
	case len(loader) == 0 || len(libs) == 0:
		return nil, fmt.Errorf("%w: glibc is linked statically, or is not loaded yet", ErrUnknown)
	}
	for _, a := range libs {
		jumps, err := twinsOf(pid, loader[0], a)
		if err != nil {
			return nil, err
		}
		for _, x := range jumps {
			x.at += a.Start
			all = append(all, x)
		}
	}
	return all, nil
}

// masksIn finds each XSAVE, XSAVEC and XRSTOR at the stack pointer. It returns the MOVL before each, which
// names the register sets.
func masksIn(code []byte) (masks []Patch, err error) {
	const movSize, near = 5, 96
	for _, op := range []string{"\x0f\xae\x64\x24", "\x0f\xc7\x64\x24", "\x0f\xae\x6c\x24"} {
		for at := range occurrences(code, op) {
			from := max(0, at-near)
			mov := from + bytes.LastIndex(code[from:at], []byte{0x31, 0xd2}) - movSize // XORL DX, DX
			if mov < from || code[mov] != 0xb8 || code[mov+1]&0xe6 != 0xe6 {
				return nil, fmt.Errorf("%w: it saves registers in an unknown way, at offset %#x of its code", ErrUnknown, at)
			}
			masks = append(masks, Patch{at: mem.Addr(mov), old: slices.Clone(code[mov:][:movSize]), reach: mem.Addr(at + 1 - mov)})
		}
	}
	return masks, nil
}
