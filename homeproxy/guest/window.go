package guest

import (
	"mosix/internal/abi"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/migrator/thaw"
)

// For each write that this agent answers, the processor must switch to the agent and back. On a
// busy machine, both agent and guest wait for a processor. So while earlier writes are unconfirmed,
// the guest's own code appends further writes to the same buffer (see thaw.Window). This window
// closes at each call that reaches the agent, each signal, and each result of buffered writes. The
// agent then takes over the appended writes.

// openWindow lets the guest add writes by itself, if this agent would answer the next write itself.
// The caller holds mu.
func (g *Guest) openWindow() {
	b := &g.behind
	most := min(behindSize, b.room-b.sent)
	if g.used.host == nil || g.threads.count() != 1 || b.to.nr != abi.SysWrite || b.seq == 0 && !b.gathers() || b.next >= most || b.closing || len(b.waiting) > 0 ||
		g.leaving || g.halted || g.threads.of(b.to.tid).stopping || !g.signals.empty() || g.isEnding() {
		return
	}
	w := thaw.WindowOf(g.Region)
	if w.Busy() {
		return
	}
	w.Open(uint32(b.to.fd), g.bufferAt(b.which), b.next, most)
}

// closeWindow stops the guest from adding writes by itself, and takes over the writes that the
// guest has added. The caller holds mu.
func (g *Guest) closeWindow() {
	if g.Region == nil || g.Borrows() { // a child of vfork has its parent's window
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

// bufferAt returns the address of write buffer i in the guest.
func (g *Guest) bufferAt(i int) mem.Addr {
	return g.Region.Addr(stub.WritesOff + logData + i*behindSize)
}
