package cli

import (
	"debug/buildinfo"
	"debug/elf"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/migrator/eligible"
)

// mosixctl run sets these environment variables, so that the command can move.

// setting is an environment variable. If the user has set the variable, the user's value is kept,
// except for eligible.PortableEnv. If join is not empty, value is appended to the user's value.
type setting struct {
	name, value string
	join        string // separator between the user's value and this value; empty: keep only the user's value
}

// always lists the settings that every command gets. PMIx, a part of Open MPI, shares files between
// the processes of a job. With "hash" each process keeps this data in its own memory, and can move.
var always = []setting{{name: "PMIX_MCA_gds", value: "hash"}}

// marks lists the settings that every command gets with --portable.
var marks = []setting{
	{name: eligible.PortableEnv, value: eligible.PortableLevel},
	// Bind all functions at the start. The code for lazy binding saves the registers in a buffer,
	// which is too small after a move to a processor with more registers.
	{name: "LD_BIND_NOW", value: "1"},
}

// hasAVX2 reports whether this processor has AVX2. Without AVX2, the settings in restrictions must
// not be applied: they would force some libraries to use AVX2.
var hasAVX2 = func() bool { return slices.Contains(eligible.LocalCPU().Features(), "avx2") }

// restrictions has the settings that limit libraries and runtimes to the instructions of x86-64-v3.
// A library ignores names that it does not know.
var restrictions = []setting{
	{name: "GLIBC_TUNABLES", join: ":", value: "glibc.cpu.hwcaps=-AVX512F,-AVX512BW,-AVX512CD,-AVX512DQ,-AVX512ER,-AVX512PF,-AVX512VL," +
		"-AVX512F_Usable,-AVX512DQ_Usable"}, // names that glibc used before 2.33
	// The value after the colon clears bits in EBX and ECX of CPUID leaf 7: AVX-512, SHA, GFNI,
	// VAES and VPCLMULQDQ.
	{name: "OPENSSL_ia32cap", value: ":~0x5f42fc230000"},
	{name: "OPENBLAS_CORETYPE", value: "Haswell"},
	// Each version of NumPy knows some of these names. Versions before 1.26 warn about unknown
	// names.
	{name: "NPY_DISABLE_CPU_FEATURES", join: " ", value: "AVX512F AVX512CD AVX512_KNL AVX512_KNM AVX512_SKX AVX512_CLX AVX512_CNL AVX512_ICL AVX512_SPR X86_V4"},
	{name: "PYTHONWARNINGS", join: ",", value: "ignore:During parsing environment variable"},
	{name: "SIMDUTF_FORCE_IMPLEMENTATION", value: "haswell"}, // Node.js uses the simdutf library
	{name: "MKL_ENABLE_INSTRUCTIONS", value: "AVX2"},
	{name: "ONEDNN_MAX_CPU_ISA", value: "AVX2"},
	{name: "ATEN_CPU_CAPABILITY", value: "avx2"},
	{name: "DOTNET_EnableAVX512F", value: "0"},
	{name: "DOTNET_EnableAVX512", value: "0"},
}

// goPortable is for programs built with Go 1.26 and later. Earlier versions print errors about
// unknown names.
var goPortable = setting{name: "GODEBUG", join: ",", value: "cpu.avx512f=off,cpu.avx512cd=off,cpu.avx512bw=off,cpu.avx512dq=off,cpu.avx512vl=off,cpu.vpclmulqdq=off"}

// put adds s to env and returns the result.
func (s setting) put(env []string) []string {
	i := slices.IndexFunc(env, func(v string) bool { return strings.HasPrefix(v, s.name+"=") })
	switch {
	case i < 0:
		return append(env, s.name+"="+s.value)
	case s.join == "" && s.name != eligible.PortableEnv:
		return env
	case s.join == "" || strings.HasSuffix(env[i], "="):
		env[i] = s.name + "=" + s.value
	case !strings.Contains(env[i], s.value):
		env[i] = joinTunables(env[i], s)
	}
	return env
}

// joinTunables appends the value of s to v, which the user has set. The C library accepts each
// tunable only once, so two lists of glibc.cpu.hwcaps are merged.
func joinTunables(v string, s setting) string {
	const hwcaps = "glibc.cpu.hwcaps="
	if list, ok := strings.CutPrefix(s.value, hwcaps); ok && strings.Contains(v, hwcaps) {
		return strings.Replace(v, hwcaps, hwcaps+list+",", 1)
	}
	return v + s.join + s.value
}

// prepared returns the arguments and the environment for the command at path. If --portable has no
// effect on this program, the result named cannot has the reason.
func prepared(path string, args, env []string, wantPortable bool) (newArgs, newEnv []string, cannot string) {
	args, env = slices.Clone(args), slices.Clone(env)
	for _, s := range always {
		env = s.put(env)
	}
	if !wantPortable {
		return args, env, ""
	}
	for _, s := range marks {
		env = s.put(env)
	}
	if !hasAVX2() {
		return args, env, ""
	}
	for _, s := range restrictions {
		env = s.put(env)
	}
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	switch version := goVersion(path); {
	case version >= 26:
		env = goPortable.put(env)
	case version > 0: // the standard library of earlier Go versions does not use AVX-512
	case filepath.Base(path) == "java": // use an argument: JAVA_TOOL_OPTIONS would make java print a message
		args = slices.Insert(args, 1, "-XX:UseAVX=2")
	case slices.Contains([]string{"ffmpeg", "x264", "x265"}, filepath.Base(path)):
		cannot = "its video encoders detect the processor's features themselves"
	case isStatic(path):
		cannot = "it is linked statically, and detects the processor's features itself"
	}
	return args, env, cannot
}

// goVersion returns the minor version of Go with which a program was built, or 0 if it is not a Go
// program.
func goVersion(path string) int {
	info, err := buildinfo.ReadFile(path)
	if err != nil {
		return 0
	}
	minor, _, _ := strings.Cut(strings.TrimPrefix(info.GoVersion, "go1."), ".")
	minor = strings.TrimRightFunc(minor, func(r rune) bool { return r < '0' || r > '9' })
	n, err := strconv.Atoi(minor)
	if err != nil { // a development version, such as "devel go1.27-abc"
		return 26
	}
	return n
}

// isStatic reports whether the file at path is an ELF program without a dynamic loader.
func isStatic(path string) bool {
	f, err := elf.Open(path)
	if err != nil {
		return false // a script; the settings reach its interpreter
	}
	defer f.Close()
	return !slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP })
}

// sayLimits tells the user that --portable has no effect on a command. The argument cannot is the
// reason; if it is empty, nothing is printed.
func (a *app) sayLimits(name, cannot string) {
	if cannot != "" {
		fmt.Fprintf(a.Err, "mosixctl: --portable has no effect on %s: %s. It comes home when a node lacks an instruction that it uses\n", console.Printable(name), cannot)
	}
}
