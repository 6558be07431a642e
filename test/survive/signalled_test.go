package survive

import (
	"io"
	"syscall"
	"testing"

	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/test/wait"
)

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
