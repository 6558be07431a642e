package thaw

import (
	"bytes"
	"encoding/binary"
	"testing"

	"golang.org/x/arch/x86/x86asm"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// TestHookIsCode disassembles the hook. All of its code is valid, its jumps stay within it or lead
// back behind the site, and it writes only registers that a system call changes.
func TestHookIsCode(t *testing.T) {
	h, err := ownHook()
	feature.Unless(t, err)
	const base = mem.Addr(0x7ffc00000000)
	code := h.code(base, h.threadsIn(base))
	if len(code) > hookCodeSize || h.room < hookCodeSize+3*hookEntrySize {
		t.Fatalf("%d bytes of code, room for %d", len(code), h.room)
	}
	if !bytes.HasPrefix(code, h.ask) {
		t.Fatalf("it does not begin with the kernel's call %x: %x", h.ask, code)
	}
	calls := 0
	for pc := len(h.ask); pc < len(code); {
		in, err := x86asm.Decode(code[pc:], 64)
		if err != nil {
			t.Fatalf("offset %d: %v", pc, err)
		}
		switch in.Op {
		case x86asm.SYSCALL:
			calls++
		case x86asm.PUSH, x86asm.POP, x86asm.CALL, x86asm.RET:
			t.Errorf("offset %d: %v uses a stack", pc, in)
		case x86asm.MOV, x86asm.SAR, x86asm.NOT, x86asm.AND, x86asm.ADD, x86asm.SUB, x86asm.XOR:
			if r, ok := in.Args[0].(x86asm.Reg); ok {
				switch r {
				case x86asm.EAX, x86asm.RAX, x86asm.ECX, x86asm.R11:
				default:
					t.Errorf("offset %d: %v writes %v", pc, in, r)
				}
			}
		}
		if rel, ok := in.Args[0].(x86asm.Rel); ok {
			to := pc + in.Len + int(rel)
			if out := in.Len == 5; out != (to+h.pad == h.site+len(h.ask)) || !out && (to < 0 || to >= len(code)) {
				t.Errorf("offset %d: %v leads to %d", pc, in, to)
			}
		}
		pc += in.Len
	}
	if calls != 2 {
		t.Errorf("%d more system calls", calls)
	}
}

// TestHookFits: the hook has room for the longest call that findClockCall accepts.
func TestHookFits(t *testing.T) {
	h := cpuHook{site: 100, pad: 1000, ask: make([]byte, longestClockCall)}
	if n := len(h.code(0, h.threadsIn(0))); n > hookCodeSize {
		t.Errorf("%d bytes of code", n)
	}
}

// TestHookTable: the table has the process, the threads that have used CPU time on other nodes as
// far as they fit, and an empty entry.
func TestHookTable(t *testing.T) {
	m := image.Process{PID: 10, Away: image.Usage{Run: 3_500_000_000}}
	for i := range 200 {
		m.Threads = append(m.Threads, image.Thread{TID: m.PID + 1, Away: image.Usage{Run: uint64(i % 2)}})
	}
	h := cpuHook{room: 1000}
	b := h.table(&m)
	if hookCodeSize+len(b)+tracer.ReservedBytes > h.room+tracer.SpareBytes || !bytes.Equal(b[len(b)-hookEntrySize:], make([]byte, hookEntrySize)) {
		t.Fatalf("%d bytes: %x", len(b), b)
	}
	le := binary.LittleEndian
	if le.Uint64(b) != 10 || le.Uint32(b[8:]) != 3 || le.Uint32(b[12:]) != 500_000_000 || le.Uint64(b[16:]) != 11 || le.Uint32(b[28:]) != 1 {
		t.Errorf("%x", b[:48])
	}
}

// TestBeginAgain: only threads in the hook, or in the middle of the replaced instructions, are
// restarted.
func TestBeginAgain(t *testing.T) {
	h := cpuHook{site: 100, pad: 1000, room: 1000, ask: make([]byte, 7)}
	for at, moved := range map[int]bool{99: false, 100: false, 101: true, 105: true, 106: true, 107: false, 999: false, 1000: true, 1191: true, 1192: false, -8: false} {
		r := abi.Regs{RIP: uint64(4096 + at), OrigRAX: 7}
		h.beginAgain(&r, 4096)
		if got := r.RIP == 4196 && r.OrigRAX == abi.NoCall; got != moved || !moved && r.RIP != uint64(4096+at) {
			t.Errorf("from %d to %d, call %d", at, r.RIP-4096, int64(r.OrigRAX))
		}
	}
	if _, err := findHook(make([]byte, 8192)); err == nil {
		t.Error("a hook in a vDSO without code")
	}
}
