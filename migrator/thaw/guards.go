package thaw

import (
	"errors"
	"fmt"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// OlderKernel is a fault point for tests. When armed with an error, it makes this host act as if
// its kernel were older. The host then lacks guard pages (Linux 6.13) and rseq sizes other than
// FirstRseq (6.3). It may also lose the answer to a system call (fixed in 6.18).
var OlderKernel = fault.Register("older-kernel")

func lacks(p *feature.Probe) bool {
	return OlderKernel.Hit() != nil || errors.Is(p.Err(), feature.ErrNotSupported)
}

// installCalls returns the system calls that install the guard pages guards in the areas as. The
// kernel refuses guard pages in locked memory, so the calls unlock such ranges first, and lock them
// again afterwards.
func installCalls(as []image.Area, guards []mem.Range) (calls []stub.Call) {
	const onFault = 1
	for _, r := range guards {
		a := image.Find(as, r.Start)
		locked := a != nil && a.Advice.Has(image.Locked)
		if locked {
			calls = append(calls, tracer.NewCall(abi.SysMunlock, uint64(r.Start), r.Len()))
		}
		calls = append(calls, tracer.NewCall(abi.SysMadvise, uint64(r.Start), r.Len(), abi.MadvGuardInstall))
		if locked {
			calls = append(calls, tracer.NewCall(abi.SysMlock2, uint64(r.Start), r.Len(), onFault))
		}
	}
	return calls
}

// guard installs the guard pages of the process, or stand-ins if this kernel has no guard pages.
func guard(l *tracer.Thread, as []image.Area, guards []mem.Range) error {
	if len(guards) == 0 {
		return nil
	}
	if !lacks(feature.GuardPages) {
		_, err := l.MustBatch("guard pages", installCalls(as, guards))
		return err
	}
	byProt := map[uint8][]mem.Range{}
	for _, r := range guards {
		a := image.Find(as, r.Start)
		if a == nil || a.File {
			return fmt.Errorf("the process has guard pages in a mapped file, at %v: this host's kernel does not support them", r)
		}
		byProt[a.Prot] = append(byProt[a.Prot], r)
	}
	for prot, rs := range byProt {
		if err := standForGuards(l, prot, rs); err != nil {
			return err
		}
	}
	return nil
}

// standForGuards maps an empty memfd with PROT_NONE over each range of rs, in place of guard pages.
// The ranges lie in areas with protection prot. See image.GuardName.
func standForGuards(l *tracer.Thread, prot uint8, rs []mem.Range) error {
	const cloexec = 1
	at, b := scratchAt(l.Proc, 0)
	copy(b, append([]byte(image.GuardName(prot)), 0))
	fd, err := l.MustCall("memfd_create", abi.SysMemfdCreate, at, cloexec)
	if err != nil {
		return err
	}
	var calls []stub.Call
	for _, r := range rs {
		calls = append(calls, tracer.NewCall(abi.SysMmap, uint64(r.Start), r.Len(), abi.ProtNone, abi.MapPrivate|abi.MapFixed, fd, 0))
	}
	calls = append(calls, tracer.NewCall(abi.SysClose, fd))
	_, err = l.MustBatch("stand-ins for guard pages", calls)
	return err
}

// unguard removes the guard pages guards from a shadow, as far as they lie in its areas. The guest
// may have changed its guard pages while it was away.
func unguard(l *tracer.Thread, as []image.Area, guards []mem.Range) error {
	gone := mem.Subtract(guards, image.Ranges(as))
	var calls []stub.Call
	for _, r := range mem.Subtract(guards, gone) {
		calls = append(calls, tracer.NewCall(abi.SysMadvise, uint64(r.Start), r.Len(), abi.MadvGuardRemove))
	}
	_, err := l.MustBatch("removal of the shadow's guard pages", calls)
	return err
}

// FirstRseq is the original size of an rseq area, in bytes, which every kernel accepts. Kernels
// before Linux 6.3 accept no other size.
const FirstRseq = 32

// OneRseqSize reports whether this host's kernel accepts only FirstRseq.
func OneRseqSize() bool { return lacks(feature.RseqSizes) }

// rseqCall returns the system call that registers the rseq area of a thread with size bytes.
func rseqCall(th *image.Thread, size uint32) stub.Call {
	return tracer.NewCall(abi.SysRseq, th.Rseq, uint64(size), 0, uint64(th.RseqSig))
}

// widenRseq gives the rseq areas of m's threads the sizes that they had when the process left home,
// from the record of the shadow. A host with an old kernel has registered them with FirstRseq.
func widenRseq(g *region.Region, m *image.Process) {
	f, err := image.Decode(g.Record())
	if err != nil || len(f.Members) == 0 {
		return // without a record, the original sizes are unknown
	}
	for i := range m.Threads {
		th := &m.Threads[i]
		for _, old := range f.Members[0].Threads {
			if old.TID == th.TID && old.Rseq == th.Rseq && th.RseqSize == FirstRseq {
				th.RseqSize = old.RseqSize
			}
		}
	}
}
