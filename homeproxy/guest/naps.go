package guest

import (
	"encoding/binary"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// A short sleep runs on this host. Go programs sleep a hundred times a second, and a round trip to
// home takes as long as many of these sleeps. If a move interrupts such a sleep, the sleep starts
// again from its beginning. That takes no longer than the move itself.

// shortSleep is the longest sleep that runs on this host.
const shortSleep = 20 * time.Millisecond

// isShortSleep reports whether a call is a short sleep, which the guest's kernel makes.
func (g *Guest) isShortSleep(c *call, args [6]uint64) bool {
	if c.nr != abi.SysNanosleep || c.restart || c.until != 0 {
		return false
	}
	var b [16]byte
	if n, err := g.ReadMemory(mem.Addr(args[0]), b[:]); err != nil || n != len(b) {
		return false // home's kernel returns EFAULT
	}
	sec, ns := binary.LittleEndian.Uint64(b[:]), binary.LittleEndian.Uint64(b[8:])
	return sec == 0 && ns <= uint64(shortSleep)
}

// restartShortSleeps makes held threads repeat their short sleeps from the beginning, unless a
// handler runs. Only this host's kernel knows the remaining time of these sleeps. undo lets them
// continue instead.
func (g *Guest) restartShortSleeps(ts ...*tracer.Thread) (undo func()) {
	was := map[*abi.Regs]uint64{}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range ts {
		r := &t.Regs
		if int64(r.RAX) != -abi.ERestartBlock || g.threads.onHost(t.TID).hasBlock() {
			// The thread was not interrupted in a sleep, or home's kernel continues the call.
			continue
		}
		// restart_syscall also continues futex waits, which this agent does not see. And an earlier
		// agent may have let the sleep begin.
		sleeps := r.Args() == g.threads.onHost(t.TID).shortSleep || !homeproxy.WaitsAtFutex(abi.SysFutex, r.Args())
		if r.OrigRAX == abi.SysNanosleep || r.OrigRAX == abi.SysRestartSyscall && sleeps {
			was[r], r.OrigRAX, r.RAX = r.OrigRAX, abi.SysNanosleep, ^uint64(abi.ERestartNoHnd-1)
		}
	}
	return func() {
		for r, nr := range was {
			r.OrigRAX, r.RAX = nr, ^uint64(abi.ERestartBlock-1)
		}
	}
}
