package thaw

import (
	"fmt"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// piece is a part of a wanted area. Either the process has nothing mapped there (cur is nil), or
// all of it is in the current area cur.
type piece struct {
	image.Area // the wanted area, cut to the range of this piece
	cur        *image.Area
}

// pieces divides the wanted areas at the borders of the current ones. Both lists must be ascending.
func pieces(cur, want []image.Area) []piece {
	var out []piece
	j := 0
	for _, w := range want {
		at := w.Start
		for j < len(cur) && cur[j].End <= at {
			j++
		}
		for k := j; k < len(cur) && cur[k].Start < w.End; k++ {
			x := w.Intersect(cur[k].Range)
			if x.Start > at {
				out = append(out, piece{w.At(mem.Range{Start: at, End: x.Start}), nil})
			}
			out = append(out, piece{w.At(x), &cur[k]})
			at = x.End
		}
		if at < w.End {
			out = append(out, piece{w.At(mem.Range{Start: at, End: w.End}), nil})
		}
	}
	return out
}

// stays reports whether the memory that the process has at p can be kept for the wanted area.
func (p *piece) stays() bool {
	return p.cur != nil && p.Stays(*p.cur, p.Range)
}

// unmapCalls returns the calls that unmap memory outside of the areas want.
func unmapCalls(cur, want []image.Area) []stub.Call {
	var calls []stub.Call
	for _, r := range mem.Subtract(image.Ranges(cur), mem.Normalize(image.Ranges(want))) {
		calls = append(calls, tracer.NewCall(abi.SysMunmap, uint64(r.Start), r.Len()))
	}
	return calls
}

// mapCall returns the call that maps a, an area of private anonymous memory, with protection prot.
// It replaces existing mappings.
func mapCall(a image.Area, prot uint8) stub.Call {
	flags := uint64(abi.MapPrivate | abi.MapAnonymous | abi.MapFixed)
	if !a.Advice.Has(image.AdviceKnown) || a.Advice.Has(image.NoReserve) {
		flags |= abi.MapNoReserve
	}
	if a.GrowsDown {
		flags |= abi.MapGrowsDown
	}
	return tracer.NewCall(abi.SysMmap, uint64(a.Start), a.Len(), uint64(prot), flags, ^uint64(0), 0)
}

// portions divides mmap calls for more than 1 GiB. With vm.overcommit_memory=0 the kernel refuses a
// mapping that is larger than all memory. It accepts smaller mappings, and merges them into one
// area.
func portions(calls []stub.Call) []stub.Call {
	const most = 1 << 30
	var out []stub.Call
	for _, c := range calls {
		for c.Nr == abi.SysMmap && c.Args[1] > most && c.Args[3]&(abi.MapNoReserve|abi.MapShared|abi.MapGrowsDown) == 0 {
			piece := c
			piece.Args[1] = most
			out = append(out, piece)
			c.Args[0], c.Args[1] = c.Args[0]+most, c.Args[1]-most
			if c.Args[3]&abi.MapAnonymous == 0 {
				c.Args[5] += most
			}
		}
		out = append(out, c)
	}
	return out
}

// explainErrno explains the errno of a call that lays out memory.
func explainErrno(c stub.Call, errno kern.Errno) error {
	if errno == kern.ENOMEM && c.Nr == abi.SysMmap {
		return fmt.Errorf("this node's kernel refuses the mapping (see vm.overcommit_memory and vm.max_map_count): %w", errno)
	}
	return errno
}

// writableProt returns the protection that area a needs while its pages are written.
func writableProt(a image.Area) uint8 {
	switch {
	case a.Prot != abi.ProtNone:
		return a.Prot | abi.ProtWrite
	case a.Shared: // not even /proc/PID/mem can write to a shared PROT_NONE area
		return abi.ProtRead | abi.ProtWrite
	}
	return a.Prot
}

// adviceCalls returns the calls that change the advice for r from have to want. A call fails if the
// kernel does not know its madvise flag.
func adviceCalls(r mem.Range, have, want image.Advice) []stub.Call {
	if !want.Has(image.AdviceKnown) {
		return nil
	}
	var calls []stub.Call
	say := func(advice uint64) {
		calls = append(calls, tracer.NewCall(abi.SysMadvise, uint64(r.Start), r.Len(), advice))
	}
	for _, x := range []struct {
		bit     image.Advice
		yes, no uint64
	}{
		{image.DontFork, abi.MadvDontFork, abi.MadvDoFork}, {image.WipeOnFork, abi.MadvWipeOnFork, abi.MadvKeepOnFork},
		{image.DontDump, abi.MadvDontDump, abi.MadvDoDump},
	} {
		if (have^want)&x.bit != 0 {
			if want.Has(x.bit) {
				say(x.yes)
			} else {
				say(x.no)
			}
		}
	}
	switch more := want &^ have; {
	case more.Has(image.HugePage):
		say(abi.MadvHugePage)
	case more.Has(image.NoHugePage):
		say(abi.MadvNoHugePage)
	}
	switch {
	case (want &^ have).Has(image.Locked):
		calls = append(calls, tracer.NewCall(abi.SysMlock, uint64(r.Start), r.Len()))
	case (have &^ want).Has(image.Locked):
		calls = append(calls, tracer.NewCall(abi.SysMunlock, uint64(r.Start), r.Len()))
	}
	if want.Has(image.LocalNode) {
		calls = append(calls, tracer.NewCall(abi.SysMbind, uint64(r.Start), r.Len(), abi.MpolLocal))
	} else if have.Has(image.LocalNode) && want.Has(image.PolicyKnown) {
		calls = append(calls, tracer.NewCall(abi.SysMbind, uint64(r.Start), r.Len(), abi.MpolDefault))
	}
	if (have^want)&(image.Sequential|image.Random) != 0 {
		switch {
		case want.Has(image.Sequential):
			say(abi.MadvSequential)
		case want.Has(image.Random):
			say(abi.MadvRandom)
		default:
			say(abi.MadvNormal)
		}
	}
	return calls
}

// zapCalls returns the calls that empty ranges. Afterwards their pages are zero, or as in the file.
func zapCalls(rs []mem.Range) []stub.Call {
	var calls []stub.Call
	for _, r := range rs {
		calls = append(calls, tracer.NewCall(abi.SysMadvise, uint64(r.Start), r.Len(), abi.MadvDontNeed))
	}
	return calls
}
