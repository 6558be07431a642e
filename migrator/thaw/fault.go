package thaw

import (
	"encoding/binary"
	"fmt"
	"slices"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// A faulting instruction can kill its process with a core dump. Home cannot write the core file
// while the memory is on the host. So a guest that may dump core gets our handler for each fault
// signal that it does not handle. The handler makes a system call that does not exist, which brings
// the guest home. At home the thread executes the instruction and faults again, and home's kernel
// writes the core file.
//
// A guest that blocks the fault signal dies on its host without a core file. So does a guest whose
// stack has no room for the handler.
//
// If home's processor has instructions that this host lacks, the guest always gets that handler for
// SIGILL, even if the program has its own handler. The instruction is then executed at home
// (decision 0026).

// catchIllegal marks SIGILL as a signal for which the guest of region g gets our handler, whatever
// its own action is.
func catchIllegal(g *region.Region) {
	g.Header().Faulting |= abi.SigBit(abi.SIGILL)
	g.Lacking().Host = 1
}

// blocksIllegal reports whether a missing instruction would kill a thread with this mask here,
// because it blocks SIGILL. A mask that also blocks signals 32 and 33 does not count, because a C
// library or Go's runtime sets it only for a moment (see OfRuntime).
func blocksIllegal(mask uint64) bool {
	return mask&abi.SigBit(abi.SIGILL) != 0 && !OfRuntime(mask)
}

// OfRuntime reports whether mask blocks signals 32 and 33. Only a C library or a language runtime
// sets such a mask, and only for a moment.
func OfRuntime(mask uint64) bool {
	const cancel, setXID = 32, 33 // SIGCANCEL and SIGSETXID; libc's sigprocmask never blocks them
	both := abi.SigBit(cancel) | abi.SigBit(setXID)
	return mask&both == both
}

// Many libraries start threads that block all signals. On a host that lacks instructions SIGILL is
// unblocked in such a thread, and blocked again at home. Region.Unblocked lists these threads. No
// handler can run in them, so no signal frame contains a mask that must be corrected. The guest
// goes home before such a thread reads or changes its mask, or creates a thread that inherits the
// mask.

// unblockIllegal unblocks SIGILL in thread th, whose TID on this host is tid.
func unblockIllegal(g *region.Region, th *image.Thread, tid int) error {
	if !abi.BlocksAll(th.Mask) {
		return fmt.Errorf("thread %d blocks SIGILL; the agent needs that signal to notice instructions that this processor lacks", th.TID)
	}
	for i := range g.Unblocked() {
		if e := &g.Unblocked()[i]; e.Load() == 0 {
			e.Store(uint32(tid))
			th.Mask &^= abi.SigBit(abi.SIGILL)
			return nil
		}
	}
	return fmt.Errorf("more than %d threads block SIGILL; the agent needs that signal to notice instructions that this processor lacks", stub.Unblocked)
}

// IsUnblocked reports whether a thread, whose TID on this host is tid, blocks SIGILL at home but
// not here.
func IsUnblocked(g *region.Region, tid int) bool {
	for i := range g.Unblocked() {
		switch g.Unblocked()[i].Load() {
		case 0:
			return false
		case uint32(tid):
			return true
		}
	}
	return false
}

// ForgetUnblocked removes an exiting thread from Region.Unblocked, because its TID may be reused.
func ForgetUnblocked(g *region.Region, tid int) {
	const none = ^uint32(0) // 0 would end the list
	for i := range g.Unblocked() {
		if g.Unblocked()[i].Load() == 0 || g.Unblocked()[i].CompareAndSwap(uint32(tid), none) {
			return
		}
	}
}

// faultAction returns the signal action with our handler. It blocks all signals, because the thread
// must run no more of its program on this host.
func faultAction(g *region.Region) abi.SigAction {
	return abi.SigAction{Handler: uint64(g.At(g.Code.At.Fault)), Flags: abi.SASiginfo | abi.SAOnStack | abi.SANoDefer | abi.SARestorer,
		Restorer: uint64(g.At(g.Code.At.Restorer)), Mask: ^uint64(0)}
}

// action returns the action that process p gets for signal s. This is the program's own action, or
// our fault handler if the guest may dump core or the host lacks instructions (see catchIllegal). An
// init must crash at home too, because it ignores the signal that would end its shadow.
func action(p *tracer.Process, m *image.Process, s int, home bool) abi.SigAction {
	a := m.Actions[s]
	if home {
		return a
	}
	i := slices.Index(abi.Faults[:], s)
	h := p.Region.Header()
	caught := i >= 0 && h.Faulting&abi.SigBit(s) != 0
	if i >= 0 && (caught || a.Handler == abi.SigDfl && (m.Limits[kern.LimitCore][0] != 0 || m.PID == 1)) {
		h.Faulting |= abi.SigBit(s)
		h.FaultActions[i] = a
		return faultAction(p.Region)
	}
	// With SIGILL blocked, an instruction that the host lacks would kill the guest in this handler.
	if BlocksIllegalIn(p.Region, a) {
		p.Region.Lacking().Handled |= abi.SigBit(s)
		a.Mask &^= abi.SigBit(abi.SIGILL)
	}
	return a
}

// BlocksIllegalIn reports whether a is a handler that blocks SIGILL, and the host lacks
// instructions that the guest may use.
func BlocksIllegalIn(g *region.Region, a abi.SigAction) bool {
	return g.Lacking().Host != 0 && a.Handler != abi.SigDfl && a.Handler != abi.SigIgn && a.Mask&abi.SigBit(abi.SIGILL) != 0
}

// OwnActions puts the guest's own signal actions into its image. It replaces our fault handlers,
// and adds SIGILL to the masks from which it was removed.
func OwnActions(g *region.Region, m *image.Process) {
	for s := range m.Actions {
		if s > 0 && g.Lacking().Handled&abi.SigBit(s) != 0 {
			m.Actions[s].Mask |= abi.SigBit(abi.SIGILL)
		}
	}
	for i, s := range abi.Faults {
		if m.Actions[s].Handler == faultAction(g).Handler {
			m.Actions[s] = g.Header().FaultActions[i]
		}
	}
}

// Offsets in a signal frame. The frame consists of a return address, a struct ucontext that
// contains a struct sigcontext, and a struct siginfo.
const (
	frameContext = 8
	frameMachine = frameContext + 40 // struct sigcontext, which begins with R8
	frameFP      = frameMachine + 184
	frameMask    = frameMachine + 256
	frameInfo    = frameMask + 8
	frameSize    = frameInfo + len(abi.Siginfo{})
)

// Refault moves every stopped thread that is in our fault handler back to the instruction that
// faulted, with its registers and its mask. If the signal was sent by a process, it is queued
// again. A thread that has jumped to the handler without a signal frame is not changed. It goes
// home like any other thread, and faults at home.
func Refault(p *tracer.Process) error {
	code := mem.Range{Start: p.Region.At(p.Region.Code.At.Fault), End: p.Region.At(p.Region.Code.At.FaultEnd)}
	for _, t := range p.Held() {
		if at := mem.Addr(t.Regs.RIP); at < code.Start || at > code.End {
			continue
		}
		own, err := kern.GetXState(t.TID)
		if err != nil {
			return err
		}
		var b [frameSize]byte
		if n, err := p.ReadMemory(mem.Addr(t.Regs.RSP), b[:]); err != nil || n < len(b) {
			continue
		}
		word := func(off int) uint64 { return binary.LittleEndian.Uint64(b[off:]) }
		if n, err := p.ReadMemory(mem.Addr(word(frameFP)), own); err != nil || n < len(own) || kern.SetXState(t.TID, own) != nil {
			continue
		}
		r := &t.Regs
		for i, to := range []*uint64{&r.R8, &r.R9, &r.R10, &r.R11, &r.R12, &r.R13, &r.R14, &r.R15, &r.RDI, &r.RSI, &r.RBP, &r.RBX, &r.RDX, &r.RAX, &r.RCX, &r.RSP, &r.RIP, &r.EFlags} {
			*to = word(frameMachine + 8*i)
		}
		r.OrigRAX, t.Mask = abi.NoCall, word(frameMask)
		var si abi.Siginfo
		copy(si[:], b[frameInfo:])
		if si.Code() <= 0 && slices.Contains(abi.Faults[:], si.Signo()) {
			t.Stash = append(t.Stash, si)
		}
	}
	return nil
}
