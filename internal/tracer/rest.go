package tracer

import (
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
)

// While the agent turns a process into a shadow or back, neither the program nor the stub's loop may
// run. So the threads rest: if the agent dies, they pause in the region until the next agent comes.
// One request cannot change registers and mask. Between the two, a handler of the program may run. It
// finds the program's stack. The thread then blocks its signals itself: see entryToRest.

const restMask = ^uint64(0)

// restAt returns the address of the stub's endless pause, behind the trap of a single call.
func (p *Process) restAt() mem.Addr { return p.Region.At(p.Code.At.Single) + syscallSize + 1 }

// pauseCallAt returns the address of the syscall instruction in that pause.
func (p *Process) pauseCallAt() mem.Addr {
	const movSize = 5 // MOV $pause, EAX
	return p.restAt() + movSize
}

// callAt returns the address of the syscall instruction for a call that ends with a syscall-exit-stop.
// A shadow uses that of the endless pause, so the thread rests if this agent dies. A trap would kill it,
// because such a call blocks SIGTRAP. A guest needs the trap: its pause would never end.
func (p *Process) callAt() mem.Addr {
	if p.guest || p.Region.Header().State == stub.StatePlanted {
		return p.Region.At(p.Code.At.Single)
	}
	return p.pauseCallAt()
}

// entryToRest changes r so that a thread blocks all signals, and then pauses. Otherwise handlers would keep running
// after the death of this agent. The next one would take a thread in a handler for one that runs its program, and
// remove the region into which that handler returns.
func (p *Process) entryToRest(r abi.Regs) *abi.Regs {
	const sigBlock, setSize = 0, 8
	const setOff = stub.ScratchSize - setSize
	le.PutUint64(p.Region.Scratch()[setOff:], restMask)
	r.SetCall(abi.SysRtSigprocmask, sigBlock, uint64(p.Region.Addr(stub.ScratchOff+setOff)), 0, setSize)
	r.RIP = uint64(p.pauseCallAt())
	return &r
}

// Rest gives the held thread the registers and the mask of a thread that rests.
func (t *Thread) Rest() error {
	if err := kern.SetRegs(t.TID, t.Proc.entryToRest(t.Regs)); err != nil {
		return gone(err)
	}
	t.Regs.RIP, t.Regs.OrigRAX = uint64(t.Proc.restAt()), abi.NoCall
	t.Regs.RSP = uint64(t.Proc.Region.Addr(stub.ScratchOff)) // for the trap of an injected call
	return t.SetMask(restMask)
}

// Rests reports whether the held thread rests.
func (t *Thread) Rests() bool {
	at := mem.Addr(t.Regs.RIP)
	return at >= t.Proc.restAt() && at < t.Proc.Region.At(t.Proc.Code.At.Batch)
}

// Wake gives a resting thread the program's registers and mask. It stays held.
func (t *Thread) Wake(own abi.Regs, mask uint64) error {
	if err := kern.SetRegs(t.TID, t.Proc.entryToRest(own)); err != nil {
		return gone(err)
	}
	if err := t.SetMask(mask); err != nil {
		return err
	}
	t.dirty = false
	return t.SetRegs(own)
}
