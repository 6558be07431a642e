package thaw

import (
	"fmt"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/internal/xsave"
)

// SignalStack is the size of an alternate signal stack that has room for the registers of every
// processor: SIGSTKSZ of the C libraries.
const SignalStack = 8192

// restoreRegisters gives the stopped thread t, and the signal frames on its stacks, the extended registers of th.
func restoreRegisters(t *tracer.Thread, th *image.Thread, as role) error {
	own, err := kern.GetXState(t.TID)
	if err != nil {
		return err
	}
	regs, left := xsave.Area(th.XState), uint64(0)
	if as != asOriginal && th.Alt.Flags&abi.SSDisable == 0 && own.FrameSize() > regs.FrameSize() && th.Alt.Size < SignalStack {
		return fmt.Errorf("the alternate signal stack of thread %d has %d bytes, too few for the registers that this processor saves there (%d bytes)",
			th.TID, th.Alt.Size, own.FrameSize())
	}
	if as == asGuest && t.Proc.Region.Lacking().Host&stub.OtherFaults != 0 {
		left = regs.Holds(xsave.Apart &^ own.Sets()) // see rejoin
	}
	if regs, err = regs.Without(left).Like(own); err != nil {
		return err
	}
	err = eachFrame(t.Proc, &th.Regs, func(b []byte, i int, at mem.Addr) error {
		fp := mem.Addr(le.Uint64(b[i+frameToFP:]))
		saved := savedAt(t.Proc, fp)
		if saved == nil || saved.Suits(regs) {
			return nil
		} else if left != 0 { // home would not learn that the handler's return has changed them
			return fmt.Errorf("thread %d is in a signal handler: %w", th.TID, xsave.ErrLacking)
		}
		saved, err := saved.Like(regs)
		if err != nil {
			return err
		}
		return putAside(t, at+frameToFP, fp, saved)
	})
	if err != nil {
		return err
	}
	return kern.SetXState(t.TID, regs)
}

// savedAt returns the registers to which fpstate of a signal frame points, or nil if it only looks like a frame.
func savedAt(p *tracer.Process, fp mem.Addr) xsave.Area {
	return xsave.OfFrame(stackAbove(p, fp, make([]byte, xsave.MostBytes)))
}

// A frame has no room for the registers of another processor. They get memory of their own, which stays in the
// process. It begins with asideMark, and has the registers at asideOff.
const (
	asideMark = "mosix: registers of a signal frame"
	asideOff  = 0xd40
)

// putAside lets the field fpstate, whose value is fp, point to regs.
func putAside(t *tracer.Thread, field, fp mem.Addr, regs xsave.Area) error {
	at, b := fp-asideOff, make([]byte, asideOff)
	if string(stackAbove(t.Proc, at, b[:len(asideMark)])) != asideMark {
		defer t.Roomy()()
		fresh, err := t.MustCall("mmap", abi.SysMmap, 0, asideOff+xsave.MostBytes, abi.ProtRead|abi.ProtWrite, abi.MapPrivate|abi.MapAnonymous, ^uint64(0), 0)
		if err != nil {
			return err
		}
		at = mem.Addr(fresh)
	}
	copy(b, asideMark)
	if _, err := t.Proc.WriteMemory(at, append(b, regs.Frame()...)); err != nil {
		return err
	}
	_, err := t.Proc.WriteMemory(field, le.AppendUint64(nil, uint64(at)+asideOff))
	return err
}

// rejoin converts the registers in m, which comes from a host, for home. It adds those that the host lacks
// from the record in the shadow's region g.
func rejoin(g *region.Region, m *image.Process, own xsave.Area) error {
	if len(m.Threads) == 0 || xsave.Area(m.Threads[0].XState).Suits(own) {
		return nil
	}
	record, err := image.Decode(g.Record())
	if err != nil {
		return fmt.Errorf("read the record of process %d: %w", m.PID, err)
	}
	for i := range m.Threads {
		th, before := &m.Threads[i], own
		for _, x := range record.Members[0].Threads {
			if x.TID == th.TID {
				before = x.XState
			}
		}
		if th.XState, err = xsave.Area(th.XState).Like(before); err != nil {
			return fmt.Errorf("thread %d: %w", th.TID, err)
		}
	}
	return nil
}
