package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"mosix/lab"
	"mosix/test/cluster"
)

const (
	// The name of a setup is that of a link. One of these may follow, behind a plus sign.
	pinned  = "pinned" // the layout is realProcessors, and not quotas
	charged = "agents" // the agents use the quotas of their nodes
	bare    = "bare"   // the nodes are no desktops, and home has no idle processes
	// settle is the time in which new agents measure their links.
	settle = 3 * time.Second
)

// bench has the settings that all runs share.
type bench struct {
	setups         []string
	runs           int
	scale          float64
	reuse, kill    bool
	keep, logLevel string
	saveFlags      string
	restartFlags   string
	random         *rand.Rand
}

// outcome is the result of one run. Times are in seconds.
type outcome struct {
	Wall, CPU float64
	Sum       string  // of the result; "" if the job has failed
	Speed     float64 // see watchSpeed
	Ceiling   float64 // see ceilingOf; only without mosix

	agents                   []float64 // CPU time of each
	moves, forced, takeovers float64
	away                     float64 // CPU time of the job on hosts
	copied                   float64 // bytes in all copies
}

// measure alternates between a run without mosix in each layout, and one in each setup.
func (b *bench) measure(ctx context.Context, j job) (r row, err error) {
	dir := b.dirOf(j)
	if err := b.prepare(ctx, j, dir); err != nil {
		return r, err
	}
	r = row{job: j.name, cells: make([]cell, len(b.setups))}
	for range b.runs {
		without := map[layout]outcome{}
		for i, setup := range b.setups {
			l := layoutOf(setup)
			alone, ok := without[l]
			if !ok {
				if alone, err = b.alone(ctx, j, dir, l); err != nil {
					return r, err
				}
				without[l] = alone
			}
			with, err := b.spread(ctx, j, dir, setup, alone.Wall)
			if err = errors.Join(err, ctx.Err()); err != nil {
				return r, err
			}
			p := pair{alone, with}
			r.cells[i] = cell{setup, append(r.cells[i].pairs, p)}
			fmt.Fprintf(os.Stderr, "%-10s %s: %s\n", j.name, setup, p.describe(l))
		}
	}
	return r, nil
}

func (b *bench) dirOf(j job) string {
	return filepath.Join(b.keep, fmt.Sprintf("%s-x%g-%.3x", j.name, b.scale, sha256.Sum256([]byte(j.text))))
}

// prepare makes the input of j, unless dir has it.
func (b *bench) prepare(ctx context.Context, j job, dir string) error {
	if _, err := os.Stat(filepath.Join(dir, inputFile)); err == nil {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return b.inLab(ctx, j, lab.Up, lab.Options{Nodes: 1, NoAgents: true}, func(s site) error {
		input, err := s.shell("prepare >&2; tar c .").Output()
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(dir, inputFile), input, 0o644)
	})
}

// alone runs j on one desktop without an agent. The idle processes and the pause are those of spread, so that
// they do not count as a cost of mosix.
func (b *bench) alone(ctx context.Context, j job, dir string, l layout) (o outcome, err error) {
	saved := filepath.Join(dir, fmt.Sprintf("alone-%g.json", l.cpus))
	if text, err := os.ReadFile(saved); err == nil && b.reuse {
		err = json.Unmarshal(text, &o)
		return o, err
	}
	err = b.inLab(ctx, j, cluster.Desktops, l.sized(lab.Options{Nodes: 1, NoAgents: true}), func(s site) (err error) {
		if err := errors.Join(s.unpack(dir), s.pin(l), s.AddSleepers("n1")); err != nil {
			return err
		}
		time.Sleep(settle)
		var screen []byte
		ceiling := s.watchCeiling(l.nodes)
		o, screen, err = s.work(time.Hour)
		if o.Ceiling = ceiling(); err == nil && o.Sum == "" {
			err = fmt.Errorf("it fails without mosix: %q", screen[max(0, len(screen)-300):])
		}
		return err
	})
	if err != nil {
		return o, err
	}
	text, err := json.Marshal(o)
	return o, errors.Join(err, os.WriteFile(saved, text, 0o644))
}

// spread runs j on the first node of a setup. It takes so many seconds alone.
func (b *bench) spread(ctx context.Context, j job, dir, setup string, alone float64) (o outcome, err error) {
	link, extra, _ := strings.Cut(setup, "+")
	l := layoutOf(setup)
	usual := time.Duration(alone * float64(time.Second))
	start := cluster.Desktops
	if extra == bare {
		start = lab.Up
	}
	err = b.inLab(ctx, j, start, l.sized(lab.Options{Nodes: l.nodes, Link: link, LogLevel: b.logLevel}), func(s site) (err error) {
		if err = errors.Join(s.unpack(dir), s.pin(l)); err == nil && extra == charged {
			err = s.chargeAgents()
		}
		if err == nil && extra != bare {
			err = s.AddSleepers("n1")
		}
		if err != nil {
			return err
		}
		time.Sleep(settle)
		before := s.agentTimes()
		killed := func() error { return nil }
		if b.kill {
			killed = s.killHost(time.Duration(b.random.Float64() * float64(usual) / float64(l.nodes)))
		}
		var screen []byte
		o, screen, err = s.work(time.Minute + 3*usual)
		for i, used := range s.agentTimes() {
			o.agents = append(o.agents, max(0, used-before[i]))
		}
		return errors.Join(err, killed(), s.collect(&o, screen, filepath.Join(dir, time.Now().Format("150405-")+setup)))
	})
	return o, err
}
