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

// Calls such as ppoll have a signal mask of their own. A signal that only this mask unblocks ends
// the call, and its handler runs under this mask. When the handler returns, the thread has its old
// mask again. For a guest, home's kernel ends the call. The thread then calls rt_sigsuspend with
// the same mask, so the guest's kernel runs the handler and restores the old mask.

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

// aim turns signals for the process into signals for the thread of c. It does so for those that
// reached this thread at home and that the call's own mask does not block.
func (c *call) aim(sigs []signal) {
	for i := range sigs {
		if c != nil && c.hasOwn && sigs[i].tid == c.tid && c.own&abi.SigBit(sigs[i].info.Signo()) == 0 {
			sigs[i].process = false
		}
	}
}

// suspend makes the held thread t call rt_sigsuspend if its call c is unfinished and the call's own
// mask unblocks a pending signal.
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
	g.endBlockLocked(c.tid)
	return nil
}

// unsuspend undoes suspend for held threads that are in, or just before, the call of rt_sigsuspend.
// The mask of that call is in the region, which only this host has. When such a thread repeats its
// original call, the signal interrupts that call.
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
		case r.OrigRAX == abi.NoCall && r.RAX == sysRtSigsuspend: // just before rt_sigsuspend
			r.RAX = word(1)
		default:
			continue
		}
		r.RDI, r.RSI = word(2), word(3)
	}
}
