package guest

import (
	"encoding/binary"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// A signal that the guest blocks is pending in the guest. The exception is a signal that the
// process can read from a signalfd: it is pending at home, where that descriptor is. Calls that ask
// for pending signals check the guest first, and then home.

// never is the mask of the signals that cannot be blocked.
const never = uint64(1)<<(abi.SIGKILL-1) | 1<<(abi.SIGSTOP-1)

// pendingSignalsLocked serves a call that asks for pending signals, if some are pending here.
// Otherwise the call goes home.
func (g *Guest) pendingSignalsLocked(c *call, args [6]uint64) step {
	var b [8]byte
	setAt := args[0]
	switch c.Nr {
	case abi.SysRtSigpending:
		return g.forwardLocked(c) // addPending completes home's result
	case abi.SysSignalfd, abi.SysSignalfd4:
		setAt = args[1]
	}
	if n, err := g.ReadMemory(mem.Addr(setAt), b[:]); err != nil || n != len(b) {
		return g.forwardLocked(c) // home's kernel returns EFAULT
	}
	set := binary.LittleEndian.Uint64(b[:]) &^ never
	st := g.signalsLocked(c.host)
	if c.Nr == abi.SysRtSigtimedwait {
		c.Awaits = set
	} else {
		g.machine.SignalFDs(set)
		set &= st.Blocked
	}
	if (st.Pending|g.machine.Coming(c.TID))&set == 0 {
		return g.forwardLocked(c)
	} else if c.Awaits == 0 { // the new descriptor must read them
		return hostend.ComeHome("signalfd")
	}
	return c.stop(func(t *tracer.Thread) error { return g.takeSignal(c, t) })
}

// takeSignal ends the rt_sigtimedwait c of the held thread t with a pending signal. Without one the thread repeats
// the call.
func (g *Guest) takeSignal(c *call, t *tracer.Thread) error {
	if t.Regs.OrigRAX != uint64(c.Nr) && t.Regs.OrigRAX != abi.SysRestartSyscall {
		return nil
	}
	ret, si, err := g.dequeue(t, c.Awaits)
	if err != nil || ret < 0 {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.machine.Taken(&si); c.Args[1] != 0 && !g.copiesOut(c.Args[1], si[:]) {
		ret = -int64(kern.EFAULT)
	}
	t.Regs.RAX, t.Regs.OrigRAX = uint64(ret), abi.NoCall
	g.machine.EndBlock(c.TID)
	return nil
}

// dequeue makes the held thread t take one pending signal of set. ret is the signal's number, or a
// negative errno. The caller has the right to trace.
func (g *Guest) dequeue(t *tracer.Thread, set uint64) (ret int64, si abi.Siginfo, err error) {
	const setOff, infoOff, zeroOff = 4096, 4096 + 64, 4096 + 256
	b := g.Region.Scratch()
	binary.LittleEndian.PutUint64(b[setOff:], set)
	clear(b[zeroOff : zeroOff+16])
	at := func(off int) uint64 { return uint64(g.Region.Addr(stub.ScratchOff + off)) }
	defer g.limitInjection(t.TID)()
	g.injecting(t.TID, true)
	ret, err = t.Call(abi.SysRtSigtimedwait, at(setOff), at(infoOff), at(zeroOff), 8)
	g.injecting(t.TID, false)
	copy(si[:], b[infoOff:])
	return ret, si, err
}

func (g *Guest) injecting(host int, yes bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.threads.onHost(host).injecting = yes
}

// addPendingLocked adds the signals that are pending here to the result of rt_sigpending.
func (g *Guest) addPendingLocked(c *call, res *homeproxy.Result) {
	st := g.signalsLocked(c.host)
	local := (st.Pending | g.machine.Coming(c.TID)) & st.Blocked
	for _, b := range res.Out {
		for k := range min(len(b.Data), 8) {
			b.Data[k] |= byte(local >> (8 * k))
		}
	}
}
