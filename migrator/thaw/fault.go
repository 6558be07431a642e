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
// A guest that blocks the fault signal dies on its host. So does a guest whose stack has no room for
// the handler. Only a takeover then gives it a core file.
//
// On another kind of processor the guest always gets that handler for SIGILL, even if the program has its own.
// The instruction is then executed at home (decision 0026). SIGSEGV may be caught too (decision 0047).

// catch gives the guest our handlers for the signals that l names, and unblocks them in the threads of m.
func (g *Guest) catch(l stub.Lacking, m *image.Process) error {
	r := g.P.Region
	*r.Lacking() = l
	r.Header().Faulting |= l.Caught()
	for i := range m.Threads {
		if th := &m.Threads[i]; BlocksCaught(r, th.Mask) {
			if err := unblock(r, th, g.tids[th.TID]); err != nil {
				return err
			}
		}
	}
	return nil
}

// BlocksCaught reports whether an instruction that belongs at home would kill a thread with this mask here.
func BlocksCaught(g *region.Region, mask uint64) bool {
	return mask&g.Lacking().Caught() != 0 && !ofRuntime(mask)
}

// ofRuntime reports whether mask blocks signals 32 and 33. Only a C library or a language runtime
// sets such a mask, and only for a moment.
func ofRuntime(mask uint64) bool {
	const cancel, setXID = 32, 33 // SIGCANCEL and SIGSETXID; libc's sigprocmask never blocks them
	both := abi.SigBit(cancel) | abi.SigBit(setXID)
	return mask&both == both
}

// Many libraries start threads that block all signals. On a host the caught signals are
// unblocked in such a thread, and blocked again at home. Region.Unblocked lists these threads. No
// handler can run in them, so no signal frame contains a mask that must be corrected. The guest
// goes home before such a thread reads or changes its mask, or creates a thread that inherits the
// mask.

// unblock unblocks the caught signals in thread th, whose TID on this host is tid.
func unblock(g *region.Region, th *image.Thread, tid int) error {
	if !abi.BlocksAll(th.Mask) {
		return fmt.Errorf("thread %d blocks SIGILL or SIGSEGV; the agent needs them on this processor", th.TID)
	}
	for i := range g.Unblocked() {
		if e := &g.Unblocked()[i]; e.Load() == 0 {
			e.Store(uint32(tid))
			th.Mask &^= g.Lacking().Caught()
			return nil
		}
	}
	return fmt.Errorf("more than %d threads block SIGILL or SIGSEGV; the agent needs them on this processor", stub.Unblocked)
}

// IsUnblocked reports whether a thread, whose TID on this host is tid, blocks the caught signals at home but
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
// our fault handler if the guest may dump core or the host lacks instructions (see catch). An
// init must crash at home too, because it ignores the signal that would end its shadow.
func action(p *tracer.Process, m *image.Process, s int, home bool) abi.SigAction {
	a := m.Actions[s]
	if home {
		return a
	}
	i := slices.Index(abi.Faults[:], s)
	h, l := p.Region.Header(), p.Region.Lacking()
	caught := i >= 0 && h.Faulting&abi.SigBit(s) != 0
	if i >= 0 && (caught || a.Handler == abi.SigDfl && (m.Limits[kern.LimitCore][0] != 0 || m.PID == 1)) {
		h.Faulting |= abi.SigBit(s)
		h.FaultActions[i] = a
		ours := faultAction(p.Region)
		if s == abi.SIGSEGV && l.Host&stub.OtherFaults != 0 {
			ours.Handler = uint64(p.Region.At(p.Region.Code.At.Front))
			if a.Handler > abi.SigIgn { // the program's handler gets our frame
				ours.Flags, ours.Restorer = a.Flags&^abi.SAResetHand|abi.SASiginfo, a.Restorer
			}
		}
		return ours
	}
	if HandlerBlocksCaught(p.Region, a) {
		for sig, handled := range handledBy(l) {
			if a.Mask&l.Caught()&abi.SigBit(sig) != 0 {
				*handled |= abi.SigBit(s)
			}
		}
		a.Mask &^= l.Caught()
	}
	return a
}

func handledBy(l *stub.Lacking) map[int]*uint64 {
	return map[int]*uint64{abi.SIGILL: &l.Handled, abi.SIGSEGV: &l.HandledSEGV}
}

// HandlerBlocksCaught is like BlocksCaught for the time in which the action a runs.
func HandlerBlocksCaught(g *region.Region, a abi.SigAction) bool {
	return a.Handler > abi.SigIgn && a.Mask&g.Lacking().Caught() != 0
}

// OwnActions puts the guest's own signal actions into its image. It replaces our fault handlers,
// and adds the caught signals to the masks from which they were removed.
func OwnActions(g *region.Region, m *image.Process) {
	for sig, handled := range handledBy(g.Lacking()) {
		for s := 1; s < len(m.Actions); s++ {
			if *handled&abi.SigBit(s) != 0 {
				m.Actions[s].Mask |= abi.SigBit(sig)
			}
		}
	}
	for i, s := range abi.Faults {
		if at := mem.Addr(m.Actions[s].Handler); at == g.At(g.Code.At.Fault) || at == g.At(g.Code.At.Front) {
			m.Actions[s] = g.Header().FaultActions[i]
		}
	}
}

// OwnSignals returns the pending signals of a guest's thread without a general protection fault that this
// processor may have caused. If it is the program's own, the instruction faults again.
func OwnSignals(g *region.Region, pending []abi.Siginfo) []abi.Siginfo {
	const siKernel = 0x80
	return slices.DeleteFunc(pending, func(si abi.Siginfo) bool {
		return g.Lacking().Host&stub.OtherFaults != 0 && si.Signo() == abi.SIGSEGV && si.Code() == siKernel
	})
}

// Offsets in a signal frame. The frame consists of a return address, a struct ucontext that
// contains a struct sigcontext, and a struct siginfo.
const (
	frameContext = 8
	frameStack   = frameContext + 16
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
	code := mem.Range{Start: p.Region.At(p.Region.Code.At.Fault), End: p.Region.At(p.Region.Code.At.FrontEnd)}
	for _, t := range p.Held() {
		if at := mem.Addr(t.Regs.RIP); at < code.Start || at > code.End {
			continue
		}
		own, err := kern.GetXState(t.TID)
		if err != nil {
			return err
		}
		frame := t.Regs.RSP
		if mem.Addr(t.Regs.RIP) > p.Region.At(p.Region.Code.At.Front) {
			frame = t.Regs.RBX
		}
		var b [frameSize]byte
		if n, err := p.ReadMemory(mem.Addr(frame), b[:]); err != nil || n < len(b) {
			continue
		}
		word := func(off int) uint64 { return binary.LittleEndian.Uint64(b[off:]) }
		if saved, err := savedAt(p, mem.Addr(word(frameFP))).Like(own); err != nil || kern.SetXState(t.TID, saved) != nil {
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
		if word(frameStack+8)&abi.SSAutoDisrm != 0 { // our signal has disarmed the alternate stack
			if _, err := t.MustBatch("sigaltstack", []stub.Call{tracer.NewCall(abi.SysSigaltstack, frame+frameStack, 0)}); err != nil {
				return err
			}
		}
	}
	return nil
}
