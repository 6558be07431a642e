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
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/migrator/stay"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// startPerl starts a script on n1, and moves it to n2 after its first line. It returns the further output.
func startPerl(t *testing.T, s *Site, script string) (*lab.Cmd, *bufio.Reader) {
	t.Helper()
	return startAway(t, s, "perl", "-e", "$| = 1; "+script)
}

// startAway is like startPerl for any command.
func startAway(t *testing.T, s *Site, command string, args ...string) (*lab.Cmd, *bufio.Reader) {
	t.Helper()
	cmd, out := startAtHome(t, s, command, args...)
	must(t, s.send(t.Context(), cmd.PID(), "n2"))
	return cmd, out
}

// startAtHome starts a command on n1, and waits for its first line.
func startAtHome(t *testing.T, s *Site, command string, args ...string) (*lab.Cmd, *bufio.Reader) {
	t.Helper()
	cmd := s.Command("n1", cluster.User1, command, args...)
	pipe, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	out := bufio.NewReader(pipe)
	_, err = out.ReadString('\n')
	must(t, err)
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
			must(t, wait.Err("the process to leave n2", func() bool { return s.where(cmd.PID()) != "n2" }))
			got, _ := io.ReadAll(out)
			if err := cmd.Wait(); string(got) != c.output || err == nil || !strings.Contains(err.Error(), c.end) {
				t.Errorf("the process has printed %q, and ended with %v", got, err)
			}
		})
	}
}

// TestPauseOfHome: an agent that has not run must not take its own deafness for the silence of a host.
func TestPauseOfHome(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "pause"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startPerl(t, s, `$SIG{USR1} = sub { print "\n" }; print "\n"; sleep 1 while 1`)
	answer := func() {
		must(t, cmd.Signal(syscall.SIGUSR1))
		_, err := out.ReadString('\n')
		must(t, err)
	}
	answer()
	agent, err := s.Agent("n1")
	must(t, err)
	must(t, syscall.Kill(agent.HostPID, syscall.SIGSTOP))
	time.Sleep(stay.SilentAnyway + time.Second)
	must(t, syscall.Kill(agent.HostPID, syscall.SIGCONT))
	answer()
	if s.where(cmd.PID()) != "n2" {
		t.Error("home has taken the process over")
	}
}

// TestSignalBeforeResult: a signal that a process sends to itself arrives before kill returns, even if a
// copy stops the process during that call.
func TestSignalBeforeResult(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "order", Configure: func(_ id.Node, c *config.Config) { c.CopyEvery = config.Duration(10 * time.Millisecond) }})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startPerl(t, s, `$SIG{USR1} = sub { $got++ }; print "\n"; select undef, undef, undef, 0.01 until -e "/tmp/go";
		for $sent (1..300) { select undef, undef, undef, rand 0.03; kill USR1, $$; $late++ if $got != $sent } print 0 + $late`)
	must(t, os.WriteFile(s.Path("n1", "/tmp/go"), nil, 0o644))
	if got, _ := io.ReadAll(out); cmd.Wait() != nil || string(got) != "0" {
		t.Errorf("%q of 300 signals came late", got)
	}
}

// TestLockOutlivesTakeover: to undo an open closes a descriptor, which would release the POSIX locks on its file.
func TestLockOutlivesTakeover(t *testing.T) {
	need(t, Python)
	s, err := Up(lab.Options{Name: "lock"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startAway(t, s, Python, "-uc", `import fcntl, os
f = open("/tmp/locked", "w"); fcntl.lockf(f, fcntl.LOCK_EX); print()
while not os.path.exists("/tmp/go"): sum(range(10**5))
os.open("/tmp/locked", os.O_RDONLY); os.open("/dev/null", os.O_RDONLY)
while not os.path.exists("/tmp/end"): sum(range(10**5))
print(" POSIX " in open(f"/proc/self/fdinfo/{f.fileno()}").read())`)
	must(t, os.WriteFile(s.Path("n1", "/tmp/go"), nil, 0o644))
	must(t, wait.Err("the opens", func() bool {
		_, err := os.Stat(s.Path("n1", fmt.Sprintf("/proc/%d/fd/5", cmd.PID())))
		return err == nil
	}))
	if !s.killGuest("n2", cmd.PID()) {
		t.Fatal("the process is not on n2")
	}
	must(t, wait.Err("the takeover", func() bool { return s.where(cmd.PID()) == "n1" }))
	must(t, os.WriteFile(s.Path("n1", "/tmp/end"), nil, 0o644))
	if got, _ := io.ReadAll(out); cmd.Wait() != nil || string(got) != "True\n" {
		t.Errorf("the process has its lock: %q", got)
	}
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
			_, err = s.AgentKill("n1") // without an agent, the ring of signals fills up
			must(t, err)
			_, err = s.Shell("n1", cluster.User1, fmt.Sprintf("for i in $(seq 500); do kill -40 %d; done; kill -STOP %[1]d", cmd.PID()))
			must(t, errors.Join(err, s.StartAgent("n1")))
			if err := wait.Err("the homecoming", func() bool {
				_, _ = s.Migrate("n1", cluster.User1, cmd.PID(), "home") // fails until the host has connected again
				return s.where(cmd.PID()) == "n1"
			}); err != nil {
				t.Fatalf("%v\n%s", err, s.Says(cmd.PID()))
			}
			must(t, errors.Join(cmd.Signal(41), cmd.Signal(syscall.SIGCONT)))
			if got, _ := io.ReadAll(out); cmd.Wait() != nil || string(got) != "500\n" {
				t.Errorf("the process has got %q of 500 signals", got)
			}
		})
	}
}

// TestCallsBehindSignals: more signals wait than the ring takes, and the shadow has calls to make. The guest
// may not get the signals, because a file has changed that it maps.
func TestCallsBehindSignals(t *testing.T) {
	for way, protect := range map[string]config.Protect{"takeover": config.ProtectOn, "homecoming": config.ProtectOn, "unprotected": config.ProtectOff} {
		t.Run(way, func(t *testing.T) {
			need(t, Python)
			s, err := Up(lab.Options{Name: "behind", Protect: string(protect)})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			cmd, out := startAway(t, s, Python, "-uc", `import mmap, os, signal as s, itertools as i
f = open("/tmp/mapped", "w+"); f.truncate(4096); m = mmap.mmap(f.fileno(), 0, mmap.MAP_PRIVATE)
s.signal(40, print); s.pthread_sigmask(s.SIG_BLOCK, [40]); print()
while not os.path.exists("/tmp/go"): sum(range(10**5))
print("line"); os.open("/dev/null", os.O_RDONLY)
while not os.path.exists("/tmp/end"): sum(range(10**5))
print(len(list(i.takewhile(bool, (s.sigtimedwait([40], 0) for _ in i.count())))))`)
			must(t, os.WriteFile(s.Path("n1", "/tmp/go"), nil, 0o644))
			time.Sleep(200 * time.Millisecond) // lets the guest print; without it, the test only shows less
			_, err = s.AgentKill("n1")
			must(t, err)
			_, err = s.Shell("n1", cluster.User1, fmt.Sprintf("for i in $(seq 500); do kill -40 %d; done; touch /tmp/end; echo >>/tmp/mapped", cmd.PID()))
			if way == "takeover" && !s.killGuest("n2", cmd.PID()) {
				t.Fatal("the process is not on n2")
			}
			must(t, errors.Join(err, s.StartAgent("n1")))
			if err := wait.Err("the return", func() bool { return s.where(cmd.PID()) != "n2" }); err != nil {
				t.Fatalf("%v\n%s", err, s.Says(cmd.PID()))
			}
			if got, _ := io.ReadAll(out); cmd.Wait() != nil || string(got) != "line\n500\n" {
				t.Errorf("the process has printed %q\n%s", got, s.Says(cmd.PID()))
			}
		})
	}
}

// TestTimeOfEndedChild: the CPU time that a child has used on its host outlives home's agent.
func TestTimeOfEndedChild(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "childtime", Protect: string(config.ProtectOff)})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startPerl(t, s, `$SIG{USR1} = sub { $go++ }; pipe R, W;
		if (!($child = fork)) { sleep 1 until $go; do { $x++ for 1..1e6 } until (times)[0] > 0.5; exit }
		close W; print "\n$child\n"; <R>; print "ended\n";
		sleep 1 until $go; wait; print((times)[2] >= 0.4 ? "counted" : "lost")`)
	var child int
	_, err = fmt.Fscanln(out, &child)
	must(t, err)
	must(t, s.send(t.Context(), child, "n2"))
	_, err = s.Shell("n1", cluster.User1, fmt.Sprint("kill -USR1 ", child))
	must(t, err)
	_, err = out.ReadString('\n')
	must(t, err)
	_, err = s.AgentKill("n1")
	must(t, errors.Join(err, s.StartAgent("n1"), cmd.Signal(syscall.SIGUSR1)))
	got, _ := io.ReadAll(out)
	if err := cmd.Wait(); string(got) != "counted" || err != nil {
		t.Errorf("the time is %q: %v", got, err)
	}
}
