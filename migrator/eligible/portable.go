package eligible

import (
	"slices"
	"strings"

	"mosix/internal/procfs"
	"mosix/internal/xsave"
)

// A program that was started by mosixctl run --portable uses only the processor features of
// PortableLevel (decision 0027). Variables in its initial environment announce this limit to the
// agent, and to libraries that detect processor features.

const (
	// PortableEnv is the environment variable that marks a portable program.
	PortableEnv = "MOSIX_PORTABLE"
	// PortableLevel is the value of PortableEnv: a level of the x86-64 psABI.
	PortableLevel = "x86-64-v3"
)

// IsPortable reports whether a process was started with PortableEnv.
func IsPortable(fs procfs.FS, pid int) bool {
	return fs.Getenv(pid, PortableEnv) == PortableLevel
}

// StartsPortable reports whether a program that gets this environment is portable.
func StartsPortable(env []string) bool {
	return slices.Contains(env, PortableEnv+"="+PortableLevel)
}

// beyondLevel reports whether a feature is beyond PortableLevel: AVX-512, and the instructions with
// which the C library saves registers for lazy binding. Portable programs bind all functions at
// their start.
func beyondLevel(name string) bool {
	return strings.HasPrefix(name, "avx512") || name == "xsavec" || name == "xgetbv1" || name == "xsaveopt"
}

// portable returns the features of c that a portable program uses.
func (c CPU) portable() CPU {
	c = c.drop(beyondLevel)
	c.XCR0 &^= xsave.AVX512
	return c
}

// closed returns the reasons why the process of f cannot move to another processor: the results of
// Missing and Wider.
func (f *Facts) closed(to CPU) (missing, wider []string) {
	from, to := f.counted(to)
	return Missing(from, to), Wider(from, to)
}

// Closed returns the reasons why no process can move between two processors. These are features
// that only the source processor has, and register sets for which its programs have no room. The
// result is empty if processes can move.
func Closed(from, to CPU) []string {
	out, wider := (&Facts{CPU: from}).closed(to)
	for _, set := range wider {
		out = append(out, NoRoom+set)
	}
	return out
}

// NoRoom is the prefix that Closed puts before a register set that only the target processor saves.
const NoRoom = "room for "

// PortableMoves reports whether programs that were started by mosixctl run --portable can move from
// one processor to another.
func PortableMoves(from, to CPU) bool {
	f := Facts{CPU: from, Portable: true}
	missing, wider := f.closed(to)
	return len(missing)+len(wider) == 0
}
