// Package feature finds out what this kernel can do. Its one invariant: a result comes from trying
// the feature, never from a version number. If a feature could not be tried, no result is stored.
//
// The same table of features serves the agent's startup, mosixctl check, the feature bits that
// nodes exchange, and the tests. A test names the features that it needs. If one is missing
// although the kernel is new enough, the test fails on a build machine instead of being skipped.
package feature

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// ErrNotSupported is wrapped by the error of Probe.Err if the kernel does not have the feature.
var ErrNotSupported = errors.New("not supported")

// ErrPrivilege is wrapped by the error of Probe.Err if this process may not try the feature.
var ErrPrivilege = errors.New("not permitted")

// Probe is one feature of the kernel.
type Probe struct {
	Name    string // stable name for programs and tests, such as "pagemap-scan"
	Since   string // first Linux version that has it, such as "6.7"; empty: no fixed version
	Why     string // its purpose in mosix
	Without string // the effect if it is missing; empty: no process can move from or to the node
	CPU     string // the flag in /proc/cpuinfo that the processor must have; empty: none
	Config  string // the kernel build option that the feature needs; empty: none
	Bit     uint   // its bit in the result of Bits; never reuse a bit that was in a release

	fn func() error

	mu   sync.Mutex // guards done and err
	done bool
	err  error
}

// Required reports whether a node needs the feature to move any process.
func (p *Probe) Required() bool { return p.Without == "" }

func (p *Probe) String() string { return p.Name }

// Err tries the feature and returns nil if the kernel has it. If the kernel does not have it, the
// error is ErrNotSupported. Both results are cached. Any other error says that the feature could
// not be tried this time.
func (p *Probe) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done {
		return p.err
	}
	err := p.verdict(p.fn())
	if err == nil || errors.Is(err, ErrNotSupported) {
		p.done, p.err = true, err
	}
	return err
}

// verdict converts the error of a probe function to the one that Err returns.
func (p *Probe) verdict(err error) error {
	if err == nil {
		return nil
	}
	running, _ := Kernel()
	switch {
	case errors.Is(err, syscall.EPERM), errors.Is(err, syscall.EACCES):
		return fmt.Errorf("%s: %w: %w; ask again as root, outside of containers that forbid it", p.Name, ErrPrivilege, err)
	case !errors.Is(err, ErrNotSupported) && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, syscall.ENOSYS) &&
		!errors.Is(err, syscall.ENOTTY) && !errors.Is(err, syscall.EOPNOTSUPP) && !errors.Is(err, syscall.ENOENT) &&
		!errors.Is(err, syscall.EIO):
		return fmt.Errorf("%s: could not be tried: %w", p.Name, err)
	case p.Since != "" && !p.expected(running):
		return fmt.Errorf("%s: %w by Linux %s: it came with %s (%w)", p.Name, ErrNotSupported, running, p.Since, err)
	case p.Config != "":
		return fmt.Errorf("%s: %w by this kernel: it seems to be built without %s (%w)", p.Name, ErrNotSupported, p.Config, err)
	default:
		return fmt.Errorf("%s: %w by this machine: %w", p.Name, ErrNotSupported, err)
	}
}

// expected reports whether p should work: Linux v is new enough, and this processor has p.CPU.
func (p *Probe) expected(v Version) bool {
	since, err := ParseVersion(p.Since)
	return err == nil && v.AtLeast(since) && (p.CPU == "" || cpuHas(p.CPU))
}

// cpuHas reports whether the processor has this flag of /proc/cpuinfo.
func cpuHas(flag string) bool {
	b, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return true // assume the flag, so that a missing feature makes tests fail
	}
	for line := range strings.Lines(string(b)) {
		if name, flags, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "flags" {
			return slices.Contains(strings.Fields(flags), flag)
		}
	}
	return true
}

// Version is a version of Linux.
type Version struct{ Major, Minor int }

func (v Version) String() string { return fmt.Sprintf("%d.%d", v.Major, v.Minor) }

// AtLeast reports whether v is w or later.
func (v Version) AtLeast(w Version) bool {
	return v.Major > w.Major || v.Major == w.Major && v.Minor >= w.Minor
}

// ParseVersion parses a version such as "6.7", or a kernel release such as "6.18.44-amd64".
func ParseVersion(s string) (Version, error) {
	bad := fmt.Errorf("%q is not a version of Linux: want one such as 6.7", s)
	major, rest, ok := strings.Cut(s, ".")
	if !ok {
		return Version{}, bad
	}
	minor := rest
	if i := strings.IndexFunc(rest, func(r rune) bool { return r < '0' || r > '9' }); i >= 0 {
		minor = rest[:i]
	}
	a, err := strconv.Atoi(major)
	b, err2 := strconv.Atoi(minor)
	if err != nil || err2 != nil || a < 0 {
		return Version{}, bad
	}
	return Version{a, b}, nil
}

// Kernel returns the version of the running kernel.
func Kernel() (Version, error) {
	b, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		return Version{}, err
	}
	return ParseVersion(string(b))
}
