package survive

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/test/wait"
)

// TestHostSignals: a fatal signal of the host's root leads to a takeover. The same signal from home ends the process.
func TestHostSignals(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "hostsignals"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	job, _ := startPerl(t, s, `print "\n"; sleep 1 while 1`)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGUSR1, syscall.SIGABRT} {
		must(t, syscall.Kill(onlyGuest(t, s), sig))
		wait.For(t, fmt.Sprint("the takeover after ", sig), func() bool { return s.where(job.PID()) != "n2" })
		must(t, s.send(t.Context(), job.PID(), "n2"))
	}
	must(t, job.Signal(syscall.SIGTERM))
	if err := job.Wait(); !strings.Contains(fmt.Sprint(err), "status 143") {
		t.Errorf("the job ends with %v, want status 143", err)
	}
}

// onlyGuest returns the PID on this machine of the guest of n2, when the earlier ones are gone.
func onlyGuest(t *testing.T, s *Site) int {
	t.Helper()
	var guests []int
	wait.For(t, "a single guest", func() bool {
		var err error
		guests, err = s.Guests("n2")
		return err == nil && len(guests) == 1
	})
	return guests[0]
}

// endsItself starts a child that may leave a core file, and prints its PID. After SIGUSR1 the child executes the
// argument. The parent prints its wait status.
const endsItself = `import ctypes, os, resource, signal, sys, tempfile
with tempfile.TemporaryDirectory() as cores:
    os.chdir(cores)
    most = resource.getrlimit(resource.RLIMIT_CORE)[1]
    resource.setrlimit(resource.RLIMIT_CORE, (most, most))
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    child = os.fork()
    if child == 0:
        signal.sigwait([signal.SIGUSR1])
        exec(sys.argv[1])
        os._exit(0)
    print("\n", child, sep="", flush=True)
    print(os.wait()[1], flush=True)`

// TestOwnEnd: a guest that ends itself by a signal has the same wait status as at home, with the flag for a core file.
func TestOwnEnd(t *testing.T) {
	need(t, "/usr/bin/python3")
	s, err := Up(lab.Options{Name: "ownend"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	statusOf := func(end string, away bool) string {
		parent, out := startAtHome(t, s, "/usr/bin/python3", "-c", endsItself, end)
		line, err := out.ReadString('\n')
		must(t, err)
		child, err := strconv.Atoi(strings.TrimSpace(line))
		must(t, err)
		if away {
			must(t, s.send(t.Context(), child, "n2"))
		}
		pid, err := s.HostPID("n1", child)
		must(t, err)
		must(t, syscall.Kill(pid, syscall.SIGUSR1))
		status, err := io.ReadAll(out)
		must(t, err)
		must(t, parent.Wait())
		return string(status)
	}
	for _, end := range []string{
		"signal.raise_signal(signal.SIGTERM)",
		"os.abort()",
		"signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGSEGV]); ctypes.string_at(1)",
		"f = iter([1])\nfor _ in range(500000): f = map(abs, f)\nnext(f)", // uses up the stack
	} {
		want, got := statusOf(end, false), statusOf(end, true)
		if got != want || want == "0\n" {
			t.Errorf("%s: the wait status is %q, and %q at home", end, got, want)
		}
	}
}

// TestStoppedGuestRests: a call that meets a stopped shadow does not keep its guest in state D, which counts as load.
func TestStoppedGuestRests(t *testing.T) {
	need(t, "perl")
	for _, protect := range []string{"on", "off"} {
		s, err := Up(lab.Options{Name: "rests", Protect: protect})
		must(t, err)
		defer func() { must(t, s.Down()) }()
		job, out := startPerl(t, s, `$SIG{USR1} = sub { print "done"; exit }; print "\n"; mkdir "x" and rmdir "x" or die $! while 1`)
		guest := onlyGuest(t, s)
		isStopped := func() bool {
			st, err := procfs.Default.Stat(guest)
			must(t, err)
			return st.State == 'T'
		}
		for range 10 {
			must(t, job.Signal(syscall.SIGSTOP))
			wait.For(t, "state T", isStopped)
			must(t, job.Signal(syscall.SIGCONT))
			wait.For(t, "the guest to continue", func() bool { return !isStopped() })
		}
		must(t, job.Signal(syscall.SIGUSR1))
		if got, _ := io.ReadAll(out); job.Wait() != nil || string(got) != "done" {
			t.Errorf("protect = %s: the job prints %q", protect, got)
		}
	}
}
