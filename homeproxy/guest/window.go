package guest

import (
	"mosix/internal/abi"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/migrator/thaw"
)

// For a write that this agent answers, the processor must switch to the agent and back; on a busy
// machine both wait for it. So while home has not confirmed earlier writes, the guest's own code
// adds further ones to the same buffer (see thaw.Window). Each call that reaches this agent, each
// signal and each answer to writes ends this: then the agent takes the writes over.

// openWindow lets the guest add writes by itself, if the next one would be answered here. The
// caller holds mu.
func (g *Guest) openWindow() {
	b := &g.behind
	most := min(behindSize, b.room-b.sent)
	if g.used.host == nil || g.threads.count() != 1 || b.to.nr != abi.SysWrite || b.seq == 0 || b.next >= most || b.closing || len(b.waiting) > 0 ||
		g.leaving || g.halted || g.threads.of(b.to.tid).stopping || !g.signals.empty() || g.isEnding() {
		return
	}
	w := thaw.WindowOf(g.Region)
	if w.Busy() {
		return
	}
	w.Open(uint32(b.to.fd), g.bufferAt(b.which), b.next, most)
}

// closeWindow ends this, and takes over the writes that the guest has added. The caller holds mu.
func (g *Guest) closeWindow() {
	if g.Region == nil || g.Borrows() { // after vfork the window is its parent's
		return
	}
	w, b := thaw.WindowOf(g.Region), &g.behind
	w.Null(-1)
	used := w.Close(g.bufferAt(b.which))
	if used == 0 {
		return
	}
	if used > b.next && used <= behindSize {
		b.next = used
		g.behindLog().set(b)
	}
	w.Forget()
}

// bufferAt returns the guest's address of a buffer of writes.
func (g *Guest) bufferAt(i int) mem.Addr {
	return g.Region.Addr(stub.WritesOff + logData + i*behindSize)
}
