package survive

import (
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

// sharesWithChild shares as many bytes as its argument says. After SIGUSR1 it prints what its child has stored.
const sharesWithChild = `import mmap, os, signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
shared = mmap.mmap(-1, int(sys.argv[1]))
if os.fork() == 0:
    shared[0] = 42
    os.close(1)
    signal.pause()
while shared[0] == 0: pass
print(flush=True)
signal.sigwait([signal.SIGUSR1])
print(shared[0])`

// TestFamilyNeedsProtectOff: a process that shares memory leaves alone with a copy, or not at all.
func TestFamilyNeedsProtectOff(t *testing.T) {
	need(t, "/usr/bin/python3")
	s, err := Up(lab.Options{Name: "family"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	migrate := func(cmd *lab.Cmd, want string, flags ...string) api.MigrateResult {
		t.Helper()
		r, err := s.Migrate("n1", cluster.User1, cmd.PID(), "n2", flags...)
		if err != nil || r.Result != want {
			t.Fatalf("migrate %v: %+v, %v; want %s", flags, r, err, want)
		}
		return r
	}
	finish := func(cmd *lab.Cmd, out io.Reader) {
		t.Helper()
		must(t, cmd.Signal(syscall.SIGUSR1))
		got, _ := io.ReadAll(out) // an error shortens it
		if string(got) != "42\n" {
			t.Errorf("the process prints %q, want 42", got)
		}
	}

	small, out := startAtHome(t, s, "/usr/bin/python3", "-c", sharesWithChild, "4096")
	migrate(small, api.ResultMoved)
	must(t, s.KillGuests("n2"))
	finish(small, out)

	large, out := startAtHome(t, s, "/usr/bin/python3", "-c", sharesWithChild, "70000000")
	refusals := migrate(large, api.ResultRefused).Refusals.String()
	if !strings.Contains(refusals, fmt.Sprintf("mosixctl migrate --protect off %d n2", large.PID())) {
		t.Errorf("the refusal does not say what to type: %s", refusals)
	}
	var e api.Explanation
	must(t, s.Mosixctl("n1", cluster.User1, &e, "explain", fmt.Sprint(large.PID())))
	if e.Movable || len(e.Family) != 1 || !strings.Contains(e.Refusals.String(), "migrate --protect off") {
		t.Errorf("explain says %+v", e)
	}
	if migrate(large, api.ResultMoved, "--protect=off").Unprotected == "" || s.where(int(e.Family[0])) != "n2" {
		t.Error("with --protect off the family has not moved together, and without a copy")
	}
	finish(large, out)
}
