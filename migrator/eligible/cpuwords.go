package eligible

import (
	"fmt"
	"strings"
)

type register uint8

const (
	eax register = iota
	ebx
	ecx
	edx
)

// cpuWord is one register of CPUID that contains feature bits. Bits that concern only the kernel or
// the speed are not sent to other nodes. Bits that this table does not list are sent and compared.
type cpuWord struct {
	leaf, sub uint32
	reg       register
	ignore    []int    // bits that are not sent
	names     []string // entries of the form "bit:name"
	// unused maps each bit that does not prevent a move to the reason why no Linux program depends
	// on it.
	unused map[int]string
	// faults lists the bits of instructions that only raise SIGILL on a processor that lacks them.
	// A guest that reaches such an instruction comes home to execute it. The list omits
	// instructions that the C library uses all the time (rtm, xsavec, fma), because the process
	// would come home at once. It also omits those that older processors execute as other
	// instructions (abm, bmi1).
	faults []int
}

// cpuWords is append-only: CPU.Words of a checkpoint has the same order.
var cpuWords = []cpuWord{
	{leaf: 1, reg: ecx, ignore: []int{2, 3, 4, 5, 6, 7, 8, 10, 11, 14, 15, 16, 17, 18, 21, 24, 31}, names: []string{
		"0:sse3", "1:pclmulqdq", "9:ssse3", "12:fma", "13:cx16", "19:sse4_1", "20:sse4_2", "22:movbe", "23:popcnt", "25:aes",
		"26:xsave", "27:osxsave", "28:avx", "29:f16c", "30:rdrand"},
		faults: []int{1, 25, 30}},
	{leaf: 1, reg: edx, ignore: []int{1, 2, 3, 5, 6, 7, 9, 10, 12, 13, 14, 16, 17, 18, 20, 21, 22, 27, 28, 29, 30, 31}, names: []string{
		"0:fpu", "4:tsc", "8:cx8", "11:sep", "15:cmov", "19:clflush", "23:mmx", "24:fxsr", "25:sse", "26:sse2"},
		unused: map[int]string{11: "SYSENTER is for programs of 32 bits, which do not move"}},
	{leaf: 7, reg: ebx, ignore: []int{1, 2, 6, 7, 9, 10, 12, 13, 15, 20, 22, 25}, names: []string{
		"0:fsgsbase", "3:bmi1", "4:hle", "5:avx2", "8:bmi2", "11:rtm", "14:mpx", "16:avx512f", "17:avx512dq", "18:rdseed",
		"19:adx", "21:avx512ifma", "23:clflushopt", "24:clwb", "26:avx512pf", "27:avx512er", "28:avx512cd", "29:sha_ni",
		"30:avx512bw", "31:avx512vl"},
		unused: map[int]string{
			4:  "XACQUIRE and XRELEASE are prefixes that other processors ignore",
			14: "Linux has not supported MPX since 5.6, and its instructions do nothing while its registers are zero",
		},
		faults: []int{18, 19, 23, 24, 29}},
	{leaf: 7, reg: ecx, ignore: []int{2, 3, 7, 13, 15, 16, 17, 18, 19, 20, 21, 24, 25, 26, 30, 31}, names: []string{
		"0:prefetchwt1", "1:avx512vbmi", "4:ospke", "5:waitpkg", "6:avx512_vbmi2", "8:gfni", "9:vaes", "10:vpclmulqdq",
		"11:avx512_vnni", "12:avx512_bitalg", "14:avx512_vpopcntdq", "22:rdpid", "23:kl", "27:movdiri", "28:movdir64b", "29:enqcmd"},
		unused: map[int]string{
			0:  "a prefetch, which other processors ignore",
			23: "Linux does not switch Key Locker on",
			29: "ENQCMD needs an accelerator that the process has mapped, and such processes do not move",
		},
		faults: []int{4, 5, 8, 9, 10, 22, 27, 28}},
	{leaf: 7, reg: edx, ignore: []int{0, 1, 4, 6, 7, 9, 10, 11, 12, 13, 15, 17, 18, 19, 20, 21, 26, 27, 28, 29, 30, 31}, names: []string{
		"2:avx512_4vnniw", "3:avx512_4fmaps", "5:uintr", "8:avx512_vp2intersect", "14:serialize", "16:tsxldtrk", "22:amx_bf16",
		"23:avx512_fp16", "24:amx_tile", "25:amx_int8"},
		unused: map[int]string{5: "Linux does not switch user interrupts on"},
		faults: []int{14}},
	{leaf: 7, sub: 1, reg: eax, ignore: []int{6, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 22, 24, 25, 26, 27, 28, 29, 30}, names: []string{
		"0:sha512", "1:sm3", "2:sm4", "3:rao_int", "4:avx_vnni", "5:avx512_bf16", "7:cmpccxadd", "21:amx_fp16", "23:avx_ifma", "31:movrs"},
		faults: []int{0, 1, 2, 3, 4, 7, 23, 31}},
	{leaf: 7, sub: 1, reg: edx, ignore: []int{0, 1, 2, 3, 6, 7, 9, 11, 12, 14, 16, 17, 18, 20, 22, 23, 24}, names: []string{
		"4:avx_vnni_int8", "5:avx_ne_convert", "8:amx_complex", "10:avx_vnni_int16", "13:utmr", "15:user_msr", "19:avx10", "21:apx_f"},
		unused: map[int]string{
			13: "Linux does not switch the user timer on",
			15: "Linux lets no program read model-specific registers",
		},
		faults: []int{4, 5, 10}},
	{leaf: 0xd, sub: 1, reg: eax, ignore: []int{3}, names: []string{"0:xsaveopt", "1:xsavec", "2:xgetbv1", "4:xfd"},
		unused: map[int]string{4: "only the kernel can disable register sets"}},
	{leaf: 0x80000001, reg: ecx, ignore: []int{1, 2, 3, 4, 9, 10, 12, 13, 14, 17, 18, 19, 20, 22, 23, 24, 25, 26, 27, 28, 30, 31}, names: []string{
		"0:lahf_lm", "5:abm", "6:sse4a", "7:misalignsse", "8:3dnowprefetch", "11:xop", "15:lwp", "16:fma4", "21:tbm", "29:mwaitx"},
		unused: map[int]string{
			7:  "a bit of MXCSR that no known program sets; a host without it refuses the registers of one that has",
			8:  "PREFETCHW does nothing on processors without it",
			15: "Linux does not save the registers of lightweight profiling, so it is off",
		},
		faults: []int{6, 29}},
	{leaf: 0x80000001, reg: edx, ignore: []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 23, 24, 25, 26, 28}, names: []string{
		"11:syscall", "22:mmxext", "27:rdtscp", "29:lm", "30:3dnowext", "31:3dnow"},
		unused: map[int]string{22: "SSE has all of its instructions"}},
	{leaf: 0x80000008, reg: ebx, ignore: []int{1, 2, 3, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31}, names: []string{
		"0:clzero", "4:rdpru"},
		faults: []int{0, 4}},
}

func (w *cpuWord) mask() uint32 {
	m := ^uint32(0)
	for _, b := range w.ignore {
		m &^= 1 << b
	}
	return m
}

func (w *cpuWord) name(bit int) string {
	prefix := fmt.Sprintf("%d:", bit)
	for _, n := range w.names {
		if s, ok := strings.CutPrefix(n, prefix); ok {
			return s
		}
	}
	return fmt.Sprintf("cpuid %#x.%d %s bit %d", w.leaf, w.sub, [...]string{"eax", "ebx", "ecx", "edx"}[w.reg], bit)
}

// hwcap2Names names the bits of AT_HWCAP2, the features that the kernel enables for programs.
var hwcap2Names = []string{"ring3mwait", "fsgsbase instructions"}

// xsaveNames are the register sets of XCR0.
var xsaveNames = []string{"x87", "sse", "avx", "mpx bndregs", "mpx bndcsr", "avx512 opmask", "avx512 zmm_hi256", "avx512 hi16_zmm",
	"pt", "pkru", "pasid", "cet_u", "cet_s", "hdc", "uintr", "lbr", "hwp", "amx tilecfg", "amx tiledata", "apx"}

func nameOf(names []string, i int, otherwise string) string {
	if i < len(names) {
		return names[i]
	}
	return fmt.Sprintf("%s %d", otherwise, i)
}
