package guest

import (
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// exec sends an execve home. If the call succeeds, the process runs at home and this guest ends. If
// it fails, the thread continues here. The caller holds mu.
func (g *Guest) exec(c *call, name string, args [6]uint64) {
	st := g.signalState(c.host)
	if g.threads.count() > 1 || st.pending != 0 || len(g.signals.waiting) > 0 {
		// Home's kernel must deal with the other threads and the pending signals.
		g.comeHome(c, name)
		return
	}
	if g.interruptedLocked(c.host) {
		g.repeatLater(c)
		return
	}
	memory := anchorCheck{Guest: g}
	e, errno, ok := homeproxy.GatherExec(c.nr, args, &memory, stub.SlotDataSize/2)
	switch {
	case errno != 0 && !memory.met:
		g.finish(c, -int64(errno))
		return
	case !ok, memory.met:
		g.comeHome(c, name)
		return
	}
	e.Heard, e.Mask = g.link.Heard(), st.blocked
	c.exec = true
	g.dispatch(c, e.Request())
}

// execTries limits how often home is asked again to execute a program for a guest that uses its
// parent's memory. Such a guest must not go home. There its writes to memory, such as the error
// code for posix_spawn, would not reach the parent.
const execTries = 400

// execAgain sends the execve c home again after 5 ms. The caller holds mu.
func (g *Guest) execAgain(c *call) {
	again := int64(-abi.ERestartNoInt)
	c.seq, c.answer = 0, &again // the answer if the thread is stopped during the pause
	g.startAfter(5*time.Millisecond, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.calls[c.tid] == c && c.answer == &again && !g.interruptedLocked(c.host) {
			c.answer = nil
			g.dispatch(c, c.req)
		}
	})
}

// executed handles home's answer to a failed execve. A successful execve has no answer. The caller
// holds mu.
func (g *Guest) executed(c *call, res homeproxy.Result) {
	if res.Ret == homeproxy.Unserved {
		if c.tries++; c.tries < execTries && g.Borrows() {
			g.execAgain(c)
			return
		}
		g.comeHome(c, homeproxy.Lookup(c.nr).Name)
		return
	}
	if res.Ret >= 0 || abi.IsRestart(res.Ret) {
		res.Ret = -int64(kern.EINVAL) // a correct home never sends such a result
	}
	g.finish(c, res.Ret)
}
