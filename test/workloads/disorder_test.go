package workloads

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// seedEnv sets the seed of TestEndsOnTheMove, to repeat a run. The test prints its seed.
const seedEnv = "MOSIX_TEST_SEED"

// TestEndsOnTheMove lets processes with several threads end in many ways, at any moment of a move,
// while signals arrive. Each must end as it does at home. No guest may remain, and the agents must
// survive.
func TestEndsOnTheMove(t *testing.T) {
	list := slices.DeleteFunc(Table(), func(w Workload) bool { return w.Name != "disorder" && !strings.HasPrefix(w.Name, "ends-") })
	for _, w := range list {
		build(t, w)
	}
	seed := uint64(time.Now().UnixNano())
	if s := os.Getenv(seedEnv); s != "" {
		var err error
		if seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("%s: %v", seedEnv, err)
		}
	}
	t.Logf("%s=%d", seedEnv, seed)
	files, _ := programs.BuildAll(list)
	c := cluster.Start(t, lab.Options{Name: "ends", Nodes: 3, Bind: files})
	nodes := []id.Node{"n1", "n2", "n3"}
	agents := map[id.Node]int{}
	for _, n := range nodes {
		a, err := c.Agent(n)
		if err != nil {
			t.Fatal(err)
		}
		agents[n] = a.PID
	}
	at := Node{Cluster: c, Name: "n1"}
	four := make(chan struct{}, 4)
	var wg sync.WaitGroup
	for i := range 3 * len(list) {
		wg.Go(func() {
			four <- struct{}{}
			defer func() { <-four }()
			w, r := list[i%len(list)], rand.New(rand.NewPCG(seed, uint64(i)))
			ended, moves := make(chan struct{}), make(chan struct{})
			result, err := Do(at, w, fmt.Sprintf("%s.%d", w.Name, i), func(pid int) error {
				life := time.Duration(r.IntN(1000)) * time.Millisecond
				go func() {
					defer close(moves)
					disturb(c, pid, r, ended)
				}()
				time.Sleep(life)
				return nil
			})
			close(ended)
			if result.PID != 0 {
				<-moves
			}
			if err == nil {
				err = w.Check(result)
			}
			if err != nil {
				t.Errorf("%s, number %d: %v\n%s", w.Name, i, err, c.Says(result.PID))
			}
		})
	}
	wg.Wait()
	for _, n := range nodes {
		if a, err := c.Agent(n); err != nil || a.PID != agents[n] {
			t.Errorf("the agent of %s was process %d and is now %+v, %v", n, agents[n], a, err)
		}
	}
	var st api.Status
	if _, ok := wait.Until(time.Minute, func() bool {
		st = api.Status{}
		return c.Mosixctl("n1", cluster.User1, &st, "status") == nil && !slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return n.Guests > 0 })
	}); !ok {
		t.Errorf("all processes have ended, but guests remain: %+v", st.Nodes)
	}
}

// disturb moves a process to random nodes and sends it signals that it ignores, until it has ended.
// It does not check the results of the moves.
func disturb(c *cluster.Cluster, pid int, r *rand.Rand, ended chan struct{}) {
	for {
		select {
		case <-ended:
			return
		case <-time.After(time.Duration(r.IntN(100)) * time.Millisecond):
		}
		if r.IntN(3) == 0 {
			signals := []string{"WINCH", "URG", "CONT", "CHLD"}
			_, _ = c.Shell("n1", cluster.User1, fmt.Sprintf("kill -%s %d", signals[r.IntN(len(signals))], pid))
			continue
		}
		_, _ = c.Migrate("n1", cluster.User1, pid, []string{"n2", "n3", api.ToHome}[r.IntN(3)])
	}
}
