package sim

import (
	"fmt"
	"math"
	"strings"

	"mosix/balancer/sim"
	"mosix/cmd/mosixctl/cli/console"
)

// The greatest number of rows in a timeline, and the length of its longest bar.
const (
	timelineRows = 16
	timelineBar  = 18
)

// printTimeline prints the load of the busiest node over time, with a column of bars for each run.
// Times count from the first sample with a job.
func (a *app) printTimeline(results []sim.Result, stories []sim.Story) error {
	t := console.Table{Columns: []console.Column{{Title: "TIME", Right: true}}}
	var runs [][]sim.Point
	var longest []sim.Point
	var highest float64
	for i, s := range stories {
		t.Columns = append(t.Columns, console.Column{Title: "POLICY " + results[i].Policy})
		loads := s.Loads
		for len(loads) > 0 && loads[0].Most == 0 {
			loads = loads[1:]
		}
		runs = append(runs, loads)
		if len(loads) > len(longest) {
			longest = loads
		}
		for _, p := range loads {
			highest = max(highest, p.Most)
		}
	}
	step := len(longest)/timelineRows + 1
	for i := 0; i < len(longest); i += step {
		row := []string{(longest[i].At - longest[0].At).String()}
		for _, loads := range runs {
			cell := "-"
			if i < len(loads) && loads[i].Most > 0 {
				length := int(math.Ceil(loads[i].Most / highest * timelineBar))
				cell = fmt.Sprintf("%s %.3g", strings.Repeat("#", length), loads[i].Most)
			}
			row = append(row, cell)
		}
		t.Add(row...)
	}
	fmt.Fprintln(a.Out, "Simulated jobs per processor on the busiest node:")
	if err := t.Print(a.Out, a.Width); err != nil {
		return err
	}
	fmt.Fprintln(a.Out)
	for _, r := range results {
		fmt.Fprintf(a.Out, "policy %s, seed %d: %s; the last job ends after %.0f simulated seconds\n", r.Policy, r.Seed, console.Count(r.Moves, "move"), r.LastEndSeconds)
	}
	return nil
}
