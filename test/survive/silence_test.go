package survive

import (
	"bufio"
	"io"
	"strings"
	"syscall"
	"testing"

	"mosix/internal/config"
	"mosix/lab"
	"mosix/test/cluster"
)

// startPerl starts a script on n1, and moves it to n2 after its first line. It returns the further output.
func startPerl(t *testing.T, s *Site, script string) (*lab.Cmd, *bufio.Reader) {
	t.Helper()
	cmd := s.Command("n1", cluster.User1, "perl", "-e", "$| = 1; "+script)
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

// TestHomeShortOfMemory: a process gives its copy up when home needs the memory, and still comes home whole.
func TestHomeShortOfMemory(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "short", Memory: 256 << 20})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startPerl(t, s, `$SIG{USR1} = sub { print $x =~ tr/a//; exit }; $x = "a"; $x x= 60e6; print "\n"; sleep 1000`)
	protected := func() bool { p, err := s.Cluster.Process("n1", cmd.PID()); return err == nil && p.Protected() }
	must(t, Await("a copy", protected))
	hog := s.Command("n1", cluster.User1, "perl", "-e", `$x = "b"; $x x= 150e6; sleep 1000`)
	must(t, hog.Start())
	must(t, Await("the end of the copy", func() bool { return !protected() }))
	if p, err := s.Cluster.Process("n1", cmd.PID()); err != nil || p.Copy == nil || !strings.Contains(p.Copy.Why, "short of memory") {
		t.Errorf("ps shows %+v: %v", p, err)
	}
	must(t, hog.Signal(syscall.SIGKILL))
	_ = hog.Wait() // it was killed
	_, err = s.Migrate("n1", cluster.User1, cmd.PID(), "home")
	must(t, err)
	must(t, cmd.Signal(syscall.SIGUSR1))
	if got, _ := io.ReadAll(out); cmd.Wait() != nil || string(got) != "60000000" {
		t.Errorf("the process has %q of its 60000000 letters", got)
	}
}
