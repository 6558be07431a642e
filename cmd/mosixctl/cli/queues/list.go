package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/node/api"
)

// list is the output of mosixctl jobs --json.
type list struct {
	Queues []record.View `json:"queues"` // the oldest first
}

func (a app) listCommand(use, short string) *cobra.Command {
	var everywhere bool
	c := a.JSONFlag(&cobra.Command{
		Use:   use,
		Short: short,
		Long: `List the queues that you have started with mosixctl run. DONE includes the failed jobs, and LEFT is
the estimated time until the end. The files of each queue are in ~/` + record.Place + `.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			l, err := a.readList()
			if err == nil && everywhere {
				err = a.addReported(c.Context(), &l)
			}
			return console.Show(a.App, l, err, a.printList)
		},
	})
	c.Flags().BoolVarP(&everywhere, "all-nodes", "A", false, "also list your queues on other nodes; for root, those of all users")
	return c
}

func (a app) readList() (list, error) {
	l := list{Queues: []record.View{}}
	all, err := record.All()
	for _, r := range all {
		s, err := r.State()
		if err == nil {
			l.Queues = append(l.Queues, s.View())
		} else if !errors.Is(err, fs.ErrNotExist) { // otherwise it is being made or removed
			a.Complain(err)
		}
	}
	return l, err
}

// addReported adds the queues that only the agents know.
func (a app) addReported(ctx context.Context, l *list) error {
	o, err := a.Client().Overview(ctx, false)
	for _, m := range o.Missing {
		a.Complain(fmt.Errorf("the queues of %s are missing: %s", m.Node, m.Error))
	}
	for _, q := range o.Queues {
		same := func(s record.View) bool {
			return s.Name == q.Name && s.Node == q.Node && s.BeganUnixMS == q.BeganUnixMS
		}
		if !slices.ContainsFunc(l.Queues, same) {
			l.Queues = append(l.Queues, record.View{Queue: q})
		}
	}
	slices.SortStableFunc(l.Queues, func(a, b record.View) int { return cmp.Compare(a.BeganUnixMS, b.BeganUnixMS) })
	return err
}

func (a app) printList(l list) error {
	if len(l.Queues) == 0 {
		_, err := fmt.Fprintln(a.Out, "You have no queues. mosixctl run --queue --detach starts one.")
		return err
	}
	t := console.Table{Columns: []console.Column{{Title: "QUEUE"}, {Title: "NODE"}, {Title: "STATE"}, {Title: "DONE", Right: true},
		{Title: "RUNNING", Right: true}, {Title: "FAILED", Right: true}, {Title: "LEFT", Right: true}, {Title: "COMMAND"}}}
	for _, q := range l.Queues {
		state, left := q.State, "-"
		if q.State == api.QueueMoved {
			state = fmt.Sprintf("moved to %s as %s", q.MovedTo, q.MovedAs)
		}
		if q.LeftSeconds > 0 {
			left = console.HumanSeconds(q.LeftSeconds)
		}
		t.Add(q.Name, string(q.Node), state, fmt.Sprintf("%d/%d", q.Done, q.Total), fmt.Sprint(q.Running), fmt.Sprint(q.Failed), left, q.Command)
	}
	return t.Print(a.Out, a.Width)
}
