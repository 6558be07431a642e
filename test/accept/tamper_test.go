package accept

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// tampering is an attack of a guest on its host's agent (see tamper.c), and its expected end.
type tampering struct {
	mode string
	home bool // it is moved home and away again during the attack
	ends int  // exit status after it is told to end; -1: its host kills it
}

// tamperings returns the modes of work-tamper. Mode "code" takes long: its injected calls never
// end, and the agent waits for them until its time limit.
func tamperings(full bool) []tampering {
	list := []tampering{
		{"table", true, -1},
		{"unmap", false, -1},
		{"scribble", true, 0},
		{"flood", false, 0},
	}
	if full {
		list = append(list, tampering{"code", false, -1})
	}
	return list
}

// TestTamper runs guests on n2 that attack its agent. The agent must not die or hang, and must do
// nothing for them that they may not do.
func TestTamper(t *testing.T) {
	mostlyWaits(t)
	bothSizes(t)
	// The guest reports after it has done its damage. With protection, that output would wait for a copy.
	c := up(t, lab.Options{Name: "tamper", Nodes: 2, Policy: "none", Protect: "off", Bind: build(t, "tamper")})
	c.ExpectErrors("guest") // the agent reports what the guest has damaged
	for _, way := range tamperings(full) {
		if way.mode == "code" {
			c.ExpectErrors("a traced thread does not stop")
		}
		if err := way.run(c); err != nil {
			t.Fatalf("a guest that tampers (%s): %v", way.mode, err)
		}
		log, err := os.ReadFile(filepath.Join(c.Dir(), "n2", "agent.log"))
		must(t, err)
		if i := strings.Index(string(log), "panic: "); i >= 0 {
			t.Fatalf("a guest that tampers (%s) has ended the agent:\n%s", way.mode, tail(string(log[i:min(len(log), i+3000)]), 30))
		}
		t.Logf("a guest that tampers (%s)", way.mode)
	}
}

func (t tampering) run(c *cluster.Cluster) error {
	stop := "stop.tamper." + t.mode
	said := &lineReader{each: func(string) {}}
	var found syncBuilder
	guest := c.Command("n1", cluster.User1, "work-tamper", t.mode, stop)
	guest.Stdout, guest.Stderr = &found, said
	if err := guest.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- guest.Wait() }()
	defer func() {
		_ = guest.Signal(syscall.SIGKILL) // it may have ended
		<-ended
	}()
	heard := func(word string) error {
		if _, ok := wait.Until(time.Minute, func() bool { return strings.Contains(said.String(), word) }); !ok {
			return fmt.Errorf("the guest printed %q, which lacks %q", said.String(), word)
		}
		return nil
	}
	if err := heard("pid "); err != nil {
		return err
	}
	move := func(to string) (api.MigrateResult, error) { return c.Migrate("n1", cluster.User1, guest.PID(), to) }
	if r, err := move("n2"); err != nil || r.Result != api.ResultMoved {
		return fmt.Errorf("the first move: %v %s %s %v", err, r.Result, r.Error, r.Refusals)
	}
	if err := heard("done"); err != nil {
		return err
	}
	for range 5 {
		if _, err := c.Shell("n1", cluster.User1, fmt.Sprintf("kill -USR1 %d", guest.PID())); err != nil && t.ends >= 0 {
			return fmt.Errorf("send it a signal: %w", err)
		}
		if err := answers(c); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	if t.home {
		r, err := move(api.ToHome)
		if moved := r.Result == api.ResultMoved; err != nil || t.ends >= 0 && !moved {
			return fmt.Errorf("a move home: %v %s %s", err, r.Result, r.Error)
		}
		if t.ends >= 0 {
			if r, err = move("n2"); err != nil || r.Result != api.ResultMoved {
				return fmt.Errorf("the move after it has come home: %v %s %s %v", err, r.Result, r.Error, r.Refusals)
			}
		}
	}
	if t.ends >= 0 {
		if _, err := c.Shell("n1", cluster.User1, "touch "+stop); err != nil {
			return err
		}
	}
	select {
	case err := <-ended:
		ended <- err
		status := lab.ExitCode(err)
		if t.ends < 0 && (status != 128+int(syscall.SIGKILL) || strings.Contains(found.String(), "leak")) || t.ends >= 0 && (status != t.ends || strings.TrimSpace(found.String()) != "nothing") {
			return fmt.Errorf("the guest ended with status %d and printed:\n%s%s", status, said.String(), found.String())
		}
	case <-time.After(90 * time.Second):
		return errors.New("the guest has not ended after 90 s; it printed:\n" + said.String() + found.String())
	}
	return answers(c)
}

// answers makes sure that n2's agent still serves others.
func answers(c *cluster.Cluster) error {
	began := time.Now()
	var st api.Status
	if err := c.Mosixctl("n2", cluster.User1, &st, "status"); err != nil {
		return fmt.Errorf("the agent of n2 does not answer: %w", err)
	}
	if took := time.Since(began); took > 5*time.Second {
		return fmt.Errorf("the agent of n2 answered after %.1f s", took.Seconds())
	}
	return nil
}

// syncBuilder is a strings.Builder for concurrent use.
type syncBuilder struct {
	mu sync.Mutex
	b  strings.Builder
}

func (s *syncBuilder) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuilder) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}
