package tracer

import (
	"errors"
	"io"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// This file deals with a process that ends, or calls execve, while some of its threads are traced.

// IsReplaced reports whether the memory that Open has found is gone, by execve or by the end of the process.
func (p *Process) IsReplaced() bool {
	_, err := p.Mem.ReadAt(make([]byte, 1), 0) // EIO shows that the memory exists
	return errors.Is(err, io.EOF)
}

// ReopenMemory lets Mem show the program that the process runs now. The process must be held. A new
// child needs it too: on Debian's Linux 6.1, syscall.ForkExec can return before execve has replaced its memory.
func (p *Process) ReopenMemory() error {
	m, err := kern.OpenMem(p.PID)
	if err == nil {
		p.Mem.Close()
		p.Mem = m
	}
	return gone(err)
}

// runsOtherProgram reports whether the process has called execve by itself. A call that is injected at an
// old address would fault, and the kernel would then remove the new program's handler of SIGSEGV.
func (t *Thread) runsOtherProgram() bool {
	return t.Proc.Unattended && t.Proc.IsReplaced() && !IsKilled(t.TID)
}

// checkLeader is called when an attached thread has gone. If that thread has called execve, it is now
// the leader, and must not get the registers of the old one.
func (p *Process) checkLeader() {
	l := p.Leader()
	if l == nil || !l.stopped || ended(p.PID) {
		return
	}
	if regs, err := kern.GetRegs(p.PID); err != nil && !IsKilled(p.PID) || err == nil && regs != l.Regs && p.IsReplaced() {
		l.stopped, p.unstopped[p.PID] = false, true
		delete(p.threads, p.PID)
	}
}

// ReapThreads collects the traced threads of process pid that have ended, except for its leader. An execve
// waits for that, and so does the end of the process. Any thread of the agent may call it.
func ReapThreads(pid int) {
	tids, _ := procfs.Default.Tasks(pid) // empty if it has just gone
	for _, tid := range tids {
		if st, err := procfs.Default.TaskStat(pid, tid); err == nil && tid != pid && st.State == 'Z' {
			_, _, _ = kern.Wait(tid, kern.WNoHang) // its tracer may have been faster
		}
	}
}
