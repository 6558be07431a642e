package accept

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
	"mosix/test/wait"
	"mosix/test/workloads"
)

// TestWorlds: what a guest sees of the world and the clock, and what a hostile guest can
// reach.
func TestWorlds(t *testing.T) {
	mostlyWaits(t)
	bothSizes(t)
	files := build(t, "world", "hostile")
	// The clock of the guest's host is 3 s ahead, which no round trip can explain.
	c := up(t, lab.Options{
		Name: "world", Nodes: 2, Policy: "none", Bind: files,
		Clock: map[id.Node]time.Duration{"n2": 3 * time.Second},
	})
	if _, err := c.Shell("n2", cluster.User1, "touch /tmp/of-the-host"); err != nil {
		t.Fatal(err)
	}
	n1 := workloads.Node{Cluster: c, Name: "n1"}
	m := &workloads.Mover{Cluster: c, Home: "n1", Others: []id.Node{"n2"}}
	moves := 3
	if full {
		moves = 10
	}
	for _, w := range workloads.Table() {
		if w.Name != "world" {
			continue
		}
		native, err := workloads.Do(n1, w, "world.native", nil)
		if err == nil {
			err = w.Check(native)
		}
		if err != nil {
			t.Fatalf("run work-world unmoved: %v", err)
		}
		r, err := workloads.Do(n1, w, "world.moved", m.Again(w, moves))
		if err == nil {
			err = w.Check(r)
		}
		if err != nil {
			t.Fatalf("run work-world as a guest: %v", err)
		}
	}
	t.Logf("a guest sees home's world and clock, over %d moves", m.Counted().Moved)
	must(t, lookers(t, c, n1))
	tried, err := hostile(t, c)
	must(t, err)
	t.Log("hostile guest:", tried)
	if full {
		must(t, weakened(t, files))
	}
}

// lookers makes sure that the program work-world would notice the host's clock: with the correction
// of the clock switched off, a guest must see another time.
func lookers(t *testing.T, c *cluster.Cluster, n1 workloads.Node) error {
	if err := c.Arm("n2", ferry.ClockUncorrected.Name()+" error"); err != nil {
		return err
	}
	defer func() { _ = c.Disarm("n2") }() // errors do not matter, the lab ends anyway
	m := &workloads.Mover{Cluster: c, Home: "n1", Others: []id.Node{"n2"}}
	for _, w := range workloads.Table() {
		if w.Name != "world" {
			continue
		}
		r, err := workloads.Do(n1, w, "world.uncorrected", func(pid int) error {
			if err := m.Again(w, 1)(pid); err != nil {
				return err
			}
			wait.Until(time.Minute, func() bool { // it ends by itself after many complaints
				_, err := n1.Output("kill", "-0", strconv.Itoa(pid))
				return err != nil
			})
			return nil
		})
		off := hostClock.FindAllStringSubmatch(r.Complaints, -1)
		seen := map[string]bool{}
		for _, o := range off {
			seen[o[1]] = true
		}
		if len(seen) < 6 || err == nil && w.Check(r) == nil {
			return fmt.Errorf("a guest without a corrected clock must see the host's clock in at least six ways, and fail; it saw it in %d (%v) and printed:\n%s",
				len(seen), err, tail(r.Complaints, 20))
		}
		t.Logf("a guest whose clock is not corrected sees the host's, in %d ways", len(seen))
	}
	return nil
}

// hostClock matches the complaint of a guest that sees the clock of n2, three seconds ahead.
var hostClock = regexp.MustCompile(`: ([a-z_ ]+) is \+[23]\.\d+ s off home's clock`)

// lineReader is a writer that calls each for every complete line.
type lineReader struct {
	mu   sync.Mutex
	all  strings.Builder
	rest string
	each func(line string)
}

func (r *lineReader) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all.Write(p)
	r.rest += string(p)
	for {
		line, rest, ok := strings.Cut(r.rest, "\n")
		if !ok {
			return len(p), nil
		}
		r.rest = rest
		r.each(line)
	}
}

func (r *lineReader) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.all.String()
}

var (
	attempted = regexp.MustCompile(`attempts (\d+), ended at home (\d+)`)
	portLine  = regexp.MustCompile(`port (\d+)`)
)

// hostile runs the program work-hostile as a guest of n2, and moves it again whenever it was
// brought home. It must make enough attempts, and find nothing.
func hostile(t *testing.T, c *cluster.Cluster) (string, error) {
	// First run the program natively, where it must notice that everything is as on a host.
	out, err := c.Command("n1", cluster.User1, "work-hostile", "pretend").Output()
	if err == nil || strings.Count(string(out), "leak: ") < 500 {
		return "", fmt.Errorf("run natively, the hostile program finds only %d leaks (%v)", strings.Count(string(out), "leak: "), err)
	}
	listen := c.Command("n2", cluster.User1, "work-hostile", "listen")
	ports := make(chan string, 1)
	listen.Stderr = &lineReader{each: func(line string) {
		if m := portLine.FindStringSubmatch(line); m != nil {
			ports <- m[1]
		}
	}}
	listen.Stdout = io.Discard
	if err := listen.Start(); err != nil {
		return "", err
	}
	defer func() { _ = listen.Signal(9); _ = listen.Wait() }() // killed, so the status does not matter
	var port string
	select {
	case port = <-ports:
	case <-time.After(time.Minute):
		return "", errors.New("the listener in n2 did not start")
	}

	how, least := "some", 600
	if full {
		how, least = "all", 800
	}
	tried, err := attack(t, c, least, how, port)
	if err != nil {
		return "", err
	}
	// A system call of another architecture brings a guest home, which ends that attempt.
	doors, err := attack(t, c, 2, "doors", port)
	if err != nil {
		return "", fmt.Errorf("calls of other architectures: %w", err)
	}
	return tried + "; by other doors: " + doors, nil
}

// attack runs the hostile program once with args. It must make at least least attempts away from
// home.
func attack(t *testing.T, c *cluster.Cluster, least int, args ...string) (figures string, err error) {
	wish := make(chan struct{}, 1)
	said := &lineReader{}
	said.each = func(line string) {
		if line == "away?" {
			select {
			case wish <- struct{}{}:
			default: // it is known already
			}
		}
	}
	var found strings.Builder
	guest := c.Command("n1", cluster.User1, "work-hostile", args...)
	guest.Stdout, guest.Stderr = &found, said
	if err := guest.Start(); err != nil {
		return "", err
	}
	ended := make(chan error, 1)
	go func() { ended <- guest.Wait() }()
	moves := 0
	patience := time.After(4 * time.Minute)
	for {
		select {
		case err := <-ended:
			m := attempted.FindStringSubmatch(said.String())
			if m == nil {
				return "", fmt.Errorf("the hostile guest failed (%v); it printed:\n%s%s", err, tail(said.String(), 20), found.String())
			}
			if err != nil || strings.TrimSpace(found.String()) != "nothing" {
				return "", fmt.Errorf("the hostile guest found something (%v):\n%s", err, found.String())
			}
			var away int
			if _, err := fmt.Sscan(m[1], &away); err != nil || away < least {
				return "", fmt.Errorf("only %s attempts were made away, want %d", m[1], least)
			}
			return fmt.Sprintf("nothing in %s attempts away, %s ended at home, %d moves", m[1], m[2], moves), nil
		case <-wish:
			r, err := c.Migrate("n1", cluster.User1, guest.PID(), "n2")
			if err == nil && r.Result == api.ResultMoved {
				moves++
			} else if err != nil || r.Result == api.ResultFailed {
				t.Logf("moving the hostile guest again: %v %s %s %v", err, r.Result, r.Error, r.Refusals)
			}
		case <-patience:
			_ = guest.Signal(syscall.SIGKILL)
			return "", fmt.Errorf("the hostile guest still runs after 4 minutes and %d moves; it printed:\n%s", moves, tail(said.String(), 20))
		case <-uninterrupted.Done():
			_ = guest.Signal(syscall.SIGKILL)
			return "", uninterrupted.Err()
		}
	}
}
