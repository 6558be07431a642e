package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/survive"
)

// kind is a kind of fault.
type kind struct {
	name     string
	nodes    []id.Node // that it can strike
	weight   int       // how often it is in each round
	restarts bool      // it restarts the agent
	do       func(*world, fault) error
}

var kinds = []kind{
	{"a host dies", hosts, 3, true, (*world).die},
	{"a home dies", homes[1:], 1, true, (*world).die},
	{"guests are killed", nodes, 3, false, (*world).killGuests},
	{"a host's agent dies", hosts, 2, true, (*world).killAgent},
	{"a home's agent dies", homes, 2, true, (*world).killAgent},
	{"a link is cut", homes, 3, false, (*world).cutLink},
	{"a node sleeps", nodes, 2, false, (*world).sleep},
	{"a clock steps", nodes, 1, true, (*world).stepClock},
	{"memory fills", nodes, 1, false, (*world).fillMemory},
	{"a disk fills", homes, 1, false, (*world).fillDisks},
}

// fault is one fault. It ends early if ctx ends.
type fault struct {
	ctx   context.Context
	node  id.Node
	lasts time.Duration
	r     *rand.Rand
}

func (f fault) wait() { survive.Sleep(f.ctx, f.lasts) }

// atOnce is the number of faults that can overlap.
const atOnce = 2

// strike causes faults for the run's duration, and returns when all have ended. It deals them in
// shuffled rounds, and the first round has each kind once. The last fifth of the time has no fault that
// restarts an agent, because that would hide the agent's leaks.
func (w *world) strike(ctx context.Context, r *rand.Rand) error {
	timed, cancel := context.WithTimeout(ctx, w.duration)
	defer cancel()
	ctx, fail := context.WithCancelCause(timed)
	defer fail(nil)
	var (
		wg    sync.WaitGroup
		errs  = make(chan error, atOnce)
		lanes = make(chan struct{}, atOnce)
		calm  = time.Now().Add(w.duration * 4 / 5)
	)
	survive.Sleep(ctx, 10*time.Second) // programs leave their homes
	for round := 0; survive.Sleep(ctx, time.Second); round++ {
		for _, k := range w.deal(r, round == 0) {
			// Home takes over after 3 to 7 s of silence, so some faults end before that, and some just then.
			f := fault{ctx, pick(r, k.nodes), time.Duration(200+r.IntN(11_000)) * time.Millisecond, rand.New(rand.NewPCG(r.Uint64(), 0))}
			if gap := time.Duration(r.IntN(5000)) * time.Millisecond; k.restarts && round > 0 && time.Now().After(calm) || !survive.Sleep(ctx, gap) {
				continue
			}
			lanes <- struct{}{}
			wg.Go(func() {
				defer func() { <-lanes }()
				if err := w.cause(k, f); err != nil {
					errs <- fmt.Errorf("%s, on %s: %w", k.name, f.node, err)
					fail(err)
				}
			})
		}
	}
	wg.Wait()
	close(errs)
	var all error
	for err := range errs {
		all = errors.Join(all, err)
	}
	return all
}

func (w *world) deal(r *rand.Rand, once bool) (deck []kind) {
	for _, k := range kinds {
		if once {
			k.weight = 1
		}
		if w.only == nil || w.only.MatchString(k.name) {
			deck = append(deck, slices.Repeat([]kind{k}, k.weight)...)
		}
	}
	r.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
	return deck
}

// cause causes a fault, when its node has no other.
func (w *world) cause(k kind, f fault) error {
	w.struck[f.node].Lock()
	defer w.struck[f.node].Unlock()
	if f.ctx.Err() != nil {
		return nil
	}
	if err := w.WaitAgent(f.node, survive.Patience); err != nil { // it may have crashed by itself
		return err
	}
	if k.restarts && slices.Contains(homes, f.node) {
		if err := w.Collect(f.node); err != nil {
			return err
		}
	}
	w.mu.Lock()
	w.report.faults[k.name]++
	w.mu.Unlock()
	w.log("%s: %s", f.node, k.name)
	defer w.log("%s: over: %s", f.node, k.name)
	return k.do(w, f)
}

func (w *world) die(f fault) error {
	w.powered[f.node].Lock()
	defer w.powered[f.node].Unlock()
	w.mu.Lock()
	w.deaths[f.node]++
	w.mu.Unlock()
	if err := w.PowerOff(f.node); err != nil {
		return err
	}
	f.wait()
	return w.PowerOn(f.node)
}

func (w *world) killGuests(f fault) error {
	for _, p := range w.Processes(f.node) {
		if p.Guest() && f.r.IntN(3) > 0 {
			p.Kill()
		}
	}
	return nil
}

func (w *world) killAgent(f fault) error {
	if _, err := w.AgentKill(f.node); err != nil {
		return err
	}
	f.wait()
	return w.StartAgent(f.node)
}

func (w *world) cutLink(f fault) error {
	other := pick(f.r, slices.DeleteFunc(slices.Clone(nodes), func(n id.Node) bool { return n == f.node }))
	err := w.Cut(f.node, other, true)
	f.wait()
	return errors.Join(err, w.Cut(f.node, other, false))
}

var clockSkew = regexp.MustCompile(`(?m)^clock_skew = .*\n`)

// stepClock moves the realtime clock of an agent by up to an hour. No namespace has such a clock of its
// own, so this changes the key clock_skew, which the agent reads when it starts.
func (w *world) stepClock(f fault) error {
	text, err := os.ReadFile(w.ConfigFile(f.node))
	if err != nil {
		return err
	}
	text = fmt.Appendf(nil, "clock_skew = \"%ds\"\n%s", f.r.IntN(7200)-3600, clockSkew.ReplaceAll(text, nil))
	if err := os.WriteFile(w.ConfigFile(f.node), text, 0o600); err != nil {
		return err
	}
	f.lasts = 0
	return w.killAgent(f)
}

// fillMemory grows a process until it reaches the limit of the node's cgroup. The OOM killer takes that
// process first: tail keeps its endless line in memory.
func (w *world) fillMemory(f fault) error {
	const hog = `echo 1000 >/proc/self/oom_score_adj && for i in $(seq 48); do head -c 8M /dev/zero || break; sleep 0.15; done | tail >/dev/null`
	err := w.CommandContext(f.ctx, f.node, cluster.Root, "nice", "-n", "-20", "sh", "-c", hog).Run()
	if lab.ExitCode(err) == 137 || f.ctx.Err() != nil {
		return nil
	}
	return err
}

// smallDisks gives the programs a file system of 16 MiB, and leaves 4 MiB free in the node's own /run.
var smallDisks = fmt.Sprintf(`mount -t tmpfs -o size=16m,uid=%d chaos %s && mount -o remount,size=$(($(df -k --output=used /run | tail -1) + 4096))k /run`,
	lab.User1ID, survive.WorkRoot)

// fillDisks fills the file systems of the programs and of the agent's run_dir.
func (w *world) fillDisks(f fault) error {
	_, err := w.Shell(f.node, cluster.Root, fmt.Sprintf("! head -c 32M /dev/zero >%s/full && ! head -c 32M /dev/zero >/run/full", survive.WorkRoot))
	f.wait()
	return errors.Join(err, os.Remove(w.Path(f.node, survive.WorkRoot+"/full")), os.Remove(w.Path(f.node, "/run/full")))
}
