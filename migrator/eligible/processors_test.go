package eligible

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"mosix/internal/stub"
	"mosix/internal/xsave"
)

var update = flag.Bool("update", false, "write the golden file")

// processor has the results of CPUID on a real processor.
type processor struct {
	name   string
	leaf1  [2]uint32 // ecx, edx
	leaf7  [3]uint32 // ebx, ecx, edx
	leaf71 [2]uint32 // eax, edx
	save   uint32    // leaf 0xd.1, eax
	sets   map[int]xsave.Place
	ext1   [2]uint32 // leaf 0x80000001, ecx, edx
	ext8   uint32    // leaf 0x80000008, ebx
}

var (
	avxSet   = xsave.Place{Offset: 576, Size: 256}
	intelSet = map[int]xsave.Place{2: avxSet, 3: {Offset: 960, Size: 64}, 4: {Offset: 1024, Size: 64}, 5: {Offset: 1088, Size: 64}, 6: {Offset: 1152, Size: 512}, 7: {Offset: 1664, Size: 1024}, 9: {Offset: 2688, Size: 8}}
	amdSet   = map[int]xsave.Place{2: avxSet, 5: {Offset: 832, Size: 64}, 6: {Offset: 896, Size: 512}, 7: {Offset: 1408, Size: 1024}, 9: {Offset: 2432, Size: 8}}
)

// processors are register values of real processors. Sources: libvirt, tests/cputestdata
// (i7-4600U); InstLatx64 (CC150, i7-12800HX, Ryzen 9 7950X); rust-cpuid, src/tests (Xeon Gold 6252,
// Ryzen 5 3600X); cpuid_dump_rs (Ryzen 5 5600G).
var processors = []processor{
	{"Core i7-4600U (Haswell, 2013)", [2]uint32{0x7ffafbff, 0xbfebfbff}, [3]uint32{0x000027ab, 0, 0}, [2]uint32{}, 0x1, intelSet,
		[2]uint32{0x21, 0x2c100800}, 0},
	{"Core CC150 (Coffee Lake, 2019)", [2]uint32{0x7ffafbbf, 0xbfebfbff}, [3]uint32{0x029c6fbf, 0x40000000, 0xbc000400}, [2]uint32{}, 0xf, intelSet,
		[2]uint32{0x121, 0x2c100000}, 0},
	{"Core i7-12800HX (Alder Lake, 2022)", [2]uint32{0x7ffafbbf, 0xbfebfbff}, [3]uint32{0x239c27eb, 0x98c007ac, 0xfc18c410}, [2]uint32{0x00400810, 0}, 0xf, intelSet,
		[2]uint32{0x121, 0x2c100000}, 0},
	{"Xeon Gold 6252 (Cascade Lake, 2019)", [2]uint32{0x7ffefbff, 0xbfebfbff}, [3]uint32{0xd39ff7eb, 0x818, 0xbc000400}, [2]uint32{}, 0xf, intelSet,
		[2]uint32{0x121, 0x2c100800}, 0},
	{"Ryzen 5 3600X (Zen 2, 2019)", [2]uint32{0x7ed8320b, 0x178bfbff}, [3]uint32{0x219c91a9, 0x00400004, 0}, [2]uint32{}, 0xf, amdSet,
		[2]uint32{0x75c237ff, 0x2fd3fbff}, 0x010eb757},
	{"Ryzen 5 5600G (Zen 3, 2021)", [2]uint32{0x7ef8320b, 0x178bfbff}, [3]uint32{0x219c97a9, 0x0040068c, 0x10}, [2]uint32{}, 0xf, amdSet,
		[2]uint32{0x75c237ff, 0x2fd3fbff}, 0x191ef657},
	{"Ryzen 9 7950X (Zen 4, 2022)", [2]uint32{0x7ef8320b, 0x178bfbff}, [3]uint32{0xf1bf97a9, 0x00405fce, 0x10000010}, [2]uint32{0x20, 0}, 0xf, amdSet,
		[2]uint32{0x75c237ff, 0x2fd3fbff}, 0x191ef257},
}

// cpu returns the features that a program finds on the processor under a current Linux.
func (p *processor) cpu() CPU {
	const (
		hle, rtm, avx512f = 1 << 4, 1 << 11, 1 << 16 // leaf 7, ebx
		mpx               = 1 << 14
		pku, ospke        = 1 << 3, 1 << 4 // leaf 7, ecx
		syscall           = 1 << 11        // 0x80000001, edx: Intel shows it to 64-bit code only, and some of these dumps are of 32-bit code
	)
	xcr0 := uint64(7)
	leaf7 := p.leaf7
	leaf7[0] &^= hle | rtm // microcode and kernel have switched them off since 2021
	if leaf7[0]&avx512f != 0 {
		xcr0 |= 7 << 5
	}
	if leaf7[0]&mpx != 0 {
		xcr0 |= xsave.MPX
	}
	if leaf7[1]&pku != 0 {
		leaf7[1] |= ospke
		xcr0 |= 1 << 9
	}
	c := describe(func(leaf, sub uint32) (a, b, c, d uint32) {
		switch {
		case leaf == 0:
			return 0x16, 0, 0, 0
		case leaf == 0x80000000:
			return 0x80000008, 0, 0, 0
		case leaf == 1:
			return 0, 0, p.leaf1[0], p.leaf1[1]
		case leaf == 7 && sub == 0:
			return 1, leaf7[0], leaf7[1], leaf7[2]
		case leaf == 7:
			return p.leaf71[0], 0, 0, p.leaf71[1]
		case leaf == 0xd && sub == 1:
			return p.save, 0, 0, 0
		case leaf == 0xd:
			return p.sets[int(sub)].Size, p.sets[int(sub)].Offset, 0, 0
		case leaf == 0x80000001:
			return 0, 0, p.ext1[0], p.ext1[1] | syscall
		case leaf == 0x80000008:
			return 0, p.ext8, 0, 0
		}
		return 0, 0, 0, 0
	}, func() uint64 { return xcr0 })
	c.HWCap2, c.Model, c.Vendor = 2, p.name, "GenuineIntel"
	if strings.HasPrefix(p.name, "Ryzen") {
		c.Vendor = "AuthenticAMD"
	}
	return c
}

// inShort returns a short form of the result of Closed: AVX-512 has many features and three
// register sets.
func inShort(from, to CPU) string {
	var out []string
	say := func(s string) {
		if !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	missing, wider := (&Facts{CPU: from}).closed(to)
	for _, m := range missing {
		switch {
		case strings.Contains(m, "at the same place"):
			say("AVX-512 registers lie elsewhere")
		case strings.HasPrefix(m, "avx512"):
			say("AVX-512")
		default:
			say(m)
		}
	}
	for _, s := range wider {
		say("the host saves more registers (" + strings.ToUpper(s[:3]) + "-" + s[3:6] + ")")
	}
	return strings.Join(out, ", ")
}

// TestProcessors compares the result for every pair of seven real processors, in both directions and
// without CPUID faulting, with a golden file.
func TestProcessors(t *testing.T) {
	var b strings.Builder
	b.WriteString("| from | to | open | what closes it, or for which instructions a process comes home |\n|---|---|---|---|\n")
	open := 0
	for i := range processors {
		for j := range processors {
			if i == j {
				continue
			}
			from, to := processors[i].cpu(), processors[j].cpu()
			word, why := "no", inShort(from, to)
			if why == "" {
				word, why = "yes", strings.Join(Faulting(from, to), ", ")
				open++
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", processors[i].name, processors[j].name, word, why)
		}
	}
	fmt.Fprintf(&b, "\n%d of %d directions are open.\n", open, len(processors)*(len(processors)-1))
	const file = "testdata/processors.golden"
	if *update {
		if err := os.WriteFile(file, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got := b.String(); got != string(want) {
		t.Errorf("%s says otherwise (go test -run TestProcessors -update writes it):\n%s", file, got)
	}
}

// TestPortable: a portable program can move between all these processors, and comes home for
// instructions that it should not have used.
func TestPortable(t *testing.T) {
	for i := range processors {
		for j := range processors {
			f := Facts{PID: 7, CPU: processors[i].cpu(), Portable: true}
			r := &refusals{}
			judgeTarget(r, &f, &Target{Name: "n2", CPU: processors[j].cpu()})
			if rs := r.done(); len(rs) > 0 {
				t.Errorf("%s to %s: %v", processors[i].name, processors[j].name, rs)
			}
			plain := f
			plain.Portable = false
			r = &refusals{}
			judgeTarget(r, &plain, &Target{Name: "n2", CPU: processors[j].cpu()})
			for _, x := range r.done() {
				if !strings.Contains(x.Why, "mosixctl run --portable") {
					t.Errorf("%s to %s: the refusal does not name the mend: %s", processors[i].name, processors[j].name, x.Why)
				}
			}
			if closed := ReachSameBits.Closed(plain.CPU, processors[j].cpu()); (len(closed) == 0) != (len(r.done()) == 0) || !PortableMoves(plain.CPU, processors[j].cpu()) {
				t.Errorf("%s to %s: status says %q, explain %v", processors[i].name, processors[j].name, closed, r.done())
			}
			missing := Missing(f.CPU, processors[j].cpu())
			if len(missing) > 0 && f.PassageTo(processors[j].cpu()).Host&stub.LacksInstructions == 0 {
				t.Errorf("%s to %s: it may use %q, and would not come home for them", processors[i].name, processors[j].name, missing)
			}
		}
	}
}

// TestEveryBitHasOneMeaning: each bit is in only one of ignore, unused and faults.
func TestEveryBitHasOneMeaning(t *testing.T) {
	for i := range cpuWords {
		w := &cpuWords[i]
		for bit, why := range w.unused {
			if strings.HasPrefix(w.name(bit), "cpuid ") || slices.Contains(w.faults, bit) || why == "" {
				t.Errorf("leaf %#x.%d, bit %d (%s): %q", w.leaf, w.sub, bit, w.name(bit), why)
			}
		}
		for _, bit := range w.faults {
			if strings.HasPrefix(w.name(bit), "cpuid ") {
				t.Errorf("leaf %#x.%d: bit %d raises SIGILL and has no name", w.leaf, w.sub, bit)
			}
		}
	}
}

// TestBlockedIllegal: a process can move to a processor that lacks instructions, unless one of its
// threads blocks SIGILL and so would be killed. A thread that blocks all signals is no obstacle,
// because SIGILL is unblocked there.
func TestBlockedIllegal(t *testing.T) {
	for _, c := range []struct {
		what    string
		mask    uint64
		refused bool
	}{
		{"nothing", 0, false},
		{"SIGILL", 1 << 3, true},
		{"all but SIGTERM", 0xfffffffe7ffbbeff, true},
		{"all, by the C library's sigfillset", 0xfffffffe7ffbfeff, false},
		{"all, as the C library itself does", ^uint64(1<<8 | 1<<18), false},
	} {
		f := Facts{PID: 7, CPU: processors[2].cpu(), Threads: []Thread{{TID: 7}, {TID: 8, Blocked: c.mask}}}
		r := &refusals{}
		judgeTarget(r, &f, &Target{Name: "n2", CPU: processors[4].cpu(), HomeReach: ReachMixed})
		if got := len(r.done()) > 0; got != c.refused {
			t.Errorf("a thread that blocks %s: refused is %v: %v", c.what, got, r.done())
		}
	}
}
