package stub

import (
	"testing"

	"golang.org/x/arch/x86/x86asm"
)

// TestCodeIsPositionIndependent disassembles the stub: every byte decodes, and only jumps within
// the code are relative to RIP.
func TestCodeIsPositionIndependent(t *testing.T) {
	c := Load()
	if len(c.Bytes) > BurstOff {
		t.Fatalf("the code has %d bytes, its page holds %d", len(c.Bytes), BurstOff)
	}
	for pc := 0; pc < len(c.Bytes); {
		in, err := x86asm.Decode(c.Bytes[pc:], 64)
		if err != nil {
			t.Fatalf("offset %#x: %v", pc, err)
		}
		for _, a := range in.Args {
			switch a := a.(type) {
			case x86asm.Mem:
				if a.Base == x86asm.RIP && (in.Op != x86asm.LEA || a.Disp != 0) { // code may ask where it is
					t.Errorf("offset %#x: %v uses an address relative to RIP", pc, in)
				}
			case x86asm.Rel:
				if to := pc + in.Len + int(a); to < 0 || to >= len(c.Bytes) {
					t.Errorf("offset %#x: %v leaves the code", pc, in)
				}
			}
		}
		switch in.Op {
		case x86asm.CALL, x86asm.PUSH, x86asm.POP:
			t.Errorf("offset %#x: %v uses a stack", pc, in)
		}
		pc += in.Len
	}
	if c.Bytes[c.At.CallSys] != 0x0f || c.Bytes[c.At.CallSys+1] != 0x05 || c.At.CallEnd != c.At.CallSys+2 {
		t.Errorf("the marks around the call are off: CallSys %#x, CallEnd %#x", c.At.CallSys, c.At.CallEnd)
	}
	if c.Bytes[c.At.Single] != 0x0f || c.Bytes[c.At.Single+1] != 0x05 || c.Bytes[c.At.BatchEnd] == 0 {
		t.Errorf("the marks of the injected calls are off: %+v", c.At)
	}
}
