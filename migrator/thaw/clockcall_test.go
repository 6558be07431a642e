package thaw

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"
)

// clockCalls are forms of the system call, and whether the hook can repeat them.
var clockCalls = []struct {
	name, code string
	fits       bool
}{
	{"arguments in place", "b8e4000000 0f05", true},
	{"mov %r10d, %edi, as GCC 16 compiles Linux 6.18", "b8e4000000 4489d7 0f05", true},
	{"both arguments", "b8e4000000 4489e7 4c89ce 0f05", true},
	{"from the stack", "b8e4000000 8b7dd4 488b75d8 0f05", true},
	{"from r11, which the call changes", "b8e4000000 4489df 0f05", false},
	{"from ecx, which the call changes", "b8e4000000 89cf 0f05", false},
	{"from the other argument", "b8e4000000 89f7 4c89ce 0f05", false},
	{"relative to rip", "b8e4000000 8b3d00000000 0f05", false},
	{"into another register", "b8e4000000 4489d3 0f05", false},
	{"a jump", "b8e4000000 eb00 0f05", false},
	{"too long", "b8e4000000 4489d7 4489d7 4489d7 0f05", false},
	{"two calls", "b8e4000000 0f05 b8e4000000 4489d7 0f05", false},
	{"no syscall", "b8e4000000", false},
	{"another call", "b8e5000000 0f05", false},
}

func fromHex(t testing.TB, text string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestFindClockCall(t *testing.T) {
	for _, c := range clockCalls {
		site, code := findClockCall(fromHex(t, "9090"+c.code+"c3"))
		if c.fits && (site != 2 || !bytes.Equal(code, fromHex(t, c.code))) || !c.fits && code != nil {
			t.Errorf("%s: %x at %d", c.name, code, site)
		}
	}
}

// FuzzFindClockCall: what it finds is a whole call at the offset that it names.
func FuzzFindClockCall(f *testing.F) {
	for _, c := range clockCalls {
		f.Add(fromHex(f, c.code))
	}
	f.Fuzz(func(t *testing.T, vdso []byte) {
		site, code := findClockCall(vdso)
		if code == nil {
			return
		}
		if !bytes.HasPrefix(vdso[site:], code) || !bytes.HasPrefix(code, loadClockNumber) || !bytes.HasSuffix(code, []byte{0x0f, 0x05}) {
			t.Errorf("%x at %d", code, site)
		}
	})
}
