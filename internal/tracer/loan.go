package tracer

import "mosix/internal/abi"

// loan is a descriptor that the agent has opened in a process.
type loan struct {
	fd int64 // negative until it is open
}

// opens reports whether the next call opens the descriptor.
func (l *loan) opens() bool { return l != nil && l.fd < 0 }

// register returns the descriptor that the epilogue closes.
func (l *loan) register() uint64 {
	if l == nil {
		return ^uint64(0)
	}
	return uint64(l.fd)
}

// Borrow is MustCall for a call that opens a descriptor. Until Return, only this thread may get injected
// calls. It stays in the epilogue between them, and so closes the descriptor if this agent dies.
func (t *Thread) Borrow(what string, nr uint64, args ...uint64) (uint64, error) {
	t.loan = &loan{fd: -1}
	fd, err := t.MustCall(what, nr, args...)
	if err == nil {
		t.loan.fd = int64(fd)
	}
	return fd, err
}

// Return ends the last Borrow, even one that has failed. Further calls do nothing.
func (t *Thread) Return() {
	l := t.loan
	switch t.loan = nil; { // an error below means that the process has ended
	case l == nil:
	case l.fd >= 0:
		_, _ = t.Call(abi.SysClose, uint64(l.fd))
	default:
		_ = t.settle()
	}
}
