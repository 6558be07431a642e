package tracer

import (
	"mosix/internal/abi"
	"mosix/internal/mem"
)

// restart_syscall works only on the node that has the thread's restart block; elsewhere it fails
// with EINTR. So a move must find every thread that is about to make this call. It looks for
// ERESTART_RESTARTBLOCK in RAX.

// ShowRestart sets ERESTART_RESTARTBLOCK if the held thread would make restart_syscall next. On this
// node the thread then continues in the same way as before.
func (t *Thread) ShowRestart() {
	var next [2]byte
	if t.Regs.RAX == abi.SysRestartSyscall {
		_, _ = t.Proc.ReadMemory(mem.Addr(t.Regs.RIP), next[:]) // what cannot be read is no system call
	}
	showRestart(&t.Regs, next)
}

// showRestart is ShowRestart for the registers r. next has the bytes at RIP.
func showRestart(r *abi.Regs, next [2]byte) {
	switch {
	case r.OrigRAX == abi.SysRestartSyscall && abi.IsRestart(int64(r.RAX)): // the call is repeated
	case r.RAX == abi.SysRestartSyscall && next == [2]byte{0x0f, 0x05}: // the kernel has just prepared the call
		r.RIP += uint64(len(next))
		if r.OrigRAX == abi.NoCall {
			r.OrigRAX = abi.SysRestartSyscall
		}
	default:
		return
	}
	r.RAX = ^uint64(abi.ERestartBlock - 1)
}
