package feature

import (
	"errors"
	"os"
	"os/exec"
	"slices"
)

// NoSkip is the environment variable that makes a test fail instead of being skipped, if this
// kernel is new enough for it.
const NoSkip = "MOSIX_NO_SKIP"

func noSkip() bool {
	s := os.Getenv(NoSkip)
	return s != "" && s != "0"
}

// TB is the part of testing.TB that Need uses.
type TB interface {
	Helper()
	Skipf(format string, a ...any)
	Fatalf(format string, a ...any)
}

// Unless skips the test t if err is not nil: err says what this machine lacks. If skipping is
// forbidden (see NoSkip), the test fails.
func Unless(t TB, err error) {
	t.Helper()
	switch {
	case err == nil:
	case noSkip():
		t.Fatalf("this test may not be skipped: %v", err)
	default:
		t.Skipf("needs %v", err)
	}
}

// NeedPrograms is Unless for programs that must be installed.
func NeedPrograms(t TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		_, err := exec.LookPath(program)
		Unless(t, err)
	}
}

// NeedLab is Need for all that a lab and its agents use.
func NeedLab(t TB) {
	t.Helper()
	Need(t, Root, Mounts, Networks, OtherUsers, Cgroups, UserNamespace)
	Need(t, slices.DeleteFunc(All(), func(p *Probe) bool { return !p.Required() })...)
}

// Need skips the test t if a feature is missing or forbidden. If skipping is forbidden (see NoSkip),
// the test fails, unless the kernel or the processor is too old for the feature.
func Need(t TB, probes ...*Probe) {
	t.Helper()
	if os.Getenv("MOSIX_TEST_ROOT") == "off" && slices.ContainsFunc(probes, isRight) {
		t.Skipf("make check leaves out the tests that use root's rights")
		return
	}
	need(t, noSkip(), probes)
}

func need(t TB, noSkip bool, probes []*Probe) {
	t.Helper()
	for _, p := range probes {
		err := p.Err()
		if err == nil {
			continue
		}
		running, _ := Kernel() // an unknown version counts as too old
		if noSkip && (p.expected(running) || isRight(p) || errors.Is(err, ErrPrivilege)) {
			t.Fatalf("this test may not be skipped on Linux %s: %v", running, err)
			return
		}
		t.Skipf("needs %s", lack(p, err))
		return
	}
}

// lack says why p is missing. It leaves out the PIDs of a refusal, so that equal reasons can be counted.
func lack(p *Probe, err error) string {
	switch {
	case !errors.Is(err, ErrPrivilege):
		return err.Error()
	case os.Geteuid() != 0:
		return p.Name + ": not permitted for this user"
	case p == Root:
		return "CAP_SYS_ADMIN, CAP_NET_ADMIN and CAP_SYS_PTRACE: not permitted in this container or sandbox"
	}
	return p.Name + ": not permitted in this container or sandbox"
}
