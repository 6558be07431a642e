package tracer

import (
	"mosix/internal/abi"
	"mosix/internal/kern"
)

// Offsets in struct rseq and struct rseq_cs, and the size of the latter.
const (
	rseqSection = 8

	sectionStart  = 8
	sectionLength = 16
	sectionAbort  = 24
	sectionSize   = 32
)

// abortSequence sends a thread that has stopped in a restartable sequence (rseq) to its abort handler.
// The kernel does that only if the thread continues at the same address. After an injected call
// or a move, the thread would commit a value that another thread has changed during the stop.
func (t *Thread) abortSequence() error {
	if t.Regs.OrigRAX != abi.NoCall { // a sequence must not make system calls
		return nil
	}
	handler, inside := t.abortHandler()
	if !inside {
		return nil
	}
	r := t.Regs
	r.RIP = handler
	return t.SetRegs(r)
}

// abortHandler returns the abort handler of the sequence in which t has stopped. Like the kernel,
// it accepts only a handler that follows the registered signature.
func (t *Thread) abortHandler() (handler uint64, inside bool) {
	area, err := kern.GetRseq(t.TID)
	if err != nil || area.Addr == 0 {
		return 0, false
	}
	read := func(at uint64, b []byte) bool {
		_, err := t.Proc.Mem.ReadAt(b, int64(at))
		return err == nil
	}
	var pointer [8]byte
	if !read(area.Addr+rseqSection, pointer[:]) || pointer == [8]byte{} {
		return 0, false
	}
	var section [sectionSize]byte
	if !read(le.Uint64(pointer[:]), section[:]) {
		return 0, false
	}
	if t.Regs.RIP-le.Uint64(section[sectionStart:]) >= le.Uint64(section[sectionLength:]) {
		return 0, false
	}
	handler = le.Uint64(section[sectionAbort:])
	var signature [4]byte
	return handler, read(handler-4, signature[:]) && le.Uint32(signature[:]) == area.Sig
}
