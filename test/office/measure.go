package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"mosix/test/cluster"
)

const tableHead = `| row | emulated cores that work | home's link in, out (MB/s) | home's agent (cores) | failed moves | takeovers | killed | ps |
|---|---|---|---|---|---|---|---|
`

// sample has the counters of one moment. Its link is that of the first home.
type sample struct {
	at                    time.Time
	done                  map[workerID]float64 // seconds of work; a takeover takes some back
	in, out               float64              // MB
	agents                []cluster.Usage
	workers, away, killed int
	idle                  float64 // seconds of the real processors
}

// rates are the changes per second between two samples.
type rates struct {
	cores, in, out, home, others, idle float64
	still                              int // workers without progress
}

func (s sample) since(old sample) rates {
	span := s.at.Sub(old.at).Seconds()
	r := rates{in: (s.in - old.in) / span, out: (s.out - old.out) / span, idle: (s.idle - old.idle) / span, still: s.workers}
	for key, done := range s.done {
		r.cores += (done - old.done[key]) / span
		if done != old.done[key] {
			r.still = max(r.still-1, 0)
		}
	}
	r.home = (s.agents[0].CPU - old.agents[0].CPU).Seconds() / span
	for i := 1; i < len(s.agents); i++ {
		r.others += max(s.agents[i].CPU-old.agents[i].CPU, 0).Seconds() / span // a host may have died
	}
	return r
}

// counter returns the number in a column behind the first label in a file of /proc.
func counter(file, label string, column int) (float64, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), label)
	fields := strings.Fields(rest)
	if len(fields) <= column {
		return 0, fmt.Errorf("%s has no counters for %s", file, label)
	}
	return strconv.ParseFloat(fields[column], 64)
}

func (s *scheduler) sample(now time.Time) (sample, error) {
	devices := fmt.Sprintf("/proc/%d/net/dev", s.nodes[0].InitPID)
	in, inErr := counter(devices, "eth0:", 0)
	out, outErr := counter(devices, "eth0:", 8)
	idle, idleErr := counter("/proc/stat", "cpu ", 3)
	x := sample{at: now, done: map[workerID]float64{}, in: in / 1e6, out: out / 1e6, idle: idle / 100}
	for key, w := range s.all {
		x.done[key] = w.Done
		if w.killed {
			x.killed++
		} else if w.away() {
			x.away++
		}
	}
	x.workers = len(s.all) - x.killed
	for _, n := range s.nodes {
		agent, err := s.Agent(n.Name)
		if err != nil {
			return x, err
		}
		x.agents = append(x.agents, cluster.Measure(agent.HostPID))
	}
	return x, errors.Join(inErr, outErr, idleErr)
}

// watch schedules the workers for the whole run, and prints its course. It returns an odd number of samples at
// equal distances.
func (s *scheduler) watch() (samples []sample, err error) {
	const period = 500 * time.Millisecond
	steps := 2 * max(min(s.seconds/4, 10), s.seconds/60, 1)
	step := time.Duration(s.seconds) * time.Second / time.Duration(steps)
	for due := time.Now(); len(samples) <= steps; {
		if !pause(s.ctx, min(period, time.Until(due))) {
			return nil, errors.New("interrupted")
		}
		now := time.Now()
		if err := s.schedule(now); err != nil {
			return nil, err
		}
		if now.Before(due) {
			continue
		}
		x, err := s.sample(now)
		if err != nil {
			return nil, err
		}
		if len(samples) > 0 {
			r := x.since(samples[len(samples)-1])
			fmt.Printf("%4.0f s: %5.1f cores work; %3d workers, %3d away, %d still, %d killed; link %4.1f MB/s in, %4.1f out; home's agent %.2f cores, %d MiB; other agents %.2f; really idle %.2f\n",
				now.Sub(samples[0].at).Seconds(), r.cores, x.workers, x.away, r.still, x.killed, r.in, r.out, r.home, x.agents[0].Bytes>>20, r.others, r.idle)
		}
		samples = append(samples, x)
		due = due.Add(step)
	}
	return samples, nil
}

// measure returns the line of the table. Its rates are those of the second half.
func (o site) measure() (string, error) {
	ctx, cancel := context.WithTimeout(o.ctx, time.Duration(o.seconds)*time.Second)
	defer cancel()
	disturbed := make(chan error, 1)
	go func() { disturbed <- o.disturbHosts(ctx) }()
	samples, err := newScheduler(o).watch()
	cancel()
	if err := errors.Join(err, <-disturbed); err != nil {
		return "", err
	}
	last := samples[len(samples)-1]
	if len(last.done) == 0 {
		said, err := o.ask(0, "cat /home/user1/errors")
		return "", cmp.Or(err, fmt.Errorf("no worker has started: %s", said))
	}
	var t tally
	for home := range o.homes {
		metrics, err := o.ask(home, readMetrics)
		if err != nil {
			return "", err
		}
		fmt.Printf("moves of %s:\n%s", o.nodes[home].Name, t.add(string(metrics)))
	}
	r := last.since(samples[len(samples)/2])
	return fmt.Sprintf("| %s | %.1f of %d | %.1f, %.1f | %.2f | %.0f of %.0f | %.0f | %d | %s |\n", o.name, r.cores, min(o.allCores(), o.homes*o.workers),
		r.in, r.out, r.home, t.failed, t.moves, t.takeovers, last.killed, o.timePS()), nil
}

func (o site) timePS() string {
	began := time.Now()
	if _, err := o.ask(0, "mosixctl ps"); err != nil {
		fmt.Println(err)
		return "failed"
	}
	return fmt.Sprintf("%.1f s", time.Since(began).Seconds())
}

// tally counts the moves of the homes' own processes. Refusals and takeovers are no moves.
type tally struct{ moves, failed, takeovers float64 }

// add counts the metrics of a home, and returns their lines about moves.
func (t *tally) add(metrics string) (lines string) {
	for line := range strings.Lines(metrics) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		count, _ := strconv.ParseFloat(value, 64) // 0 for a comment
		if name == "mosix_takeovers_total" {
			t.takeovers += count
		}
		labels, ok := strings.CutPrefix(name, "mosix_moves_total")
		has := func(value string) bool { return strings.Contains(labels, strconv.Quote(value)) }
		if !ok || count == 0 || !has("out") && !has("home") {
			continue
		}
		lines += fmt.Sprintf("%6.0f %s\n", count, labels)
		if has("refused") || has("takeover") {
			continue
		}
		t.moves += count
		if has("failed") {
			t.failed += count
		}
	}
	return lines
}
