package cli

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

func (a *app) gainsCommand() *cobra.Command {
	var allNodes bool
	c := a.JSONFlag(&cobra.Command{
		Use: "gains", Short: "Show how much waiting time mosix has saved", Args: cobra.NoArgs,
		SuggestFor: []string{"stats", "savings", "saved"},
		Long: `Show what mosix was worth to this node today, this week (since Monday) and in all.

BORROWED is CPU time that this node's processes used on other nodes, and LENT is CPU time that guests
used here. SAVED is an estimate: the time that this node alone would have needed for the same work,
less the time that the work took. Moves, system calls that went home and repeated work are already
subtracted. A negative figure is a loss. A user of another node appears as UID@NODE.`,
		Example: "  mosixctl gains\n  mosixctl gains -A",
		RunE: func(c *cobra.Command, _ []string) error {
			if allNodes {
				return a.clusterGains(c.Context())
			}
			g, err := a.Client().Gains(c.Context())
			return console.Show(a.App, g, err, a.printGains)
		},
	})
	a.allNodesFlag(c, &allNodes)
	return c
}

var periodNames = []string{"today", "this week", "in all"}

func periods(g api.Gains) []api.GainPeriod { return []api.GainPeriod{g.Today, g.Week, g.All} }

func (a *app) printGains(g api.Gains) error {
	since := time.UnixMilli(g.SinceUnixMS).Format(time.DateOnly)
	if len(g.All.Users) == 0 {
		_, err := fmt.Fprintf(a.Out, "No gain and no loss: %s has neither borrowed nor lent CPU time since %s.\n", console.Printable(string(g.Node)), since)
		return err
	}
	fmt.Fprintf(a.Out, "%s has %s today. Since %s it has %s.\n\n", console.Printable(string(g.Node)), saving(g.Today.SavedSeconds), since, saving(g.All.SavedSeconds))
	totals := gainTable("PERIOD")
	totals.Columns = append(totals.Columns, console.Column{Title: "COST OF MOVES", Right: true}, console.Column{Title: "CALLS", Right: true}, console.Column{Title: "REPEATED", Right: true})
	users, nodes := gainTable("USER", "PERIOD"), gainTable("WITH NODE", "PERIOD")
	for i, p := range periods(g) {
		totals.Add(append(gainRow(p.Gain, periodNames[i]), gainTime(p.MovesSeconds), gainTime(p.CallsSeconds), gainTime(p.RepeatedSeconds))...)
		for _, x := range p.Users {
			users.Add(gainRow(x.Gain, x.Name, periodNames[i])...)
		}
		for _, x := range p.Nodes {
			nodes.Add(gainRow(x.Gain, x.Name, periodNames[i])...)
		}
	}
	err := totals.Print(a.Out, a.Width)
	for _, t := range []console.Table{users, nodes} {
		slices.SortStableFunc(t.Rows, func(x, y []string) int { return strings.Compare(x[0], y[0]) })
		fmt.Fprintln(a.Out)
		err = cmp.Or(err, t.Print(a.Out, a.Width))
	}
	return err
}

// clusterGains prints the gains of all live nodes.
func (a *app) clusterGains(ctx context.Context) error {
	st, err := a.Client().Status(ctx)
	if err != nil {
		return err
	}
	type answer struct {
		gains api.Gains
		err   error
	}
	nodes := liveNodes(st)
	answers := askNodes(nodes, func(n id.Node) answer {
		g, err := a.Client().At(n).Gains(ctx)
		return answer{g, err}
	})
	all := api.ClusterGains{Nodes: []api.Gains{}}
	for _, n := range nodes {
		if x := answers[n]; x.err != nil {
			all.Missing = append(all.Missing, api.Missing{Node: n, Error: x.err.Error()})
		} else {
			all.Nodes = append(all.Nodes, x.gains)
		}
	}
	return cmp.Or(console.Show(a.App, all, nil, a.printClusterGains), missingError(all.Missing))
}

func (a *app) printClusterGains(all api.ClusterGains) error {
	t, sums := gainTable("NODE", "PERIOD"), make([]api.Gain, len(periodNames))
	for _, g := range all.Nodes {
		for i, p := range periods(g) {
			t.Add(gainRow(p.Gain, string(g.Node), periodNames[i])...)
			sums[i] = sums[i].Plus(p.Gain)
		}
	}
	for i, sum := range sums {
		t.Add(gainRow(sum, "all nodes", periodNames[i])...)
	}
	return t.Print(a.Out, a.Width)
}

func gainTable(titles ...string) (t console.Table) {
	for _, title := range titles {
		t.Columns = append(t.Columns, console.Column{Title: title})
	}
	t.Columns = append(t.Columns, console.Column{Title: "SAVED", Right: true}, console.Column{Title: "BORROWED", Right: true}, console.Column{Title: "LENT", Right: true})
	return t
}

func gainRow(g api.Gain, names ...string) []string {
	return append(names, gainTime(g.SavedSeconds), gainTime(g.BorrowedCPUSeconds), gainTime(g.LentCPUSeconds))
}

// leastGain is the shortest time that gainTime does not round to 0, in seconds.
const leastGain = 0.05

// gainTime formats seconds that may be negative.
func gainTime(seconds float64) string {
	switch {
	case math.Abs(seconds) < leastGain:
		return "0"
	case seconds < 0:
		return "-" + console.HumanSeconds(-seconds)
	}
	return console.HumanSeconds(seconds)
}

// saving completes the sentence "The node has".
func saving(seconds float64) string {
	switch {
	case math.Abs(seconds) < leastGain:
		return "saved no time"
	case seconds < 0:
		return "lost about " + gainTime(-seconds)
	}
	return "saved about " + gainTime(seconds)
}
