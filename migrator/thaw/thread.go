// Package thaw restores a process from its image: as a guest in namespaces of its own, or in its
// shadow at home. Its one invariant: the program executes nothing before the caller calls Run or
// Back. If the agent dies before that call, the new guest ends, or the shadow stays parked.
package thaw

import (
	"encoding/binary"
	"fmt"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// scratchAt returns the address and the bytes of the region's scratch memory, starting at offset
// off.
func scratchAt(p *tracer.Process, off int) (uint64, []byte) {
	return uint64(p.Region.Addr(stub.ScratchOff + off)), p.Region.Scratch()[off:]
}

// role says in which kind of process an image is restored.
type role int

const (
	asOriginal role = iota // the shadow
	asGuest
	asSuccessor // a new process that continues a checkpoint
)

// restoreProcess restores the process-wide state of a stopped process: memory layout, signal
// actions, membarrier registrations and interval timers. Unless the process is a guest, the caller then
// sets the action for SIGTRAP.
func restoreProcess(l *tracer.Thread, m *image.Process, as role) error {
	home := as == asOriginal
	var recorded [abi.NSig + 1]bool
	if home {
		var err error
		if recorded, err = stillRecorded(l, m); err != nil {
			return err
		}
	}
	at, b := scratchAt(l.Proc, 0)
	w, layout := b, m.Layout
	if as == asGuest {
		layout = layout.Hidden()
	}
	for i, v := range []uint64{layout.StartCode, layout.EndCode, layout.StartData, layout.EndData, layout.StartBrk, layout.Brk,
		layout.StartStack, layout.ArgStart, layout.ArgEnd, layout.EnvStart, layout.EnvEnd} {
		putU64(w[8*i:], v)
	}
	const auxOff, actOff = 256, 4096
	putU64(w[88:], at+auxOff)
	putU32(w[96:], uint32(len(m.Auxv)))
	putU32(w[100:], ^uint32(0)) // keep the executable file
	copy(b[auxOff:], m.Auxv)
	const mapSize = 104
	calls := []stub.Call{tracer.NewCall(abi.SysPrctl, abi.PrSetMM, abi.PrSetMMMap, at, mapSize, 0)}
	for s := 1; s <= abi.NSig; s++ {
		if s == abi.SIGKILL || s == abi.SIGSTOP || s == abi.SIGTRAP && as != asGuest {
			continue
		}
		if home && keepsAction(s, m.Actions[s]) && !recorded[s] {
			continue // the shadow has this action, and setting it again would drop pending signals
		}
		action(l.Proc, m, s, as != asGuest).Put(b[actOff+s*abi.SigActionSize:])
		calls = append(calls, tracer.NewCall(abi.SysRtSigaction, uint64(s), at+actOff+uint64(s)*abi.SigActionSize, 0, 8))
	}
	for bit := uint32(1); bit != 0 && bit <= m.Expedit; bit <<= 1 {
		if m.Expedit&bit != 0 {
			calls = append(calls, tracer.NewCall(abi.SysMembarrier, uint64(bit)))
		}
	}
	if m.NoHuge && !home {
		calls = append(calls, tracer.NewCall(abi.SysPrctl, abi.PrSetTHPDisable, 1))
	}
	const timersOff = 8192
	for i := range m.ITimers {
		for j, v := range m.ITimers[i] {
			putU64(b[timersOff+32*i+8*j:], v)
		}
		calls = append(calls, tracer.NewCall(abi.SysSetitimer, uint64(i+1), at+uint64(timersOff+32*i), 0))
	}
	_, err := l.MustBatch("layout, signal actions and timers", calls)
	return err
}

// keepsAction reports whether a shadow keeps the program's own action a for signal s. It does so
// for ignored signals, which are not recorded.
func keepsAction(s int, a abi.SigAction) bool {
	return a.Handler == abi.SigIgn || a.Handler == abi.SigDfl && abi.DefaultIgnored(s)
}

// stillRecorded finds signals that the process ignores, but that the shadow still records. This
// happens if the process came home in the middle of rt_sigaction, which it then repeats. A signal
// that arrives before the repeated call would run the recorder, which is no longer mapped.
func stillRecorded(l *tracer.Thread, m *image.Process) (out [abi.NSig + 1]bool, err error) {
	at, b := scratchAt(l.Proc, 0)
	var calls []stub.Call
	var signals []int
	for s := 1; s <= abi.NSig; s++ {
		if s != abi.SIGKILL && s != abi.SIGSTOP && keepsAction(s, m.Actions[s]) {
			signals = append(signals, s)
			calls = append(calls, tracer.NewCall(abi.SysRtSigaction, uint64(s), 0, at+uint64(s)*abi.SigActionSize, 8))
		}
	}
	if _, err := l.MustBatch("signal actions of a shadow", calls); err != nil {
		return out, err
	}
	ours := l.Proc.Region.Range()
	for _, s := range signals {
		handler := mem.Addr(binary.LittleEndian.Uint64(b[s*abi.SigActionSize:]))
		out[s] = handler >= ours.Start && handler < ours.End
	}
	return out, nil
}

// exitCalls returns the calls that register the robust list and clear_child_tid of a thread. The kernel
// writes to both when the thread ends.
func exitCalls(th *image.Thread) (calls []stub.Call) {
	if th.Robust != 0 {
		calls = append(calls, tracer.NewCall(abi.SysSetRobustList, th.Robust, th.RobustLen))
	}
	return append(calls, tracer.NewCall(abi.SysSetTidAddress, th.ClearTID))
}

// guestName is what the host's ps shows for each thread of a guest. Its own name may tell what it works on.
const guestName = "mosix-guest"

// restoreThread restores the registers of a stopped thread, and its robust list, clear_child_tid,
// rseq area and alternate signal stack. A new thread also gets its timer slack and its name. It then
// makes the calls last.
func restoreThread(t *tracer.Thread, th *image.Thread, as role, last ...stub.Call) error {
	fresh := as != asOriginal
	at, b := scratchAt(t.Proc, 0)
	var calls []stub.Call
	if as != asSuccessor { // see Successor.Register
		calls = exitCalls(th)
	}
	if th.Rseq != 0 {
		size := th.RseqSize
		if fresh && OneRseqSize() {
			size = FirstRseq
		}
		calls = append(calls, rseqCall(th, size))
	}
	if th.Alt.Flags&abi.SSDisable == 0 {
		alt := th.Alt
		alt.Flags &= abi.SSAutoDisrm // SS_ONSTACK cannot be set; the kernel derives it from RSP
		alt.Put(b)
		calls = append(calls, tracer.NewCall(abi.SysSigaltstack, at, 0))
	}
	if fresh && th.CPUs != nil { // getcpu must name a processor of the mask
		if err := kern.Confine(t.TID, th.CPUs); err != nil {
			return fmt.Errorf("thread %d: %w", th.TID, err)
		}
	}
	if fresh {
		if th.Slack > 0 {
			calls = append(calls, tracer.NewCall(abi.SysPrctl, abi.PrSetTimerSlack, th.Slack))
		}
		name := th.Comm
		if as == asGuest {
			name = guestName
		}
		copy(b[64:], append([]byte(name), 0))
		calls = append(calls, tracer.NewCall(abi.SysPrctl, abi.PrSetName, at+64))
	}
	if as == asGuest && t.Proc.Region.Lacking().Host&stub.OtherFaults != 0 && kern.TrapsCPUID() {
		calls = append(calls, tracer.NewCall(abi.SysArchPrctl, abi.ArchSetCPUID, 0))
	}
	calls = append(calls, last...)
	if as == asGuest { // after a change of IDs, fs.suid_dumpable decides. A core handler ignores RLIMIT_CORE
		calls = append(calls, tracer.NewCall(abi.SysPrctl, syscall.PR_SET_DUMPABLE, 0))
	}
	out, err := t.Batch(calls)
	if err != nil {
		return fmt.Errorf("restore the kernel state of thread %d: %w", th.TID, err)
	}
	for i, ret := range out {
		// At home, EBUSY means that the rseq area is still registered, which is no error.
		there := !fresh && calls[i].Nr == abi.SysRseq && ret == -int64(kern.EBUSY)
		if abi.IsErr(ret) && !there {
			return fmt.Errorf("restore the kernel state of thread %d: system call %d: %w", th.TID, calls[i].Nr, kern.Errno(-ret))
		}
	}
	if err := restoreRegisters(t, th, as); err != nil {
		return fmt.Errorf("restore the XSAVE registers: %w", err)
	}
	t.Regs, t.Mask = th.Regs, th.Mask
	t.Stash = append([]abi.Siginfo(nil), th.Pending...)
	return nil
}

func putU64(b []byte, v uint64) {
	for i := range 8 {
		b[i] = byte(v >> (8 * i))
	}
}

func putU32(b []byte, v uint32) {
	for i := range 4 {
		b[i] = byte(v >> (8 * i))
	}
}
