package guest

import (
	"encoding/binary"

	"mosix/homeproxy/hostend"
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

const sysRtSigsuspend = 130

// suspend makes the held thread t call rt_sigsuspend if its call c is unfinished and the call's own
// mask unblocks a pending signal.
func (g *Guest) suspend(c *hostend.Call, t *tracer.Thread) error {
	if ret := int64(t.Regs.RAX); c.OwnMask == nil || !abi.IsRestart(ret) && ret != -int64(kern.EINTR) || t.Regs.OrigRAX != uint64(c.Nr) && t.Regs.OrigRAX != abi.SysRestartSyscall {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !c.AdmitsItself(g.signalsLocked(t.TID)) {
		return nil
	}
	at := stub.SuspendedOff + t.TID%stub.SuspendedCalls*stub.SuspendedSize
	r := &t.Regs
	for i, x := range []uint64{*c.OwnMask, uint64(c.Nr), r.RDI, r.RSI} {
		binary.LittleEndian.PutUint64(g.Region.B[at+8*i:], x)
	}
	r.RAX, r.OrigRAX, r.RIP = sysRtSigsuspend, abi.NoCall, r.RIP-2
	r.RDI, r.RSI = uint64(g.Region.Addr(at)), 8
	g.machine.EndBlock(c.TID)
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
