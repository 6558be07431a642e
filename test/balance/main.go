// Command balance simulates the balancing policies and writes the results into their section of
// docs/balancing.md. It keeps all results, so it can be interrupted and continues later.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"mosix/balancer/sim"
)

// The cells of the report: every combination of nodes, rho, policy and seed. The constants of the
// policies were tuned with seeds from 100 on.
var (
	sizes    = []int{16, 64}
	loads    = []float64{0.5, 0.7, 0.8, 0.9}
	seeds    = []uint64{1, 2, 3}
	policies = []string{"none", "mosix", "hbd", "default", "jsq", "oracle"}
)

func main() {
	out := flag.String("out", "docs/balancing.md", "the report")
	kept := flag.String("keep", "bin/balance.jsonl", "file with the results so far, one in each line")
	jobs := flag.Int("jobs", 20000, "jobs in each run")
	only := flag.Bool("report", false, "simulate nothing, write the report from the results so far")
	flag.Parse()
	if err := run(*out, *kept, *jobs, *only); err != nil {
		fmt.Fprintln(os.Stderr, "balance:", err)
		os.Exit(1)
	}
}

// key identifies a run.
type key struct {
	nodes  int
	rho    float64
	seed   uint64
	policy string
}

func run(out, kept string, jobs int, only bool) error {
	have, err := load(kept, jobs)
	if err != nil {
		return err
	}
	var missing []key
	for _, n := range sizes {
		for _, rho := range loads {
			for _, seed := range seeds {
				for _, p := range policies {
					if k := (key{n, rho, seed, p}); have[k] == nil {
						missing = append(missing, k)
					}
				}
			}
		}
	}
	if only {
		return write(out, report(have, jobs))
	}
	commit, err := exec.Command("git", "rev-parse", "--short", "HEAD").Output()
	if err != nil {
		return fmt.Errorf("ask git for the commit of the code: %w", err)
	}
	f, err := os.OpenFile(kept, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	var (
		wg       sync.WaitGroup
		mu       sync.Mutex
		next     atomic.Int64
		stopped  atomic.Bool
		failures []error
	)
	quit := make(chan os.Signal, 1)
	signal.Notify(quit, os.Interrupt, syscall.SIGTERM)
	go func() { <-quit; stopped.Store(true) }()
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for !stopped.Load() {
				i := int(next.Add(1)) - 1
				if i >= len(missing) {
					return
				}
				k := missing[i]
				r, err := sim.Run(sim.Config{Nodes: k.nodes, Rho: k.rho, Jobs: jobs, Policy: k.policy, Seed: k.seed, Warmup: warmup})
				mu.Lock()
				if err == nil {
					have[k] = &result{strings.TrimSpace(string(commit)), r}
					err = json.NewEncoder(f).Encode(have[k])
				}
				if err != nil {
					failures = append(failures, fmt.Errorf("%+v: %w", k, err))
				}
				fmt.Printf("%d of %d: %d nodes, rho %.1f, seed %d, %s: slowdown %.3f\n", i+1, len(missing), k.nodes, k.rho, k.seed, k.policy, r.MeanSlowdown)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if stopped.Load() {
		failures = append(failures, errors.New("interrupted; the results so far are kept"))
	}
	if len(failures) > 0 {
		return errors.Join(failures...)
	}
	return write(out, report(have, jobs))
}

// section is the heading under which the report stands in the document.
const section = "## Simulated results\n"

// write replaces the section in the file out by text, and keeps the rest of the file.
func write(out, text string) error {
	old, err := os.ReadFile(out)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	before, rest, _ := strings.Cut(string(old), section)
	if _, after, ok := strings.Cut(rest, "\n## "); ok {
		text += "\n## " + after
	}
	return os.WriteFile(out, []byte(before+section+text), 0o644)
}

// result is a result of the simulator and the commit of the code that it comes from.
type result struct {
	Commit string `json:"commit"`
	sim.Result
}

const warmup = 0.15

// load reads the results of runs with the given number of jobs.
func load(kept string, jobs int) (map[key]*result, error) {
	have := map[key]*result{}
	b, err := os.ReadFile(kept)
	if errors.Is(err, fs.ErrNotExist) {
		return have, nil
	}
	if err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(bytes.NewReader(b))
	for lines.Scan() {
		r := &result{}
		if err := json.Unmarshal(lines.Bytes(), r); err != nil {
			continue // a line that was interrupted halfway
		}
		if r.Jobs == jobs-int(warmup*float64(jobs)) {
			have[key{r.Nodes, r.Rho, r.Seed, r.Policy}] = r
		}
	}
	return have, lines.Err()
}

// complete reports whether all runs of a cell have a result.
func complete(have map[key]*result, n int, rho float64) bool {
	for _, seed := range seeds {
		for _, p := range policies {
			if have[key{n, rho, seed, p}] == nil {
				return false
			}
		}
	}
	return true
}

// mean returns the mean of a figure over all seeds of a cell.
func mean(have map[key]*result, n int, rho float64, policy string, figure func(*result) float64) float64 {
	sum := 0.0
	for _, seed := range seeds {
		sum += figure(have[key{n, rho, seed, policy}])
	}
	return sum / float64(len(seeds))
}

// report returns the text of the section. It prints each figure that misses its goal.
func report(have map[key]*result, jobs int) string {
	var b strings.Builder
	var commits []string
	for _, r := range have {
		if !slices.Contains(commits, r.Commit) {
			commits = append(commits, r.Commit)
		}
	}
	slices.Sort(commits)
	fmt.Fprintf(&b, `
`+"`make balance-report`"+` writes this section with the simulator, which runs the gossip and the balancing
code of `+"`mosixd`"+`. Code: commit %s.

Each run has %d jobs, of which the first %.0f %% are not counted. Lifetimes are pareto:1:1:3600 (s),
memory is lognormal:32MiB:1. A move stops a process for 100 ms and for its memory at 100 MiB/s; a
start on another node costs 50 ms. Figures are means of seeds %v; constants were tuned on other
seeds. *rho* is the load that the jobs cause, as a share of the cluster.

Two policies that no real system can have are the yardstick. `+"`jsq`"+` knows all queues when it places a
job. `+"`oracle`"+` also moves jobs, and knows how long each will run. B is the better of the two.

### Mean slowdown: response time divided by CPU time

| nodes | rho | %s | default / B |
|---|---|%s---|
`, strings.Join(commits, ", "), jobs, 100*warmup, seeds, strings.Join(policies, " | "), strings.Repeat("---|", len(policies)))
	slowdown := func(r *result) float64 { return r.MeanSlowdown }
	missing := 0
	for _, n := range sizes {
		for _, rho := range loads {
			if !complete(have, n, rho) {
				missing++
				continue
			}
			fmt.Fprintf(&b, "| %d | %.1f |", n, rho)
			for _, p := range policies {
				fmt.Fprintf(&b, " %.3f |", mean(have, n, rho, p, slowdown))
			}
			best := math.Min(mean(have, n, rho, "jsq", slowdown), mean(have, n, rho, "oracle", slowdown))
			goal := 1.03
			if rho > 0.8 {
				goal = 1.10
			}
			ratio := mean(have, n, rho, "default", slowdown) / best
			if ratio > goal {
				fmt.Printf("%d nodes, rho %.1f: the mean slowdown is %.3f times the yardstick's; the goal is %.2f\n", n, rho, ratio, goal)
			}
			fmt.Fprintf(&b, " %.3f |\n", ratio)
		}
	}
	fmt.Fprintf(&b, "\n### More about the default policy\n\n| nodes | rho | p99 slowdown | the oracle's | moves per process | most moves of one |\n|---|---|---|---|---|---|\n")
	for _, n := range sizes {
		for _, rho := range loads {
			if !complete(have, n, rho) {
				continue
			}
			p99 := func(r *result) float64 { return r.P99Slowdown }
			ours, theirs := mean(have, n, rho, "default", p99), mean(have, n, rho, "oracle", p99)
			if ours > 1.3*theirs {
				fmt.Printf("%d nodes, rho %.1f: the p99 slowdown is %.2f times the oracle's; the goal is 1.3\n", n, rho, ours/theirs)
			}
			most := 0
			for _, seed := range seeds {
				most = max(most, have[key{n, rho, seed, "default"}].MostMoves)
			}
			moves := mean(have, n, rho, "default", func(r *result) float64 { return r.MovesPerProcess })
			fmt.Fprintf(&b, "| %d | %.1f | %.2f | %.2f | %.3f | %d |\n", n, rho, ours, theirs, moves, most)
		}
	}
	cells := len(sizes) * len(loads)
	if missing > 0 {
		fmt.Fprintf(&b, "\n%d of %d cells are not simulated yet; `make balance-report` continues there.\n", missing, cells)
	}
	return b.String()
}
