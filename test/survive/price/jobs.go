package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/survive"
	"mosix/test/wait"
)

// program measures a program that moves to n2 just after its start. It may lose 3 %.
func program(ctx context.Context, p survive.Program) (string, bool, error) {
	if err := p.Installed(); err != nil {
		return "", false, err
	}
	var results []string
	var sent []int
	t, err := alternate(lab.Options{}, 3, func(s *survive.Site) (float64, error) {
		o, err := s.Run(ctx, p, survive.Trip{Scale: *scale, Host: "n2"})
		results, sent = append(results, o.Result), append(sent, o.Sent)
		return o.Took.Seconds(), err
	})
	if err != nil {
		return "", false, err
	}
	if len(slices.Compact(results)) != 1 {
		return "", false, errors.New("the results differ")
	}
	return fmt.Sprintf("%v; moves %v", t, sent), t.loss() <= 3, nil
}

// nodeCPUs is the quota of each of the four nodes, as in make bench-parallel.
const nodeCPUs = 0.4

// onFour measures a shell line on four nodes that balance, and counts the balancer's moves.
func onFour(ctx context.Context, prepare, line string, bind ...string) (t times, moves []int, err error) {
	t, err = alternate(lab.Options{Nodes: 4, CPUs: []float64{nodeCPUs}, Policy: "default", Bind: bind}, 1, func(s *survive.Site) (float64, error) {
		if err := wait.Err("the loads of all nodes", func() bool {
			var st api.Status
			return s.Get("n1", "/v1/status", &st) == nil && !slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return n.CPUs == 0 })
		}); err != nil {
			return 0, err
		}
		var began time.Time
		for _, l := range []string{prepare, line} {
			began = time.Now()
			if out, err := s.CommandContext(ctx, "n1", cluster.User1, "sh", "-ec", l).CombinedOutput(); err != nil {
				return 0, fmt.Errorf("%s: %w\n%s", l, err, out)
			}
		}
		took := time.Since(began)
		err := s.Collect("n1")
		moves = append(moves, len(s.Moved()[api.CauseBalancer]))
		return took.Seconds(), err
	})
	return t, moves, err
}

// pool measures Pool.map with tasks of so many seconds. The speed-up compares with the CPU time of the
// tasks alone on one node, so it is a little lower than that of make bench-parallel.
func pool(ctx context.Context, seconds, target float64) (string, bool, error) {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return "", false, err
	}
	tasks := int(64 * *scale / seconds)
	line := fmt.Sprintf(`%s "${PATH%%%%:*}/pool.py" pool %d %g`, survive.Python, tasks, seconds)
	t, moves, err := onFour(ctx, "", line, filepath.Join(root, "test", "usage", "testdata", "pool.py"))
	if err != nil {
		return "", false, err
	}
	alone := float64(tasks) * seconds / nodeCPUs
	on := alone / median(t.on)
	return fmt.Sprintf("%v; speed-up on %.2f, off %.2f; moves %v", t, on, alone/median(t.off), moves), on >= target, nil
}

// build measures make -j8. It may lose 5 %.
func build(ctx context.Context) (string, bool, error) {
	t, moves, err := onFour(ctx, fmt.Sprintf("cp -r --preserve=timestamps '%s' build", *source), "make -C build -j8")
	if err != nil {
		return "", false, err
	}
	return fmt.Sprintf("%v; moves %v", t, moves), t.loss() <= 5, nil
}

// linkUse measures how much of home's gigabit link the copies of twenty guests take. Each rewrites its
// 100 MiB every few seconds, and has no output that would force a copy. They may use 55 %.
func linkUse(ctx context.Context) (figures string, met bool, err error) {
	const guests = 20
	s, err := survive.Up(lab.Options{Name: "price", Nodes: 3, Link: "gige"})
	if err != nil {
		return "", false, err
	}
	defer func() { err = errors.Join(err, s.Down()) }()
	if err := s.AddSleepers("n1"); err != nil {
		return "", false, err
	}
	// The jobs keep their memory empty until all have moved, or the moves would take most of the time.
	line := fmt.Sprintf(`for i in $(seq %d); do mkdir $i; (cd $i; exec ${PATH%%%%:*}/%s/rewriter log 100 >/dev/null 2>&1) & done
		for i in $(seq %[1]d); do until test -s $i/pid; do sleep 0.1; done; mosixctl migrate $(cat $i/pid) n$((2 + i %% 2)); done
		for i in $(seq %[1]d); do touch $i/go; done`, guests, survive.Folder)
	if out, err := s.CommandContext(ctx, "n1", cluster.User1, "sh", "-ec", line).CombinedOutput(); err != nil {
		return "", false, fmt.Errorf("start the guests: %w\n%s", err, out)
	}
	// Idle guests need a copy only once a minute, so this covers two periods.
	var total, peak float64
	seconds := int(120 * *scale)
	last, err := received(s, "n1")
	for i := 0; i < seconds/10 && err == nil && survive.Sleep(ctx, 10*time.Second); i++ {
		var now float64
		now, err = received(s, "n1")
		total, peak, last = total+now-last, max(peak, now-last), now
	}
	var ps api.Processes
	if err := errors.Join(err, s.Get("n1", "/v1/processes", &ps)); err != nil {
		return "", false, err
	}
	protected, oldest := 0, 0.0
	for _, p := range ps.Processes {
		if p.Protected() {
			protected, oldest = protected+1, max(oldest, p.Copy.AgeSeconds)
		}
	}
	if protected != guests {
		events, _ := s.Shell("n1", cluster.Root, "mosixctl events | grep -v 'from n1 to'")
		return "", false, fmt.Errorf("only %d of %d guests have a copy\n%s", protected, guests, events)
	}
	const percent = 1e9 / 8 / 100 // of the link, in bytes per second
	use := total / float64(seconds/10*10) / percent
	return fmt.Sprintf("%.0f %% of the link, %.0f %% in the busiest 10 s; the oldest copy has %.0f s", use, peak/10/percent, oldest), use <= 55, nil
}

// received returns the bytes that a node's network interface has received.
func received(s *survive.Site, node id.Node) (float64, error) {
	text, err := os.ReadFile(s.Path(node, "/proc/1/net/dev"))
	if _, row, ok := strings.Cut(string(text), "eth0:"); ok {
		return strconv.ParseFloat(strings.Fields(row)[0], 64)
	}
	return 0, errors.Join(fmt.Errorf("%s has no eth0", node), err)
}
