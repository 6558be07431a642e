package guest

import (
	"encoding/binary"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/internal/wire"
)

// A signal that the guest blocks is pending in the guest. The exception is a signal that the
// process can read from a signalfd: it is pending at home, where that descriptor is. Calls that ask
// for pending signals check the guest first, and then home.

// never is the mask of the signals that cannot be blocked.
const never = uint64(1)<<(abi.SIGKILL-1) | 1<<(abi.SIGSTOP-1)

// SetSignalFDs adds set to the mask of signals that the process can read from a signalfd.
func (g *Guest) SetSignalFDs(set uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.signals.fds |= set
}

// pendingSignalsLocked serves a call that asks for pending signals, if some are pending here.
// Otherwise the call goes home.
func (g *Guest) pendingSignalsLocked(c *call, row *homeproxy.Row, args [6]uint64) step {
	var b [8]byte
	setAt := args[0]
	switch c.nr {
	case abi.SysRtSigpending:
		return g.forwardLocked(c, row, args) // addPending completes home's result
	case abi.SysSignalfd, abi.SysSignalfd4:
		setAt = args[1]
	}
	if n, err := g.ReadMemory(mem.Addr(setAt), b[:]); err != nil || n != len(b) {
		return g.forwardLocked(c, row, args) // home's kernel returns EFAULT
	}
	set := binary.LittleEndian.Uint64(b[:]) &^ never
	g.releaseTimersLocked()
	st := g.signalState(c.host)
	if c.nr == abi.SysRtSigtimedwait {
		c.awaits = set
	} else {
		g.signals.fds |= set
		set &= st.blocked
	}
	if g.signals.pendingHere(c, st)&set == 0 {
		return g.forwardLocked(c, row, args)
	}
	return hold(func() { g.takeSignals(c, args, set) })
}

// takeSignals stops the thread of c and takes pending signals that are in set. rt_sigtimedwait gets
// one signal as its result. For a new signalfd, all these signals go home, where the descriptor can
// read them. Without a result the thread repeats the call.
func (g *Guest) takeSignals(c *call, args [6]uint64, set uint64) {
	g.atStop(c, func(t *tracer.Thread) error {
		if t.Regs.OrigRAX != uint64(c.nr) && t.Regs.OrigRAX != abi.SysRestartSyscall {
			return nil
		}
		private, err := kern.PeekSiginfo(t.TID, false)
		if err != nil {
			return err
		}
		own := 0
		for i := range private {
			if abi.SigBit(private[i].Signo())&set != 0 {
				own++
			}
		}
		var back []wire.Returned
		for {
			ret, si, err := g.dequeue(t, set)
			if err != nil || ret < 0 {
				g.giveBack(back)
				return err
			}
			if c.nr != abi.SysRtSigtimedwait {
				back = append(back, wire.Returned{TID: c.tid, Process: own <= 0, Info: si})
				own--
				continue
			}
			g.mu.Lock()
			defer g.mu.Unlock()
			if g.timers.taken(&si); args[1] != 0 {
				if n, err := g.WriteMemory(mem.Addr(args[1]), si[:]); err != nil || n != len(si) {
					ret = -int64(kern.EFAULT)
				}
			}
			t.Regs.RAX, t.Regs.OrigRAX = uint64(ret), abi.NoCall
			g.endBlockLocked(c.tid)
			return nil
		}
	})
}

// dequeue makes the held thread t take one pending signal of set. ret is the signal's number, or a
// negative errno. The caller holds traceMu.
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

// giveBack sends signals home, where they become pending.
func (g *Guest) giveBack(back []wire.Returned) {
	if len(back) == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.link.Masks(g.masksLocked(), back) {
		for _, r := range back { // home is out of reach: the signals wait in the inbox
			g.signals.waiting = append(g.signals.waiting, signal{tid: r.TID, info: r.Info, process: r.Process})
		}
		return
	}
	for _, r := range back { // only a thread that is in no call can queue a signal at home
		tid := r.TID
		if r.Process {
			tid = g.Leader
		}
		if c := g.calls[tid]; c != nil && c.atHome() {
			g.cancelLocked(c)
		}
	}
}

// masksLocked returns, by home TID, the signals that each thread blocks.
func (g *Guest) masksLocked() map[id.HomePID]uint64 {
	out := make(map[id.HomePID]uint64, g.threads.count())
	for tid, host := range g.threads.numbers {
		out[tid] = g.signalState(host).blocked
	}
	return out
}

// Pends sends the current signal masks of all threads to home. It is called when signals are
// pending at home because the last reported masks block them.
func (g *Guest) Pends() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.leaving && g.running {
		g.link.Masks(g.masksLocked(), nil)
	}
}

// blockedByLocked reports whether sig is blocked: by thread tid or, for a signal to the process, by every
// thread.
func (g *Guest) blockedByLocked(tid id.HomePID, process bool, sig int) bool {
	if host := g.threads.of(tid).host; !process && host != 0 {
		return g.signalState(host).blocked&abi.SigBit(sig) != 0
	}
	for _, host := range g.threads.numbers {
		if g.signalState(host).blocked&abi.SigBit(sig) == 0 {
			return false
		}
	}
	return true
}

// pendingHere returns the signals for the thread of c that are pending in the guest or will be queued there.
func (in *inbox) pendingHere(c *call, st signalState) uint64 { return st.pending | in.forThread(c.tid) }

// addPendingLocked adds the signals that are pending here to the result of rt_sigpending.
func (g *Guest) addPendingLocked(c *call, res *homeproxy.Result) {
	st := g.signalState(c.host)
	local := g.signals.pendingHere(c, st) & st.blocked
	for i := range res.Out {
		for k := range res.Out[i].Data {
			if k < 8 {
				res.Out[i].Data[k] |= byte(local >> (8 * k))
			}
		}
	}
}

// hasSignal reports whether the thread of c, which is in a forwarded call, has a signal to take
// here. That is a pending signal that the thread neither blocks nor ignores, or one that it awaits
// in rt_sigtimedwait.
func (c *call) hasSignal(st signalState) bool {
	if c.ownMaskAdmits(st) {
		return true
	}
	return st.pending&(^st.blocked&^st.ignored|c.awaits) != 0
}
