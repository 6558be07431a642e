// Package bench measures moves, system calls and idle agents for "mosixctl bench". Its one
// invariant: each figure is measured in the same run that prints it.
package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/probe"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/control"
)

type app struct{ *console.App }

// Commands returns "bench" and its hidden helpers.
func Commands(c *console.App) []*cobra.Command {
	a := &app{c}
	return []*cobra.Command{a.benchCommand(), a.benchLoadCommand(), a.benchJobsCommand()}
}

// benchReport is the output of bench move --json.
type benchReport struct {
	Target  id.Node    `json:"target"`
	Results []benchRow `json:"results"`
	benchPlace
	TLSBytesPerSecond float64 `json:"tls_bytes_per_second"` // rate of a TLS stream between the agents; 0: not measured
}

// benchRow has the medians of all moves of one program in one direction with one strategy.
type benchRow struct {
	SizeBytes    uint64  `json:"size_bytes"`
	DirtyPercent float64 `json:"dirty_percent_per_second"`
	Direction    string  `json:"direction"` // "out" or "home"
	Strategy     string  `json:"strategy"`
	Moves        int     `json:"moves"`
	FreezeMS     float64 `json:"freeze_ms"`
	FreezeMaxMS  float64 `json:"freeze_max_ms"`
	TotalMS      float64 `json:"total_ms"`
	Bytes        uint64  `json:"bytes"`
	Rounds       int     `json:"rounds"`
	// A gap is a time in which the program did not run, as measured by the program. CopyGapMS is
	// the longest gap while its memory was copied. EndGapMS is the gap at the end of the move.
	CopyGapMS    float64 `json:"copy_gap_ms"`
	CopyGapMaxMS float64 `json:"copy_gap_max_ms"`
	EndGapMS     float64 `json:"end_gap_ms"`
	EndGapMaxMS  float64 `json:"end_gap_max_ms"`
	RestGapMS    float64 `json:"rest_gap_ms"` // longest gap in the 200 ms before the move
}

func (a *app) benchCommand() *cobra.Command {
	bench := &cobra.Command{Use: "bench", Short: "Measure moves, system calls, files and builds, and how well jobs are balanced", Args: cobra.NoArgs}
	b := benchMove{app: a}
	c := a.JSONFlag(&cobra.Command{
		Use:   "move",
		Short: "Measure how long moves take, by memory size and strategy",
		Long: `Start a program that holds memory and writes a part of it all the time. Move it to another node and
home again several times, first by precopy and then by stop-and-copy, and print the medians. If
mosixd does not run on this machine, make a lab of two nodes for this (needs root).

FREEZE is what the agents report. The program also looks at the clock all the time, and so notices
when it stands still. GAP is the longest such time at the end of the move, and GAP COPYING the
longest one before that, while its memory is copied. GAP AT REST is the longest one in the 200 ms
before the move: other programs on the machine cause it.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, stop := console.Interruptible(c.Context())
			defer stop()
			if err := b.parse(); err != nil {
				return console.ExitWith(console.ExitUsage, err)
			}
			return b.run(ctx, c)
		},
	})
	c.Flags().StringSliceVar(&b.sizeWords, "sizes", []string{"4MiB", "64MiB", "256MiB", "1GiB"}, "memory of the program")
	c.Flags().StringSliceVar(&b.dirtyWords, "dirty", []string{"0%", "10%"}, "part of its pages that the program writes per second")
	c.Flags().IntVar(&b.repeat, "repeat", 5, "number of moves in each direction for each line")
	c.Flags().StringVar(&b.to, "to", "", "node to move to (default: the least loaded other node)")
	bench.AddCommand(c, a.benchAllCommand(), a.benchCallCommand(), a.benchFileCommand(), a.benchExecCommand(), a.benchMakeCommand(), a.benchIdleCommand(), a.benchBalanceCommand())
	return bench
}

type benchMove struct {
	*app
	sizeWords, dirtyWords []string
	sizes                 []uint64
	dirty                 []float64
	repeat                int
	to                    string
}

func (b *benchMove) parse() (err error) {
	if b.sizes, err = console.ParseAll(b.sizeWords, config.ParseBytes); err != nil {
		return err
	}
	if b.dirty, err = console.ParseAll(b.dirtyWords, parsePercent); err != nil {
		return err
	}
	if b.repeat < 1 {
		return fmt.Errorf("--repeat %d: want at least 1", b.repeat)
	}
	return nil
}

// run measures in the cluster that this machine belongs to, or in a lab.
func (b *benchMove) run(ctx context.Context, c *cobra.Command) error {
	st, err := b.benchStatus(ctx)
	if errors.Is(err, control.ErrUnreachable) && b.to == "" {
		return b.benchInLab(ctx, err, lab.Options{Nodes: 2, Policy: "none"}, sameCommand(c, "--to=n2"), nil)
	}
	if err != nil {
		return err
	}
	target, err := benchTarget(st, b.to)
	if err != nil {
		return err
	}
	report := benchReport{Target: target, Results: []benchRow{}, benchPlace: placeOf(st, target)}
	link := benchLink{app: b.app, to: target}
	var rates []float64
	for _, size := range b.sizes {
		for _, dirty := range b.dirty {
			for _, strategy := range []string{api.Precopy, api.StopAndCopy} {
				fmt.Fprintf(b.Err, "%s, %s%% of the pages written per second, %s\n", console.HumanBytes(size), console.Number(dirty), strategy)
				rows, err := b.measure(ctx, target, size, dirty, strategy)
				if err != nil {
					return fmt.Errorf("bench of %s: %w", console.HumanBytes(size), err)
				}
				report.Results = append(report.Results, rows...)
				for _, took := range link.measure(ctx, linkStream) {
					rates = append(rates, linkStream/took.Seconds())
				}
			}
		}
	}
	if len(rates) > 0 {
		report.TLSBytesPerSecond = console.Median(rates)
	}
	return console.Show(b.App, report, nil, b.print)
}

// linkStream is the size in bytes of the TLS stream whose rate is compared with that of moves.
const linkStream = 64 << 20

// settle is the pause between two moves, in which memory is freed and caches get warm again.
const settle = 200 * time.Millisecond

// aMove is a move with the gaps that the program has noticed, in milliseconds.
type aMove struct {
	api.MigrateResult
	restGap, copyGap, endGap float64
}

// measure moves one program to target and back home, b.repeat times.
func (b *benchMove) measure(ctx context.Context, target id.Node, size uint64, dirty float64, strategy string) ([]benchRow, error) {
	load, err := b.start(ctx, size)
	if err != nil {
		return nil, err
	}
	defer load.End()
	var out, home []aMove
	for range b.repeat {
		for _, leg := range []struct {
			to   string
			into *[]aMove
		}{{string(target), &out}, {api.ToHome, &home}} {
			m, err := b.watched(ctx, load, leg.to, strategy, size, float64(size/pageBytes)*dirty/100)
			if err != nil {
				return nil, cmp.Or(context.Cause(ctx), err)
			}
			*leg.into = append(*leg.into, m)
		}
	}
	rows := []benchRow{summary(size, dirty, "out", strategy, out)}
	// The host chooses the strategy for the move home: precopy if its kernel supports it.
	if strategy == api.Precopy || home[0].Strategy != api.Precopy {
		rows = append(rows, summary(size, dirty, "home", strategy, home))
	}
	return rows, nil
}

// start starts a probe program, and has it fill size bytes of memory.
func (b *benchMove) start(ctx context.Context, size uint64) (*probe.Process, error) {
	dir, err := os.MkdirTemp("", "mosix-bench")
	if err != nil {
		return nil, fmt.Errorf("make a directory for the program: %w", err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "bench-program")
	if err := probe.New().Save(path, size); err != nil {
		return nil, err
	}
	p, err := probe.Start(ctx, path)
	if err != nil {
		return nil, err
	}
	if err := p.Fill(size); err != nil {
		p.End()
		return nil, err
	}
	return p, nil
}

// leastGap returns the shortest stall that counts as a gap. Shorter stalls are common on a busy
// machine. A large program moves for longer, and has no room to record them all.
func leastGap(size uint64) time.Duration {
	return 500 * time.Microsecond * time.Duration(max(1, size/(2<<30)))
}

// watched moves the program while the program polls the clock to detect gaps. The argument pages is
// the number of pages that it writes per second.
func (b *benchMove) watched(ctx context.Context, p *probe.Process, to, strategy string, size uint64, pages float64) (aMove, error) {
	type watch struct {
		gaps []probe.Gap
		err  error
	}
	ended := make(chan watch, 1)
	began := time.Now()
	go func() {
		gaps, err := p.Watch(leastGap(size), size, pages)
		ended <- watch{gaps, err}
	}()
	select {
	case <-ctx.Done():
		return aMove{}, context.Cause(ctx)
	case w := <-ended:
		return aMove{}, cmp.Or(w.err, errors.New("the measured program stopped reading the clock before the move began"))
	case <-time.After(settle):
	}
	asked := time.Since(began)
	res, err := b.send(ctx, p, to, strategy)
	if err != nil {
		return aMove{}, err
	}
	if err := p.Stop(); err != nil {
		return aMove{}, fmt.Errorf("stop watching the move: %w", err)
	}
	w := <-ended
	m := aMove{MigrateResult: res}
	m.restGap, m.copyGap, m.endGap = splitGaps(w.gaps, asked, res.FreezeMS)
	return m, w.err
}

// splitGaps returns three gaps in milliseconds. rest is the longest gap before the move, which
// began at from. copying is the longest gap while memory was copied. end is the last gap that is at
// least half as long as freezeMS, the freeze time that the agents reported.
func splitGaps(gaps []probe.Gap, from time.Duration, freezeMS float64) (rest, copying, end float64) {
	inMS := func(g probe.Gap) float64 { return float64(g.Length) / 1e6 }
	last := len(gaps) - 1
	for last >= 0 && inMS(gaps[last]) < freezeMS/2 {
		last--
	}
	for i, g := range gaps {
		switch {
		case g.At+g.Length < from:
			rest = max(rest, inMS(g))
		case i == last:
			end = inMS(g)
		case i < last || end == 0:
			copying = max(copying, inMS(g))
		}
	}
	return rest, copying, end
}

func summary(size uint64, dirty float64, direction, strategy string, moves []aMove) benchRow {
	pick := func(f func(aMove) float64) []float64 {
		var v []float64
		for _, m := range moves {
			v = append(v, f(m))
		}
		return v
	}
	freeze := pick(func(m aMove) float64 { return m.FreezeMS })
	copying, end := pick(func(m aMove) float64 { return m.copyGap }), pick(func(m aMove) float64 { return m.endGap })
	return benchRow{
		SizeBytes: size, DirtyPercent: dirty, Direction: direction, Strategy: strategy, Moves: len(moves),
		FreezeMS: console.Median(freeze), FreezeMaxMS: slices.Max(freeze),
		TotalMS:   console.Median(pick(func(m aMove) float64 { return m.TotalMS })),
		Bytes:     uint64(console.Median(pick(func(m aMove) float64 { return float64(m.Bytes) }))),
		Rounds:    int(console.Median(pick(func(m aMove) float64 { return float64(m.Rounds) }))),
		CopyGapMS: console.Median(copying), CopyGapMaxMS: slices.Max(copying), EndGapMS: console.Median(end), EndGapMaxMS: slices.Max(end),
		RestGapMS: console.Median(pick(func(m aMove) float64 { return m.restGap })),
	}
}

func (b *benchMove) print(r benchReport) error {
	t := console.Table{Columns: []console.Column{
		{Title: "SIZE", Right: true}, {Title: "DIRTY/S", Right: true}, {Title: "MOVE"}, {Title: "FREEZE", Right: true}, {Title: "(MAX)", Right: true}, {Title: "GAP", Right: true}, {Title: "GAP COPYING", Right: true}, {Title: "GAP AT REST", Right: true}, {Title: "TOTAL", Right: true}, {Title: "SENT", Right: true}, {Title: "RATE", Right: true}, {Title: "ROUNDS", Right: true},
		{Title: "STOP-AND-COPY FREEZE", Right: true}, {Title: "TOTAL", Right: true},
	}}
	for _, row := range r.Results {
		if row.Strategy != api.Precopy {
			continue
		}
		cells := []string{
			console.HumanBytes(row.SizeBytes), console.Number(row.DirtyPercent) + "%", row.Direction, console.HumanMS(row.FreezeMS), console.HumanMS(row.FreezeMaxMS),
			console.HumanMS(row.EndGapMS), console.HumanMS(row.CopyGapMS), console.HumanMS(row.RestGapMS), console.HumanMS(row.TotalMS), console.HumanBytes(row.Bytes), console.HumanRate(row.Bytes, row.TotalMS/1e3), strconv.Itoa(row.Rounds), "-", "-",
		}
		for _, other := range r.Results {
			if other.Strategy == api.StopAndCopy && other.SizeBytes == row.SizeBytes && other.DirtyPercent == row.DirtyPercent && other.Direction == row.Direction {
				cells[12], cells[13] = console.HumanMS(other.FreezeMS), console.HumanMS(other.TotalMS)
			}
		}
		t.Add(cells...)
	}
	fmt.Fprintf(b.Out, "moves to %s and home; medians of %d moves\n%s\n", r.Target, b.repeat, r.benchPlace)
	if r.TLSBytesPerSecond > 0 {
		fmt.Fprintf(b.Out, "a TLS stream between the agents: %s\n", console.HumanRate(uint64(r.TLSBytesPerSecond), 1))
	}
	return t.Print(b.Out, b.Width)
}
