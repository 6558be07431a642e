package burst

import (
	"testing"

	"mosix/internal/mem"
)

// TestForgedBursts in test/workloads executes the compiled code.

var page = Place{Area: mem.Range{Start: 0x1000, End: 0x2000}, Writable: true}

// touching returns a touch by code, with the address at in all registers.
func touching(code string, at uint64) *Touch {
	t := &Touch{}
	copy(t.Code[Before:], code)
	for i := range t.Regs {
		t.Regs[i] = at
	}
	return t
}

func TestCompile(t *testing.T) {
	for name, c := range map[string]struct {
		code string
		at   uint64
		ok   bool
	}{
		"lock inc":               {"\xf0\x48\xff\x07", 0x1ff8, true},
		"across the end":         {"\xf0\x48\xff\x07", 0x1ff9, false},
		"below the start":        {"\x8b\x87\xff\xff\xff\xff", 0x1000, false},
		"negative displacement":  {"\x8b\x87\x00\xf0\xff\xff", 0x2000, true},
		"movsd":                  {"\xf2\x0f\x10\x07", 0x1000, true},
		"movq":                   {"\xf3\x0f\x7e\x07", 0x1000, true},
		"movaps, not aligned":    {"\x0f\x28\x07", 0x1008, false},
		"syscall":                {"\x0f\x05", 0x1000, false},
		"call through a pointer": {"\xff\x17", 0x1000, false},
		"fs":                     {"\x64\x8b\x07", 0x1000, false},
		"into rsp":               {"\x48\x8b\x27", 0x1000, false},
		"bit in a register":      {"\x48\x0f\xab\x07", 0x1000, false},
		"div":                    {"\xf7\x37", 0x1000, false},
	} {
		if _, ok := Compile(touching(c.code, c.at), page); ok != c.ok {
			t.Errorf("%s: accepted = %v", name, ok)
		}
	}
}

func TestIsLoad(t *testing.T) {
	for name, c := range map[string]struct {
		code string
		want bool
	}{
		"a load, and a store elsewhere":    {"\x48\x8b\x07\x89\x06\xc3", true},
		"a store":                          {"\x89\x07\xc3", false},
		"a compare-and-swap behind a jump": {"\x8b\x07\x75\x01\xc3\xf0\x0f\xb1\x17\xc3", false},
		"no operand":                       {"\x31\xc0\xc3", false},
	} {
		if touching(c.code, 0x1000).IsLoad() != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}

func FuzzCompile(f *testing.F) {
	f.Add(Encode(touching("\xf0\x48\xff\x07\xeb\xfa", 0x1000)))
	f.Fuzz(func(t *testing.T, request []byte) {
		var touch Touch
		if !Decode(request, &touch) {
			return
		}
		b, ok := Compile(&touch, page)
		if r, _, _ := touch.Operand(); ok && (len(b.Code) > CodeSize || len(b.Data) != DataSize || page.Area.Intersect(r) != r) {
			t.Errorf("%d bytes of code and %d of data for %v", len(b.Code), len(b.Data), r)
		}
	})
}
