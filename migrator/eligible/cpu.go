package eligible

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/xsave"
)

func cpuid(leaf, sub uint32) (eax, ebx, ecx, edx uint32)
func xgetbv() (eax, edx uint32)

// CPU describes the features of a processor that a program can detect and then rely on. Checkpoints store
// it, so a field never changes its meaning.
type CPU struct {
	// Vendor and Signature are missing in checkpoints of release 0.5 and earlier.
	Vendor    string   `json:"vendor,omitempty"`    // such as GenuineIntel
	Signature uint32   `json:"signature,omitempty"` // family and model, which a hypervisor's brand string may hide
	Model     string   `json:"model"`               // brand string
	Words     []uint32 `json:"words"`               // registers of CPUID, in the order of cpuWords
	XCR0      uint64   `json:"xcr0"`                // register sets that the kernel saves
	// XSave has the position of each register set of XCR0 in an XSAVE area, indexed by its bit
	// number. The first two sets (x87 and SSE) have fixed positions.
	XSave      []xsave.Place `json:"xsave"`
	HWCap2     uint64        `json:"hwcap2"`
	AVX10      uint8         `json:"avx10"` // AVX10 version; 0 if the processor lacks AVX10
	TrapsCPUID bool          `json:"traps_cpuid,omitempty"`
	Leaf0      [4]uint32     `json:"-"`
}

// LocalCPU describes the processor of this machine.
var LocalCPU = sync.OnceValue(func() CPU {
	c := describe(cpuid, func() uint64 {
		lo, hi := xgetbv()
		return uint64(hi)<<32 | uint64(lo)
	})
	c.TrapsCPUID = kern.TrapsCPUID()
	if av, err := procfs.Default.Auxv(os.Getpid()); err == nil {
		c.HWCap2, _ = av.Get(procfs.AtHWCap2)
	}
	return c
})

// describe builds the description of a processor. ask executes CPUID, and xcr0 returns the register
// sets that the kernel saves.
func describe(ask func(leaf, sub uint32) (eax, ebx, ecx, edx uint32), xcr0 func() uint64) CPU {
	var c CPU
	c.Leaf0[0], c.Leaf0[1], c.Leaf0[2], c.Leaf0[3] = ask(0, 0)
	c.Vendor = textOf(c.Leaf0[ebx], c.Leaf0[edx], c.Leaf0[ecx])
	const stepping = 0xf
	signature, _, _, _ := ask(1, 0)
	c.Signature = signature &^ stepping
	maxBasic := c.Leaf0[0]
	maxExt, _, _, _ := ask(0x80000000, 0)
	max7, _, _, _ := ask(7, 0)
	has := func(leaf, sub uint32) bool {
		if leaf >= 0x80000000 {
			return leaf <= maxExt
		}
		return leaf <= maxBasic && (leaf != 7 || sub <= max7)
	}
	for i := range cpuWords {
		w := &cpuWords[i]
		var v uint32
		if has(w.leaf, w.sub) {
			a, b, cc, d := ask(w.leaf, w.sub)
			v = [...]uint32{a, b, cc, d}[w.reg]
		}
		c.Words = append(c.Words, v&w.mask())
	}
	if has(0xd, 0) && c.has("osxsave") {
		c.XCR0 = xcr0()
		for i := uint32(0); i < 63 && c.XCR0>>i != 0; i++ {
			var s xsave.Place
			if i >= 2 && c.XCR0&(1<<i) != 0 {
				s.Size, s.Offset, _, _ = ask(0xd, i)
			}
			c.XSave = append(c.XSave, s)
		}
	}
	if c.XCR0&xsave.AVX512 == 0 { // clearcpuid=avx512f leaves CPUID as it is
		c = c.drop(func(name string) bool { return strings.HasPrefix(name, "avx512") || name == "avx10" })
	}
	if has(0x24, 0) && c.has("avx10") {
		_, b, _, _ := ask(0x24, 0)
		c.AVX10 = uint8(b)
	}
	if has(0x80000004, 0) {
		var brand string
		for l := uint32(0x80000002); l <= 0x80000004; l++ {
			brand += textOf(ask(l, 0))
		}
		c.Model = strings.Join(strings.Fields(strings.TrimRight(brand, "\x00")), " ")
	}
	return c
}

// textOf returns the letters that CPUID has put into registers.
func textOf(registers ...uint32) string {
	var text []byte
	for _, r := range registers {
		text = binary.LittleEndian.AppendUint32(text, r)
	}
	return string(text)
}

func (c *CPU) has(name string) bool { return slices.Contains(c.Features(), name) }

// Features returns the names of the processor's features, spelled as in the result of Missing.
func (c CPU) Features() []string {
	var out []string
	for i := range min(len(cpuWords), len(c.Words)) {
		for b := range 32 {
			if c.Words[i]&(1<<b) != 0 {
				out = append(out, cpuWords[i].name(b))
			}
		}
	}
	return out
}

// Without returns a copy of c that lacks the named feature and all higher bits of the same CPUID
// word. The copy keeps only the first two register sets (x87 and SSE).
func (c CPU) Without(name string) CPU {
	c.Words = append([]uint32(nil), c.Words...)
	for i := range cpuWords {
		for b := range 32 {
			if i < len(c.Words) && cpuWords[i].name(b) == name {
				c.Words[i] &= 1<<b - 1
			}
		}
	}
	c.XCR0 &= 3
	return c
}

// Lacking returns c without the named feature.
func (c CPU) Lacking(name string) CPU {
	return c.drop(func(feature string) bool { return feature == name })
}

// Claiming returns c with the named features.
func (c CPU) Claiming(names ...string) CPU {
	claimed := CPU{Words: slices.Repeat([]uint32{^uint32(0)}, len(c.Words))}.drop(func(name string) bool { return !slices.Contains(names, name) })
	for i, word := range c.Words {
		claimed.Words[i] |= word
	}
	c.Words = claimed.Words
	return c
}

// drop returns c without the features for which unwanted returns true.
func (c CPU) drop(unwanted func(name string) bool) CPU {
	c.Words = slices.Clone(c.Words)
	for i := range min(len(cpuWords), len(c.Words)) {
		for b := range 32 {
			if unwanted(cpuWords[i].name(b)) {
				c.Words[i] &^= 1 << b
			}
		}
	}
	return c
}

// compared has the register sets that must match between two processors. The C library does not
// save PKRU during lazy binding, and processes that use protection keys do not move.
const compared = ^uint64(xsave.PKRU)

// Missing returns the names of the features that the source processor (need) has and the target
// processor (have) lacks. It omits features that do not prevent a move: see cpuWord.unused and
// cpuWord.faults.
func Missing(need, have CPU) []string {
	var out []string
	lacking(need, have, func(w *cpuWord, i, bit int) {
		switch {
		case w == nil: // the word comes from a checkpoint of a later release, and is not in cpuWords
			out = append(out, fmt.Sprintf("feature word %d bit %d", i, bit))
		case w.unused[bit] != "", slices.Contains(w.faults, bit):
		default:
			out = append(out, w.name(bit))
		}
	})
	for i := range 64 {
		bit := uint64(1) << i
		if need.XCR0&compared&bit == 0 {
			continue
		}
		name := nameOf(xsaveNames, i, "register set")
		switch {
		case have.XCR0&bit == 0:
			out = append(out, name+" registers")
		case i < len(need.XSave) && (i >= len(have.XSave) || need.XSave[i] != have.XSave[i]):
			out = append(out, name+" registers at the same place of the XSAVE area")
		}
	}
	for i := range 64 {
		if need.HWCap2&^have.HWCap2&(1<<i) != 0 {
			out = append(out, nameOf(hwcap2Names, i, "hwcap2 bit"))
		}
	}
	if need.AVX10 > have.AVX10 && have.has("avx10") {
		out = append(out, fmt.Sprintf("avx10 version %d", need.AVX10))
	}
	return out
}

// Faulting returns the instructions that work on the source processor (need) and raise SIGILL on
// the target processor (have). They do not prevent a move: the process comes home to execute them.
func Faulting(need, have CPU) []string {
	var out []string
	lacking(need, have, func(w *cpuWord, _, bit int) {
		if w != nil && slices.Contains(w.faults, bit) {
			out = append(out, w.name(bit))
		}
	})
	return out
}

// lacking calls f for every feature bit that is set for the source processor (need) but not for the
// target processor (have). w is nil for words that this agent does not know.
func lacking(need, have CPU, f func(w *cpuWord, i, bit int)) {
	for i, v := range need.Words {
		if i < len(have.Words) {
			v &^= have.Words[i]
		}
		for b := range 32 {
			switch {
			case v&(1<<b) == 0:
			case i < len(cpuWords):
				f(&cpuWords[i], i, b)
			default:
				f(nil, i, b)
			}
		}
	}
}

// Wider returns the register sets that the kernel saves on the target processor (have), but not on
// the source processor (need). They prevent a move, because a program reads the size of an XSAVE
// area only once, at its start. With more register sets, code that saves all of them writes past
// the end of its area. The C library's lazy binding does so, and a signal frame can overflow an
// alternate stack. AMX tiles do not count: they are saved only for processes that have requested
// them.
func Wider(need, have CPU) (sets []string) {
	for i := range 64 {
		if have.XCR0&compared&^(need.XCR0|xsave.Tiles)&(1<<i) != 0 {
			sets = append(sets, nameOf(xsaveNames, i, "register set"))
		}
	}
	return sets
}
