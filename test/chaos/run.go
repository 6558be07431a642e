package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/lab/link"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/survive"
)

type options struct {
	duration time.Duration
	seed     uint64
	only     *regexp.Regexp // kinds of faults; nil: all
	logs     string         // directory for the agents' logs; see keepLogs
	log      func(format string, args ...any)
}

const (
	programs = 50
	busy     = 4 // of them compute all the time, so the balancer moves them
	movers   = 2 // commands that move programs at the same time
)

// Programs start on n1 and n2. All nodes take guests.
var (
	nodes = []id.Node{"n1", "n2", "n3", "n4", "n5"}
	homes = nodes[:2]
	hosts = nodes[2:]
	links = map[id.Node]string{"n3": "fast", "n4": "wifi", "n5": "vpn"} // the others have gige
)

// world is a run.
type world struct {
	options
	*survive.Site
	powered map[id.Node]*sync.RWMutex // locked while a node is off, and read-locked to start a program
	struck  map[id.Node]*sync.Mutex   // held during a fault of the node

	mu          sync.Mutex
	report      report
	deaths      map[id.Node]int
	unprotected map[id.Process]string // why the process had no copy when it was last seen away
}

func run(ctx context.Context, o options) (r report, err error) {
	w := &world{options: o, report: report{seed: o.seed, faults: map[string]int{}, moves: map[string]int{}},
		powered: map[id.Node]*sync.RWMutex{}, struck: map[id.Node]*sync.Mutex{}, deaths: map[id.Node]int{}, unprotected: map[id.Process]string{}}
	// The quota keeps the programs from starving other tests.
	w.Site, err = survive.Up(lab.Options{Name: "chaos", Nodes: len(nodes), CPUs: []float64{0.3, 0.15, 0.1, 0.1, 0.1}, Memory: 320 << 20, Link: "gige", Policy: "default"})
	if err != nil {
		return w.report, err
	}
	w.ExpectErrors("") // full disks and dead hosts cause all kinds
	defer func() { err = errors.Join(err, w.keepLogs(), w.Down()) }()
	if err := w.prepare(); err != nil {
		return w.report, err
	}
	before, err := w.census()
	if err != nil {
		return w.report, err
	}
	w.log("seed %d", o.seed)
	began := time.Now()
	running, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for slot := range programs {
		wg.Go(func() { w.keepRunning(running, slot) })
	}
	for i := range movers {
		wg.Go(func() { w.keepMoving(running, w.random(programs+i)) })
	}
	for _, home := range homes {
		wg.Go(func() { w.keepLooking(running, home) })
	}
	err = w.strike(ctx, w.random(programs+movers))
	w.report.took = time.Since(began)
	stop()
	wg.Wait()
	for _, home := range homes {
		err = errors.Join(err, w.Collect(home))
	}
	for cause, moves := range w.Moved() {
		w.report.moves[cause] = len(moves)
	}
	if err = errors.Join(err, ctx.Err()); err == nil {
		w.report.leaks, err = w.leaks(ctx, before)
	}
	return w.report, err
}

func (w *world) random(stream int) *rand.Rand { return rand.New(rand.NewPCG(w.seed, uint64(stream))) }

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

// prepare gives the nodes their links and small disks.
func (w *world) prepare() error {
	for i, n := range nodes {
		w.powered[n], w.struck[n] = new(sync.RWMutex), new(sync.Mutex)
		if _, err := w.Shell(n, lab.As{User: "root"}, smallDisks); err != nil {
			return fmt.Errorf("make the disks of %s small: %w", n, err)
		}
		if links[n] == "" {
			continue
		}
		shape, err := link.Profile(links[n])
		for _, other := range nodes[:i] {
			err = errors.Join(err, w.Shape(n, other, shape))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// draw returns the options of the next program of a slot.
func draw(r *rand.Rand, slot int) survive.Mix {
	if slot < busy {
		return survive.Quiet().With(survive.Mix{"threads": 1, "mib": 4, "pause": 0, "busy": 500_000, "steps": 60 + r.IntN(120), "append": 2, "areas": 1})
	}
	const slower = 15 // than the jobs of package survive
	m := survive.Draw(r)
	return m.With(survive.Mix{"pause": slower * m["pause"], "signals": slower * m["signals"], "timer": min(999, slower*m["timer"]), "steps": 30 + r.IntN(500)})
}

// keepRunning runs one program after the other until ctx ends.
func (w *world) keepRunning(ctx context.Context, slot int) {
	r, home := w.random(slot), homes[0]
	if slot >= programs*7/10 {
		home = homes[1]
	}
	for survive.Sleep(ctx, time.Duration(r.IntN(2000))*time.Millisecond) {
		w.powered[home].RLock()
		deaths := w.deathsOf(home)
		j, err := w.Start(home, draw(r, slot), survive.Watch{Terminal: r.IntN(5) == 0})
		w.powered[home].RUnlock()
		p := id.Process{Home: home}
		if err == nil {
			p.PID = id.HomePID(j.PID)
			select {
			case <-j.Done():
			case <-ctx.Done():
			}
			err = j.Finish()
		}
		w.count(p, err, w.deathsOf(home) != deaths)
	}
}

func (w *world) deathsOf(n id.Node) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.deaths[n]
}

// count records the end of a program.
func (w *world) count(p id.Process, err error, homeDied bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	why, lost := w.unprotected[p], errors.Is(err, survive.ErrLost)
	delete(w.unprotected, p)
	switch {
	case err == nil:
		w.report.right++
		return
	case lost && homeDied:
		w.report.withHome++
		return
	case lost && why != "":
		w.report.unprotected++
		w.log("%v was lost without a copy: %s", p, why)
		return
	case lost:
		w.report.lost++
	case errors.Is(err, survive.ErrWrong):
		w.report.wrong++
	default:
		w.report.stuck++
	}
	w.log("FAILURE: %v", err)
}

// keepMoving moves programs, and their children, by command. Many moves fail, because of the faults.
func (w *world) keepMoving(ctx context.Context, r *rand.Rand) {
	for survive.Sleep(ctx, 500*time.Millisecond) {
		home := pick(r, []id.Node{"n1", "n1", "n2"})
		list := slices.DeleteFunc(w.Processes(home), func(p survive.Process) bool { return p.Nested || p.Comm != "job" })
		if len(list) > 0 {
			_ = w.CommandContext(ctx, home, cluster.User1, "mosixctl", "migrate", fmt.Sprint(pick(r, list).Inner), string(pick(r, nodes))).Run()
		}
	}
}

// keepLooking notes the moves of a home, and which of its processes have no copy. The agent is often down.
func (w *world) keepLooking(ctx context.Context, home id.Node) {
	for looks := 0; survive.Sleep(ctx, 500*time.Millisecond); looks++ {
		var ps api.Processes
		if w.Get(home, "/v1/processes", &ps) != nil {
			continue
		}
		w.mu.Lock()
		for _, p := range ps.Processes {
			if key := (id.Process{Home: p.Home, PID: p.PID}); p.Protected() {
				delete(w.unprotected, key)
			} else if p.Copy != nil && p.State == api.ProcessAway {
				w.unprotected[key] = p.Copy.Why
			}
		}
		w.mu.Unlock()
		if looks%20 == 0 {
			_ = w.Collect(home)
		}
	}
}

// keepLogs copies the agents' logs to w.logs. After a failure it makes a directory if there is none.
func (w *world) keepLogs() (err error) {
	if w.logs == "" {
		if w.report.clean() {
			return nil
		}
		if w.logs, err = os.MkdirTemp("", "mosix-chaos-"); err != nil {
			return err
		}
		w.log("the logs of the agents are in %s", w.logs)
	}
	err = os.MkdirAll(w.logs, 0o755)
	for _, n := range nodes {
		text, failed := w.AgentLog(n)
		err = errors.Join(err, failed, os.WriteFile(filepath.Join(w.logs, string(n)+".log"), []byte(text), 0o644))
	}
	return err
}
