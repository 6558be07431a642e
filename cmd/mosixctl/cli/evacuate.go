package cli

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/node/api"
)

func (a *app) evacuateCommand() *cobra.Command {
	return a.JSONFlag(&cobra.Command{
		Use:        "evacuate",
		SuggestFor: []string{"drain"},
		Short:      "Empty a node before a reboot or a repair",
		Long: `Block the node, send all its guests home, and bring its own processes home. Then list the jobs
that a reboot would end: the node's processes that have moved or have computed for a while.
Nothing is killed. Root only.

Until mosixctl unblock, also after a reboot, the node takes no guests and the balancer sends none of
its processes away. After Ctrl-C the node stays blocked, and you can repeat the command.

The command waits for as long as memory travels, and shows its progress on standard error.

Exit status: 0 if no guest is left and all own processes are at home, otherwise 1.`,
		Example: "  sudo mosixctl evacuate && sudo reboot\n  sudo mosixctl evacuate --node n2\n  sudo mosixctl unblock --node n2",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, cancel := console.Interruptible(c.Context())
			defer cancel()
			stop := a.followEvacuation(ctx)
			st, err := a.Client().Owner(ctx, api.OwnerRequest{Op: api.OpEvacuate})
			stop()
			if err != nil && ctx.Err() != nil {
				return fmt.Errorf("interrupted: moves that have begun continue, and the node stays blocked until %s", a.unblockLine())
			}
			if err := console.Show(a.App, st, err, a.printEvacuation); err != nil {
				return err
			}
			if st.Guests+st.Away > 0 {
				return fmt.Errorf("%s is not empty: %s", st.Node, stillToMove(st))
			}
			return nil
		},
	})
}

// unblockLine returns the command that undoes evacuate.
func (a *app) unblockLine() string {
	if a.Node != "" {
		return "mosixctl unblock --node " + console.Printable(string(a.Node))
	}
	return "mosixctl unblock"
}

func stillToMove(st api.OwnerState) string {
	return fmt.Sprintf("%s to leave, %s to come home", console.Count(st.Guests, "guest"), console.Count(st.Away, "process"))
}

// followEvacuation shows how many processes must still move, until stop is called. Without a terminal
// it prints a line for each change.
func (a *app) followEvacuation(ctx context.Context) (stop func()) {
	line := &progressLine{to: a.Err, width: widthOf(a.Err)}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer line.erase()
		for began, last := time.Now(), ""; ; {
			select {
			case <-ctx.Done():
				return
			case <-time.After(500 * time.Millisecond):
			}
			st, err := a.Client().Owner(ctx, api.OwnerRequest{Op: api.OpShow})
			switch text := stillToMove(st); {
			case err != nil: // the evacuation reports its own errors
			case line.width > 0:
				line.print(fmt.Sprintf("%s, after %.0f s", text, time.Since(began).Seconds()))
			case text != last:
				fmt.Fprintln(a.Err, text)
				last = text
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (a *app) printEvacuation(st api.OwnerState) error {
	printOwner(a.Out, api.OpEvacuate, st)
	if len(st.Jobs) == 0 {
		fmt.Fprintf(a.Out, "No job runs on %s.\n", st.Node)
	} else {
		fmt.Fprintf(a.Out, "A reboot of %s would end these jobs:\n", st.Node)
		if err := a.printProcesses(api.Processes{Processes: st.Jobs}, psOptions{}); err != nil {
			return err
		}
		rest := "them"
		if len(st.Unsavable) > 0 {
			fmt.Fprintf(a.Out, "These cannot be saved, and mosixctl explain PID says why: %s\n", strings.Trim(fmt.Sprint(st.Unsavable), "[]"))
			rest = "the others"
		}
		if len(st.Unsavable) < len(st.Jobs) {
			fmt.Fprintf(a.Out, "On %s, their users can keep %s with: mosixctl checkpoint --stop PID DIR\n", st.Node, rest)
		}
	}
	_, err := fmt.Fprintf(a.Out, "%s takes no guests and keeps its processes until: sudo %s\n", st.Node, a.unblockLine())
	return err
}
