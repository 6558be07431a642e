package guest

import (
	"encoding/binary"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// Calls such as ppoll have a signal mask of their own. A signal that only this mask lets in ends
// the call, and its handler runs under this mask. When it returns, the thread has its old mask
// again. Home's kernel ends the call. Then the guest's kernel makes rt_sigsuspend with the same
// mask, and does the rest.

const (
	sysPselect6     = 270
	sysPpoll        = 271
	sysRtSigsuspend = 130
)

// ownMask finds the signal mask of the call in its inputs.
func (c *call) ownMask(req *homeproxy.Request) {
	blob := func(at uint64, n int) []byte {
		for _, b := range req.In {
			if uint64(b.Addr) == at && len(b.Data) == n {
				return b.Data
			}
		}
		return nil
	}
	var b []byte
	switch c.nr {
	case sysPpoll:
		b = blob(c.c.Args[3], 8)
	case abi.SysEpollPwait, abi.SysEpollPwait2:
		b = blob(c.c.Args[4], 8)
	case sysPselect6:
		if pair := blob(c.c.Args[5], 16); pair != nil {
			b = blob(binary.LittleEndian.Uint64(pair), 8)
		}
	}
	if b != nil {
		c.own, c.hasOwn = binary.LittleEndian.Uint64(b)&^never, true
	}
}

// ownMaskAdmits reports whether a signal is pending here that the call's own mask does not block.
func (c *call) ownMaskAdmits(st signalState) bool {
	return c.hasOwn && st.pending&^c.own&^st.ignored != 0
}

// aim finds signals for the process that reached the thread of c at home, and that only the call's
// own mask lets in. It turns them into signals for this thread.
func (c *call) aim(sigs []signal) {
	for i := range sigs {
		if c != nil && c.hasOwn && sigs[i].tid == c.tid && c.own&abi.SigBit(sigs[i].info.Signo()) == 0 {
			sigs[i].process = false
		}
	}
}

// suspend makes the held thread t call rt_sigsuspend if its call c is unfinished and only the
// call's own mask lets a pending signal in.
func (g *Guest) suspend(c *call, t *tracer.Thread, ret int64) error {
	if !c.hasOwn || !abi.IsRestart(ret) && ret != -int64(kern.EINTR) || t.Regs.OrigRAX != uint64(c.nr) && t.Regs.OrigRAX != abi.SysRestartSyscall {
		return nil
	}
	if !c.ownMaskAdmits(g.signalState(c.host)) {
		return nil
	}
	at := stub.SuspendedOff + t.TID%stub.SuspendedCalls*stub.SuspendedSize
	r := &t.Regs
	for i, x := range []uint64{c.own, uint64(c.nr), r.RDI, r.RSI} {
		binary.LittleEndian.PutUint64(g.Region.B[at+8*i:], x)
	}
	r.RAX, r.OrigRAX, r.RIP = sysRtSigsuspend, abi.NoCall, r.RIP-2
	r.RDI, r.RSI = uint64(g.Region.Addr(at)), 8
	g.mu.Lock()
	defer g.mu.Unlock()
	g.threads.of(c.tid).restartBlock = 0
	g.threads.of(c.tid).until = 0
	return nil
}

// unsuspend undoes this for held threads that are in, or just before, such an rt_sigsuspend: its
// mask is in memory that only this host has. The signal interrupts their own call when they repeat
// it.
func (g *Guest) unsuspend(ts ...*tracer.Thread) {
	for _, t := range ts {
		r := &t.Regs
		at := mem.Addr(r.RDI) - g.Region.Addr(0)
		if at < stub.SuspendedOff || at >= stub.SuspendedOff+stub.SuspendedCalls*stub.SuspendedSize || at%stub.SuspendedSize != 0 {
			continue
		}
		word := func(i mem.Addr) uint64 { return binary.LittleEndian.Uint64(g.Region.B[at+8*i:]) }
		switch {
		case r.OrigRAX == sysRtSigsuspend: // in rt_sigsuspend
			r.OrigRAX = word(1)
		case r.OrigRAX == abi.NoCall && r.RAX == sysRtSigsuspend: // just before it
			r.RAX = word(1)
		default:
			continue
		}
		r.RDI, r.RSI = word(2), word(3)
	}
}
