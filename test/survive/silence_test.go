package survive

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/lab"
	"mosix/test/cluster"
)

// startPerl starts a script on n1, and moves it to n2 after its first line. It returns the further output.
func startPerl(t *testing.T, s *Site, script string) (*lab.Cmd, *bufio.Reader) {
	t.Helper()
	return startAway(t, s, "perl", "-e", "$| = 1; "+script)
}

// startAway is like startPerl for any command.
func startAway(t *testing.T, s *Site, command string, args ...string) (*lab.Cmd, *bufio.Reader) {
	t.Helper()
	cmd := s.Command("n1", cluster.User1, command, args...)
	pipe, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	out := bufio.NewReader(pipe)
	_, err = out.ReadString('\n')
	must(t, err)
	must(t, s.send(t.Context(), cmd.PID(), "n2"))
	return cmd, out
}

// TestUrgentSignal: SIGTERM acts while the host is cut off, long before the lease ends. Only a protected
// process can run its handler.
func TestUrgentSignal(t *testing.T) {
	for protect, c := range map[config.Protect]struct{ script, output, end string }{
		config.ProtectOn:  {`$SIG{TERM} = sub { print "handled"; exit 7 }; print "\n"; sleep 1000`, "handled", "status 7"},
		config.ProtectOff: {`print "\n"; sleep 1000`, "", "status 143"},
	} {
		t.Run(string(protect), func(t *testing.T) {
			need(t, "perl")
			s, err := Up(lab.Options{Name: "urgent", Protect: string(protect)})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			cmd, out := startPerl(t, s, c.script)
			must(t, s.Cut("n1", "n2", true))
			must(t, cmd.Signal(syscall.SIGTERM))
			must(t, Await("the process to leave n2", func() bool { return s.where(cmd.PID()) != "n2" }))
			got, _ := io.ReadAll(out)
			if err := cmd.Wait(); string(got) != c.output || err == nil || !strings.Contains(err.Error(), c.end) {
				t.Errorf("the process has printed %q, and ended with %v", got, err)
			}
		})
	}
}

// shortOfMemory starts a guest of 60 MB, and a process that fills the memory of its home. SIGUSR1 makes the
// guest change its memory and force a copy. SIGUSR2 makes it count its letters.
func shortOfMemory(t *testing.T, s *Site) (guest *lab.Cmd, out *bufio.Reader, endHog func()) {
	guest, out = startPerl(t, s, `$SIG{USR1} = sub { substr($x, 0, 1e6) =~ tr/a/b/; kill 0, 1; print "changed\n" };
		$SIG{USR2} = sub { print $x =~ tr/a//, " ", $x =~ tr/b//; exit }; $x = "a"; $x x= 60e6; print "\n"; select undef, undef, undef, 0.002 while 1`)
	must(t, Await("a copy", func() bool { p, err := s.Cluster.Process("n1", guest.PID()); return err == nil && p.Protected() }))
	hog := s.Command("n1", cluster.User1, "perl", "-e", `$x = "b"; $x x= 150e6; sleep 1000`)
	must(t, hog.Start())
	return guest, out, func() {
		must(t, hog.Signal(syscall.SIGKILL))
		_ = hog.Wait() // it was killed
	}
}

func wantLetters(t *testing.T, guest *lab.Cmd, out io.Reader, want string) {
	t.Helper()
	must(t, guest.Signal(syscall.SIGUSR2))
	if got, _ := io.ReadAll(out); guest.Wait() != nil || string(got) != want {
		t.Errorf("the process counts %q letters, want %s", got, want)
	}
}

func hasRoom(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if kern.DiskRoom(f) < 2<<30 {
		return fmt.Errorf("%s is not on a disk with 2 GiB free", dir)
	}
	return nil
}

// TestHomeShortOfMemory: the copy moves to the disk, where it takes changes and outlives an agent. It
// serves a homecoming, and a takeover.
func TestHomeShortOfMemory(t *testing.T) {
	for _, end := range []string{"homecoming", "takeover"} {
		t.Run(end, func(t *testing.T) {
			need(t, "perl")
			s, err := Up(lab.Options{Name: "short", Memory: 256 << 20})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			dir := s.CopyDir("n1")
			feature.Unless(t, hasRoom(dir))
			guest, out, endHog := shortOfMemory(t, s)
			shadow, err := s.HostPID("n1", guest.PID())
			must(t, err)
			must(t, Await("the shadow to free its memory", func() bool { return cluster.Measure(shadow).Bytes < 10<<20 }))
			must(t, guest.Signal(syscall.SIGUSR1))
			_, err = out.ReadString('\n')
			must(t, err)
			_, err = s.AgentKill("n1")
			must(t, errors.Join(err, s.StartAgent("n1")))
			if endHog(); end == "takeover" {
				must(t, s.PowerOff("n2"))
			} else {
				_, err = s.Migrate("n1", cluster.User1, guest.PID(), "home")
				must(t, err)
			}
			must(t, Await("the return of the process", func() bool { return s.where(guest.PID()) == "n1" }))
			wantLetters(t, guest, out, "59000000 1000000")
			must(t, Await("an empty disk", func() bool { left, err := os.ReadDir(dir); return err == nil && len(left) == 0 }))
		})
	}
}

// TestHomeWithoutDisk: a process gives its copy up when home needs the memory, and still comes home whole.
func TestHomeWithoutDisk(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "diskless", Memory: 256 << 20})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	must(t, s.linkCopies("n1", "/dev/shm"))
	guest, out, endHog := shortOfMemory(t, s)
	must(t, Await("the end of the copy", func() bool {
		p, err := s.Cluster.Process("n1", guest.PID())
		return err == nil && p.Copy != nil && strings.Contains(p.Copy.Why, "short of memory")
	}))
	endHog()
	_, err = s.Migrate("n1", cluster.User1, guest.PID(), "home")
	must(t, err)
	wantLetters(t, guest, out, "60000000 0")
}

// TestStoppedWithSignals: a process is stopped while its shadow records signals, and comes home. More
// of them wait than the ring takes.
func TestStoppedWithSignals(t *testing.T) {
	for _, protect := range []config.Protect{config.ProtectOn, config.ProtectOff} {
		t.Run(string(protect), func(t *testing.T) {
			need(t, Python)
			s, err := Up(lab.Options{Name: "stopped", Protect: string(protect)})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			cmd, out := startAway(t, s, Python, "-uc", `import signal as s, itertools as i
s.signal(40, print); s.pthread_sigmask(s.SIG_BLOCK, [40, 41]); s.signal(41, print); print()
while 41 not in s.sigpending(): sum(range(10**5))
print(len(list(i.takewhile(bool, (s.sigtimedwait([40], 0) for _ in i.count())))))`)
			_, err = s.AgentKill("n1") // nobody empties the ring
			must(t, err)
			_, err = s.Shell("n1", cluster.User1, fmt.Sprintf("for i in $(seq 500); do kill -40 %d; done; kill -STOP %[1]d", cmd.PID()))
			must(t, errors.Join(err, s.StartAgent("n1")))
			must(t, Await("the homecoming", func() bool {
				_, _ = s.Migrate("n1", cluster.User1, cmd.PID(), "home") // fails until the host has connected again
				return s.where(cmd.PID()) == "n1"
			}))
			must(t, errors.Join(cmd.Signal(41), cmd.Signal(syscall.SIGCONT)))
			if got, _ := io.ReadAll(out); cmd.Wait() != nil || string(got) != "500\n" {
				t.Errorf("the process has got %q of 500 signals", got)
			}
		})
	}
}
