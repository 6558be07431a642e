package accept

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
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
)

// TestSpread: equal processes that only compute start on one of three equal nodes.
func TestSpread(t *testing.T) {
	mostlyWaits(t)
	bothSizes(t)
	const nodes, quota = 3, 0.5
	count, cpuSeconds, mostMoves := 9, 10, 12
	if !full {
		count, cpuSeconds = 3, 4
	}
	files := build(t, "spin")
	out, err := exec.Command(files[0], "calibrate").Output()
	if err != nil {
		t.Fatalf("calibrate: %v", err)
	}
	perSecond, err := strconv.Atoi(strings.TrimSpace(string(out)))
	if err != nil {
		t.Fatalf("calibrate: %v", err)
	}
	work := strconv.Itoa(perSecond * cpuSeconds)
	began := time.Now()
	want, err := exec.Command(files[0], work).Output()
	if err != nil {
		t.Fatalf("an undisturbed run: %v", err)
	}
	alone := time.Since(began)
	even := time.Duration(float64(count*cpuSeconds)/(nodes*quota)) * time.Second
	t.Logf("%d processes of %.1f CPU seconds; evenly split they take %.0f s", count, alone.Seconds(), even.Seconds())

	c := up(t, lab.Options{Name: "spread", Nodes: nodes, CPUs: []float64{quota}, Bind: files})
	var (
		wg    sync.WaitGroup
		mu    sync.Mutex
		total time.Duration
		first time.Time // when the first process ended
		errs  []error
	)
	most := 3*even + 30*time.Second
	if !full { // in the small size it runs beside other tests, and must only end
		most += 4 * time.Minute
	}
	ctx, stop := context.WithTimeoutCause(uninterrupted, most, fmt.Errorf("it did not end within %v", most))
	defer stop()
	began = time.Now()
	for i := range count {
		wg.Go(func() {
			var out, said bytes.Buffer
			cmd := c.CommandContext(ctx, "n1", cluster.User1, "work-spin", work)
			cmd.Stdout, cmd.Stderr = &out, &said
			err := cmd.Run()
			took := time.Since(began)
			mu.Lock()
			defer mu.Unlock()
			total += took
			if first.IsZero() {
				first = began.Add(took)
			}
			if err != nil || !bytes.Equal(out.Bytes(), want) {
				errs = append(errs, fmt.Errorf("process %d: %v (%v); it prints %q, want %q; it says %s", i, err, context.Cause(ctx), out.Bytes(), want, said.Bytes()))
			}
		})
	}
	wg.Wait()
	must(t, errors.Join(errs...))
	mean := total / time.Duration(count)
	var moves api.Moves
	must(t, c.Get("n1", "/v1/moves", &moves))
	figures, err := judgeMoves("n1", moves.Moves, first, mostMoves, full)
	t.Logf("mean completion %.1f s, %.2f of an even split; %s", mean.Seconds(), mean.Seconds()/even.Seconds(), figures)
	must(t, errors.Join(err, within("mean completion", mean, even*13/10)))
}

// judgeMoves checks the moves of the balancer: at least one, at most most, and none back to an
// earlier node before firstEnd. After it, the end of a process may have left such a node idle.
func judgeMoves(home id.Node, moves []api.Move, firstEnd time.Time, most int, limits bool) (string, error) {
	been := map[id.HomePID][]id.Node{}
	committed := 0
	var back []string // the moves back before firstEnd
	for _, m := range moves {
		if m.Result != api.ResultMoved {
			continue
		}
		committed++
		if been[m.PID] == nil {
			been[m.PID] = []id.Node{home}
		}
		early := m.EndedUnixMS < firstEnd.UnixMilli()
		if early && slices.Contains(been[m.PID], m.To) {
			back = append(back, fmt.Sprintf("%d from %s to %s: %s", m.PID, m.From, m.To, m.Reason))
		}
		been[m.PID] = append(been[m.PID], m.To)
	}
	figures := fmt.Sprintf("%d moves, %d back before a process had ended", committed, len(back))
	switch {
	case committed == 0:
		return figures, errors.New("no process was moved by the balancer")
	case limits && committed > most:
		return figures, fmt.Errorf("%d moves, the limit is %d", committed, most)
	case limits && len(back) > 0:
		return figures, fmt.Errorf("these moves went where their process had been before:\n%s", strings.Join(back, "\n"))
	}
	return figures, nil
}
