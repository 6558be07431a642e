package guest

import (
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/tracer"
)

// partial is a read or write that has transferred n bytes. Its thread repeats the call, which then
// transfers the rest.
type partial struct {
	nr   uint32
	args [6]uint64
	n    uint64
}

func threadOf(m *image.Process, tid id.HomePID) *image.Thread {
	if m == nil {
		return nil
	}
	for i := range m.Threads {
		if m.Threads[i].TID == tid {
			return &m.Threads[i]
		}
	}
	return nil
}

// goOn lets the repeated transfer c continue where it was interrupted before the move.
func (t *thread) goOn(c *call) {
	if p := t.partial; p.n != 0 && p.nr == c.nr && p.args == c.c.Args {
		t.partial = partial{}
		c.c.GoOn(int64(p.n))
	}
}

// Settle ends the partial transfers that held threads would repeat: each call returns the number of
// bytes transferred. The next node does not know that count.
func (g *Guest) Settle(p *tracer.Process) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range p.Held() {
		if x := g.threads.onHost(t.TID).partial; x.n != 0 && int64(t.Regs.RAX) == -abi.ERestartNoInt && uint32(t.Regs.OrigRAX) == x.nr && t.Regs.Args() == x.args {
			t.Regs.RAX = x.n
			g.threads.onHost(t.TID).partial, g.threads.onHost(t.TID).cut = partial{}, x
		}
	}
}

// Unsettle lets held threads that stay on this host continue the transfers that this agent has cut
// short to stop them. A thread that has a signal to handle gets the partial count, as in the kernel.
func (g *Guest) Unsettle(ts ...*tracer.Thread) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range ts {
		own := g.threads.onHost(t.TID)
		x, r := own.cut, &t.Regs
		if own.cut = (partial{}); x.n == 0 || r.RAX != x.n || r.Args() != x.args || r.OrigRAX != uint64(x.nr) && r.OrigRAX != abi.SysRestartSyscall {
			continue
		}
		if st := g.signalState(t.TID); st.pending&^t.Mask&^st.ignored == 0 && len(t.Stash) == 0 {
			own.partial, r.OrigRAX, r.RAX = x, uint64(x.nr), ^uint64(abi.ERestartNoInt-1)
		}
	}
}

// undisturbedLocked reports whether a partly done transfer may continue: neither a signal nor a timeout
// has ended it.
func (g *Guest) undisturbedLocked(c *call) bool {
	if c.expired || g.leaving || g.holding || g.halted || g.threads.onHost(c.host).stopping || g.signals.ends() || !g.signals.empty() {
		return false
	}
	st := g.signalState(c.host)
	return st.pending&^st.blocked&^st.ignored == 0
}
