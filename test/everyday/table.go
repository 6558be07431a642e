package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// pair is a run with mosix, and the run without it that came before.
type pair struct{ alone, with outcome }

func (p pair) speedup() float64 { return p.alone.Wall / p.with.Wall }

// corrected returns the speed-up if home's processor had been equally fast in both runs.
func (p pair) corrected() float64 { return p.speedup() * p.alone.Speed / p.with.Speed }

func (p pair) ceiling() float64 { return p.alone.Ceiling }

// copied returns the MB in all copies.
func (p pair) copied() float64 { return p.with.copied / 1e6 }

func (p pair) wrong() bool { return p.with.Sum != p.alone.Sum }

// agents returns the CPU time of all agents, in percent of the job's.
func (p pair) agents() (percent float64) {
	for _, seconds := range p.with.agents {
		percent += 100 * seconds / p.alone.CPU
	}
	return percent
}

// homeCost returns the CPU seconds of home's agent for each CPU second away, over all pairs.
func homeCost(pairs ...pair) string {
	var agent, away float64
	for _, p := range pairs {
		agent += p.with.agents[0]
		away += p.with.away
	}
	if away == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f", agent/away)
}

func (p pair) describe(l layout) string {
	text := fmt.Sprintf("%.2fx, corrected %.2fx, %.1f s of %.1f s, %.2f nodes busy, %.1f s away; agents %.0f %% %.1f s; %.0f moves, %.0f forced copies, %.1f MB copied, %.0f takeovers",
		p.speedup(), p.corrected(), p.with.Wall, p.alone.Wall, (p.with.CPU+p.with.away)/l.cpus/p.with.Wall, p.with.away, p.agents(), p.with.agents, p.with.moves, p.with.forced, p.copied(), p.with.takeovers)
	if p.wrong() {
		text += "; WRONG"
	}
	return text
}

// cell has the runs of a job in one setup.
type cell struct {
	setup string
	pairs []pair
}

func (c cell) wrong() bool { return slices.ContainsFunc(c.pairs, pair.wrong) }

func (c cell) median(of func(pair) float64) float64 {
	var values []float64
	for _, p := range c.pairs {
		values = append(values, of(p))
	}
	return median(values)
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func geometricMean(values []float64) float64 {
	product := 1.0
	for _, x := range values {
		product *= x
	}
	return math.Pow(product, 1/float64(len(values)))
}

type row struct {
	job   string
	cells []cell
}

func (r row) wrong() bool { return slices.ContainsFunc(r.cells, cell.wrong) }

// printTable prints five columns for each setup: the speed-up by the clock and corrected, the CPU time of the agents, homeCost, and the bytes in
// copies. The last column is the ceiling of the speed-up.
func printTable(w io.Writer, rows []row) {
	if len(rows) == 0 {
		return
	}
	head, foot, lines := "| job |", "| geometric mean; median for agents |", make([]string, len(rows))
	for column, first := range rows[0].cells {
		var shares, speedups, corrected []float64
		var all []pair
		for i, r := range rows {
			c, mark := r.cells[column], ""
			if c.wrong() {
				mark = " WRONG"
			}
			shares, speedups = append(shares, c.median(pair.agents)), append(speedups, c.median(pair.speedup))
			corrected = append(corrected, c.median(pair.corrected))
			all = append(all, c.pairs...)
			lines[i] += fmt.Sprintf(" %.2f%s | %.2f | %.0f %% | %s | %.1f |", speedups[i], mark, corrected[i], shares[i], homeCost(c.pairs...), c.median(pair.copied))
		}
		head += " " + first.setup + " | corrected | agents | home's agent per second away | MB copied |"
		foot += fmt.Sprintf(" %.2f | %.2f | %.0f %% | %s | |", geometricMean(speedups), geometricMean(corrected), median(shares), homeCost(all...))
	}
	fmt.Fprintf(w, "%s ceiling |\n|---|%s---|\n", head, strings.Repeat("---|---|---|---|---|", len(rows[0].cells)))
	var ceilings []float64
	for i, r := range rows {
		ceilings = append(ceilings, r.cells[0].median(pair.ceiling))
		fmt.Fprintf(w, "| %s |%s %.2f |\n", r.job, lines[i], ceilings[i])
	}
	fmt.Fprintf(w, "%s %.2f |\n", foot, geometricMean(ceilings))
}
