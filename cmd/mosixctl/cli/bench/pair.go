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
	"mosix/internal/id"
	"mosix/internal/probe"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/control"
)

// pairReport is the output of bench call, file and exec with --json.
type pairReport struct {
	Target id.Node `json:"target"`
	benchPlace
	Results []benchLine `json:"results"`
}

// benchLine has the times of one kind of work.
type benchLine struct {
	What        string      `json:"what"`
	Bytes       uint64      `json:"bytes,omitempty"` // bytes per repetition; 0: show times, not rates
	Repetitions int         `json:"repetitions"`     // number of repetitions away, and also at home
	Away        benchTimes  `json:"away"`
	Home        benchTimes  `json:"home"`
	TLS         *benchTimes `json:"tls"` // time of a 64-byte round trip, or of a stream of Bytes; null: not measured
}

type benchTimes struct {
	MedianUS float64 `json:"median_us"`
	P95US    float64 `json:"p95_us"`
}

// timesOf summarizes v, which must not be empty.
func timesOf(v []time.Duration) benchTimes {
	v = slices.Sorted(slices.Values(v))
	us := func(d time.Duration) float64 { return float64(d) / 1e3 }
	return benchTimes{MedianUS: (us(v[(len(v)-1)/2]) + us(v[len(v)/2])) / 2, P95US: us(v[(len(v)*95+99)/100-1])}
}

// benchItem is one measurement, which becomes one line of the result table.
type benchItem struct {
	what  string
	bytes uint64 // see benchLine
	// do runs one round in p. It returns the time of each repetition, and a checksum of the data
	// that p has read.
	do func(p *probe.Process, round int) ([]time.Duration, uint64, error)

	// trips is set if do brings the program home. A round then calls do so often, and moves the program back each time.
	trips int

	home, away, tls []time.Duration
}

// line summarizes the measured times.
func (it *benchItem) line() benchLine {
	l := benchLine{What: it.what, Bytes: it.bytes, Repetitions: len(it.away), Away: timesOf(it.away), Home: timesOf(it.home)}
	if len(it.tls) > 0 {
		tls := timesOf(it.tls)
		l.TLS = &tls
	}
	return l
}

// repeated returns an item that repeats calls n times in each round.
func repeated(what string, calls probe.Calls, n int, pause time.Duration) *benchItem {
	return &benchItem{what: what, do: func(p *probe.Process, _ int) ([]time.Duration, uint64, error) {
		a, err := p.Do(calls, n, pause)
		return a.Times, a.Sum, err
	}}
}

// comingHome is like repeated, for calls that bring the program home.
func comingHome(what string, calls probe.Calls, n int) *benchItem {
	it := repeated(what, calls, 1, 0)
	it.trips = n
	return it
}

// benchPair measures a program that runs twice: at home and on another node.
type benchPair struct {
	*app
	repeat int
	to     string

	target     id.Node
	dir        string // temporary directory for the files of the benchmark
	program    *probe.Program
	home, away *probe.Process
	link       benchLink
	mates      map[*probe.Process]*probe.Process // mate of each started program; nil if it has none

	// The plan function of a benchmark may set the following fields.
	//
	// mated gives each of the two programs a mate: a second instance on the same node. In each
	// process, descriptor 3 is a pipe from its partner, and descriptor 4 is a pipe to the partner.
	mated  bool
	setup  func(home, away *probe.Process) error // hook that runs once, after the move
	before func(round int) error
	after  func() error // hook that runs after the last round
}

// pairCommand adds the flags, help text and action of a pair benchmark to c. plan adds files, data
// and calls to the pair, and returns the items to measure.
func (a *app) pairCommand(c *cobra.Command, repeat int, check func() error, plan func(*benchPair) ([]*benchItem, error)) *cobra.Command {
	b := benchPair{app: a, mates: map[*probe.Process]*probe.Process{}}
	c.Args = cobra.NoArgs
	c.Long += `

The same program runs at home and on another node, and both are measured in turn. It has one thread
and uses no library. The column TLS is the time in which the two agents exchange a message of 64
bytes and its answer, or a stream of as many bytes. If mosixd does not run on this machine, make a
lab of two nodes for this (needs root).`
	c.RunE = func(c *cobra.Command, _ []string) error {
		ctx, stop := console.Interruptible(c.Context())
		defer stop()
		if b.repeat < 1 || b.repeat > 1000 {
			return console.Usagef("--repeat %d: want 1 to 1000", b.repeat)
		}
		if err := check(); err != nil {
			return console.ExitWith(console.ExitUsage, err)
		}
		st, err := b.benchStatus(ctx)
		if errors.Is(err, control.ErrUnreachable) && b.to == "" {
			return a.benchInLab(ctx, err, lab.Options{Nodes: 2, Policy: "none"}, sameCommand(c, "--to=n2"), nil)
		}
		if err != nil {
			return err
		}
		r, err := b.run(ctx, st, plan)
		return console.Show(a.App, r, err, b.print)
	}
	c.Flags().IntVar(&b.repeat, "repeat", repeat, "number of rounds")
	c.Flags().StringVar(&b.to, "to", "", "node to measure on (default: the least loaded other node)")
	return a.JSONFlag(c)
}

func (b *benchPair) run(ctx context.Context, st api.Status, plan func(*benchPair) ([]*benchItem, error)) (r pairReport, err error) {
	if b.target, err = benchTarget(st, b.to); err != nil {
		return r, err
	}
	b.link = benchLink{app: b.app, to: b.target}
	r = pairReport{Target: b.target, benchPlace: placeOf(st, b.target)}
	if b.dir, err = os.MkdirTemp("", "mosix-bench"); err != nil {
		return r, fmt.Errorf("make a directory for the files of the bench: %w", err)
	}
	defer os.RemoveAll(b.dir)
	b.program = probe.New()
	items, err := plan(b)
	if err != nil {
		return r, err
	}
	path := filepath.Join(b.dir, "bench-program")
	if err := b.program.Save(path, 0); err != nil {
		return r, err
	}
	defer b.end()
	if err := b.measure(ctx, path, items); err != nil {
		return r, cmp.Or(context.Cause(ctx), err)
	}
	for _, it := range items {
		r.Results = append(r.Results, it.line())
	}
	return r, nil
}

// measure starts the programs from the file at path, and does all rounds.
func (b *benchPair) measure(ctx context.Context, path string, items []*benchItem) (err error) {
	if b.home, err = b.start(ctx, path); err != nil {
		return err
	}
	if b.away, err = b.start(ctx, path); err != nil {
		return err
	}
	if err := b.place(ctx); err != nil {
		return err
	}
	if b.setup != nil {
		if err := b.setup(b.home, b.away); err != nil {
			return err
		}
	}
	fmt.Fprintf(b.Err, "measuring on %s in %s\n", b.target, console.Count(b.repeat, "round"))
	for round := range b.repeat {
		if err := b.round(ctx, round, items); err != nil {
			return err
		}
	}
	if b.after != nil {
		return b.after()
	}
	return nil
}

// end ends all programs.
func (b *benchPair) end() {
	for p, mate := range b.mates {
		p.End()
		if mate != nil {
			mate.End()
		}
	}
}

// start starts the program at path, and its mate if b.mated is set.
func (b *benchPair) start(ctx context.Context, path string) (p *probe.Process, err error) {
	if !b.mated {
		if p, err = probe.Start(ctx, path); err == nil {
			b.mates[p] = nil
		}
		return p, err
	}
	fromMate, toProgram, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer fromMate.Close()
	defer toProgram.Close()
	fromProgram, toMate, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer fromProgram.Close()
	defer toMate.Close()
	if p, err = probe.Start(ctx, path, fromMate, toMate); err != nil {
		return nil, err
	}
	b.mates[p] = nil
	b.mates[p], err = probe.Start(ctx, path, fromProgram, toProgram)
	return p, err
}

// place moves b.away and its mate to the target. It locks all programs, so that the balancer does
// not move them.
func (b *benchPair) place(ctx context.Context) error {
	for _, p := range []*probe.Process{b.away, b.mates[b.away], b.home, b.mates[b.home]} {
		if p == nil {
			continue
		}
		if p == b.away || p == b.mates[b.away] {
			if _, err := b.send(ctx, p, string(b.target), api.Precopy); err != nil {
				return err
			}
		}
		if _, err := b.Client().Owner(ctx, api.OwnerRequest{Op: api.OpLock, PID: id.HomePID(p.PID())}); err != nil {
			return err
		}
	}
	return nil
}

// send moves a program to a node or home. It fails if the program has not moved.
func (a *app) send(ctx context.Context, p *probe.Process, to, strategy string) (api.MigrateResult, error) {
	res, err := console.MigrateResult(a.Client().Migrate(ctx, api.MigrateRequest{
		PID: id.HomePID(p.PID()), To: to, Strategy: strategy, AllowPrivileged: os.Geteuid() == 0,
	}))
	if err == nil && res.Result != api.ResultMoved {
		err = fmt.Errorf("move to %s %s: %s", to, res.Result, cmp.Or(res.Error, res.Refusals.String()))
	}
	return res, err
}

// round measures each item at home and away. Between the two it measures the TLS connection of the
// agents, for comparison.
func (b *benchPair) round(ctx context.Context, round int, items []*benchItem) error {
	if b.before != nil {
		if err := b.before(round); err != nil {
			return err
		}
	}
	for _, it := range items {
		for i := range max(it.trips, 1) {
			if err := b.compare(ctx, it, round, i == 0); err != nil {
				return err
			}
		}
	}
	return b.stillThere(ctx)
}

// compare calls it.do at home and away.
func (b *benchPair) compare(ctx context.Context, it *benchItem, round int, withTLS bool) error {
	times, want, err := it.do(b.home, round)
	if err != nil {
		return fmt.Errorf("%s at home: %w", it.what, err)
	}
	if it.home = append(it.home, times...); withTLS {
		it.tls = append(it.tls, b.link.measure(ctx, it.bytes)...)
	}
	times, got, err := it.do(b.away, round)
	if err != nil {
		return fmt.Errorf("%s on %s: %w", it.what, b.target, err)
	}
	if got != want {
		return fmt.Errorf("%s on %s: the program got other data than at home", it.what, b.target)
	}
	if it.away = append(it.away, times...); it.trips > 0 {
		err = b.sendAgain(ctx)
	}
	return err
}

// sendAgain moves b.away to the target by way of its home. The program runs at home a moment before the agent
// has ended that move.
func (b *benchPair) sendAgain(ctx context.Context) error {
	for late := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		res, _ := b.send(ctx, b.away, api.ToHome, api.Precopy) // after a failure the next move fails too
		if len(res.Refusals) == 0 || res.Refusals[0].What != "moving" || time.Now().After(late) {
			break
		}
	}
	_, err := b.send(ctx, b.away, string(b.target), api.Precopy)
	return err
}

// stillThere fails if b.away has left the target, because its times are then invalid.
func (b *benchPair) stillThere(ctx context.Context) error {
	pid := id.HomePID(b.away.PID())
	e, err := b.Client().Explain(ctx, pid, "")
	if err == nil && e.Process.Where != b.target {
		err = fmt.Errorf("the program has left %s during the measurement; mosixctl events --pid %d says why", b.target, pid)
	}
	return err
}

func (b *benchPair) print(r pairReport) error {
	t := console.Table{Columns: []console.Column{{Title: "WHAT"}, {Title: "AWAY", Right: true}, {Title: "(95%)", Right: true}, {Title: "HOME", Right: true}, {Title: "(95%)", Right: true}, {Title: "TLS", Right: true}, {Title: "(95%)", Right: true}, {Title: "REPETITIONS", Right: true}}}
	for _, l := range r.Results {
		cells := []string{l.What}
		for _, x := range []*benchTimes{&l.Away, &l.Home, l.TLS} {
			if x == nil {
				cells = append(cells, "-", "-")
				continue
			}
			cells = append(cells, l.figure(x.MedianUS), l.figure(x.P95US))
		}
		t.Add(append(cells, strconv.Itoa(l.Repetitions))...)
	}
	fmt.Fprintf(b.Out, "medians, and what 95%% do not exceed, on %s and at home\n%s\n", r.Target, r.benchPlace)
	return t.Print(b.Out, b.Width)
}

// figure formats a time of us microseconds. If l.Bytes is set, it formats the transfer rate
// instead.
func (l benchLine) figure(us float64) string {
	if l.Bytes > 0 && us > 0 {
		return console.HumanRate(l.Bytes, us/1e6)
	}
	return console.HumanUS(us)
}
