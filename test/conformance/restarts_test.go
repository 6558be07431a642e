package conformance

import (
	"context"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// byThePause matches the checks that Linux would fail too, for a job that is stopped for seconds and loses its parent.
// Nor does it promise a cached page, a buffer that stays full, or no extra event.
var byThePause = regexp.MustCompile(`it took \d+ ms|ms slept|getppid\(\)|: ppid is|thread_numbers.*told\[2\]|mincore|send_to_a_full_socket|epoll_by_edge`)

// knownAfterRestart matches some of the open faults in docs/checkpoints.md. The others fail the test.
var knownAfterRestart = regexp.MustCompile(`stat_counts_processor_time|PR_GET_NO_NEW_PRIVS.* is 1|(prlimit\(|kill\(|PRIO_PROCESS, )1,`)

// seesTheTracer matches the open fault that needs no restart.
var seesTheTracer = regexp.MustCompile(`of another process shows`)

// TestRestarts saves each case with --stop at a random moment, and restarts it. A refused one must pass too.
func TestRestarts(t *testing.T) {
	soak.Only(t, "restarts")
	feature.Need(t, feature.Root)
	s, random := suite(t), rand.New(rand.NewPCG(soak.Seed(t), 0))
	c := cluster.Start(t, lab.Options{Name: "conformance-saved", Nodes: 1, Bind: s.Files})
	var mu sync.Mutex // guards counts
	counts, room := map[string]int{}, make(chan struct{}, atOnce/2)
	var wg sync.WaitGroup
	for _, x := range s.Cases {
		words := append(cluster.WithRestart(time.Duration(20+random.IntN(400))*time.Millisecond, 0), x.Program.file(), "run", x.Name, "1", "wait")
		room <- struct{}{}
		wg.Go(func() {
			defer func() { <-room }()
			ctx, cancel := context.WithTimeout(t.Context(), patience) // a restart can wait a minute for a port
			defer cancel()
			var out, said strings.Builder
			cmd := c.CommandContext(ctx, "n1", lab.As{User: lab.DefaultUser, Dir: "/tmp"}, words[0], words[1:]...)
			cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader("g"), &out, &said
			err := cmd.Run()
			_, r := cluster.CutRestart(said.String())
			switch {
			case err == nil && out.String() == "ok "+x.Name+"\n" && r.How != "failed":
			case r.How == "continued" && byThePause.MatchString(out.String()):
				r.How = "noticed the pause"
			case r.How == "continued" && knownAfterRestart.MatchString(out.String()), r.How != "failed" && seesTheTracer.MatchString(out.String()):
				r.How = "known fault"
			default:
				t.Errorf("%v: %v: %v: %s", x, r, err, &out)
				r.How = "wrong"
			}
			if r.How != "continued" {
				t.Log(x, r, strings.TrimSpace(out.String()))
			}
			mu.Lock()
			defer mu.Unlock()
			counts[r.How]++
		})
	}
	if wg.Wait(); 2*counts["continued"] < len(s.Cases) {
		t.Error("less than half of the cases have continued")
	}
	for _, how := range slices.Sorted(maps.Keys(counts)) {
		t.Log(counts[how], how)
	}
}
