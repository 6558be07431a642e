package accept

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
	"mosix/test/workloads"
)

// shell is a bash that runs on n1 in a pseudo terminal.
type shell struct {
	*cluster.Cluster
	cmd *lab.Cmd

	mu    sync.Mutex
	heard strings.Builder
	at    int
}

func startShell(c *cluster.Cluster) (*shell, error) {
	s := &shell{Cluster: c, cmd: c.Command("n1", cluster.User1, "bash", "--norc", "--noprofile", "-i")}
	s.cmd.TTY, s.cmd.Rows, s.cmd.Cols = true, 40, 200
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		b := make([]byte, 4096)
		for {
			n, err := s.cmd.Terminal.Read(b)
			s.mu.Lock()
			s.heard.Write(b[:n])
			s.mu.Unlock()
			if err != nil {
				return // the shell has ended
			}
		}
	}()
	// The typed lines do not contain the prompt or the answers, so an echo is never taken for
	// these.
	return s, s.line(`bind 'set enable-bracketed-paste off'; stty -echo; PS1='rea''dy> '; PS2=; echo be''gin`, `begin`)
}

// typed sends keys and waits until the output matches want. It returns the first group of the
// match.
func (s *shell) typed(keys, want string) (string, error) {
	re := regexp.MustCompile(want)
	if _, err := s.cmd.Terminal.WriteString(keys); err != nil {
		return "", err
	}
	var text, group string
	_, found := wait.Until(wait.Patience, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		text = s.heard.String()[s.at:]
		m := re.FindStringSubmatchIndex(text)
		if m == nil {
			return false
		}
		s.at += m[1]
		if len(m) > 2 {
			group = text[m[2]:m[3]]
		}
		return true
	})
	if !found {
		return "", fmt.Errorf("after %q the output has no match for %q: %q", keys, want, text)
	}
	return group, nil
}

func (s *shell) line(line, want string) error {
	_, err := s.typed(line+"\n", want)
	return err
}

// status returns $? after the last job.
func (s *shell) status() (int, error) {
	v, err := s.typed("echo status=$?.\n", `status=(\d+)\.`)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(v)
}

func (s *shell) wantStatus(what string, want int) error {
	got, err := s.status()
	if err == nil && got != want {
		err = fmt.Errorf("%s: $? is %d, want %d", what, got, want)
	}
	return err
}

// away types keys. They start a program that prints its PID, and away moves this process to n2.
func (s *shell) away(keys string) (int, error) {
	v, err := s.typed(keys, `pid (\d+)\r`)
	if err != nil {
		return 0, err
	}
	pid, err := strconv.Atoi(v)
	if err != nil {
		return 0, err
	}
	time.Sleep(100 * time.Millisecond)
	r, err := s.Migrate("n1", cluster.User1, pid, "n2")
	if err == nil && r.Result != api.ResultMoved {
		err = fmt.Errorf("the move of %q was %s: %s %v", keys, r.Result, r.Error, r.Refusals)
	}
	time.Sleep(100 * time.Millisecond)
	return pid, err
}

// state returns the process state that ps at home shows for pid.
func (s *shell) state(pid int) string {
	out, _ := s.Shell("n1", cluster.User1, fmt.Sprintf("ps -o stat= -p %d", pid))
	return out
}

// TestJobs controls moved jobs from a shell in a terminal.
func TestJobs(t *testing.T) {
	bothSizes(t)
	files := build(t, "spin", "page", "ends")
	c := up(t, lab.Options{Name: "jobs", Nodes: 2, Policy: "none", Bind: files})
	s, err := startShell(c)
	must(t, err)
	defer func() {
		_ = s.cmd.Signal(syscall.SIGKILL) // closing the terminal would wait for its reader, and that for the shell
		_ = s.cmd.Wait()                  // killed, so the status does not matter
		s.cmd.Terminal.Close()
	}()
	steps := []struct {
		name string
		run  func() error
	}{
		{"Ctrl-C", s.controlC}, {"Ctrl-Z, bg, fg", s.controlZ}, {"exit 7", s.exit7}, {"SIGTERM, ps and kill at home", s.terminated},
	}
	for _, step := range steps {
		if err := step.run(); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		t.Log(step.name)
	}
}

func (s *shell) controlC() error {
	if _, err := s.away("work-spin 1000000\n"); err != nil {
		return err
	}
	if _, err := s.typed("\x03", `ready> `); err != nil {
		return err
	}
	return s.wantStatus("a job that was ended by Ctrl-C away", 130)
}

func (s *shell) controlZ() error {
	token := fmt.Sprintf("jobs-%d", os.Getpid())
	v, err := s.typed("work-page "+token+"\n", `page ([0-9a-f]+)\r`)
	if err != nil {
		return err
	}
	address, err := strconv.ParseUint(v, 16, 64)
	if err != nil {
		return err
	}
	pid, err := s.away("")
	if err != nil {
		return err
	}
	w := workloads.NewWatch(token, pid, address)
	defer w.Stop()
	counts := func() bool {
		time.Sleep(50 * time.Millisecond)
		since := time.Now()
		time.Sleep(100 * time.Millisecond)
		return len(w.Running(since)) > 0
	}
	until := func(what string, want bool) error {
		if _, ok := wait.Until(wait.Patience, func() bool { return counts() == want }); !ok {
			return fmt.Errorf("%s: the process computes: %v, want %v", what, !want, want)
		}
		return nil
	}
	if err := until("moved", true); err != nil {
		return err
	}
	if _, err := s.typed("\x1a", `Stopped.*\n.*ready> `); err != nil {
		return err
	}
	if err := until("after Ctrl-Z", false); err != nil {
		return err
	}
	if st := s.state(pid); !strings.HasPrefix(st, "T") {
		return fmt.Errorf("after Ctrl-Z ps shows %q, want T", st)
	}
	if err := s.line("bg; echo to''ld", `told\r\n`); err != nil {
		return err
	}
	if err := until("after bg", true); err != nil {
		return err
	}
	if st := s.state(pid); st == "" || strings.HasPrefix(st, "T") {
		return fmt.Errorf("after bg ps shows %q", st)
	}
	if err := s.line("fg", `work-page \S+\r\n`); err != nil {
		return err
	}
	// bash prints the command before it gives the terminal to the job.
	if _, ok := wait.Until(30*time.Second, func() bool { return strings.Contains(s.state(pid), "+") }); !ok {
		return fmt.Errorf("after fg ps shows %q, which lacks the + of the foreground", s.state(pid))
	}
	if err := until("after fg", true); err != nil {
		return err
	}
	if _, err := s.typed("\x03", `ready> `); err != nil {
		return err
	}
	return s.wantStatus("a job that came back to the foreground and was ended by Ctrl-C", 130)
}

func (s *shell) exit7() error {
	if _, err := s.away("work-ends 0 stop.jobs exit7\n"); err != nil {
		return err
	}
	if _, err := s.Shell("n1", cluster.User1, "touch stop.jobs"); err != nil {
		return err
	}
	if _, err := s.typed("", `end \d+`); err != nil {
		return err
	}
	return s.wantStatus("a moved job that exits with 7", 7)
}

func (s *shell) terminated() error {
	pid, err := s.away("work-spin 1000000\n")
	if err != nil {
		return err
	}
	if out, err := s.Shell("n1", cluster.User1, fmt.Sprintf("ps -o comm= -p %d", pid)); err != nil || out != "work-spin" {
		return fmt.Errorf("ps at home shows process %d as %q (%v)", pid, out, err)
	}
	if _, err := s.Shell("n1", cluster.User1, fmt.Sprintf("kill -%d %d", syscall.SIGTERM, pid)); err != nil {
		return err
	}
	if _, err := s.typed("", `Terminated.*\n`); err != nil {
		return err
	}
	return s.wantStatus("a moved job that SIGTERM has killed", 143)
}
