package cli

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
	"mosix/node/control"
)

func (a *app) migrateCommand() *cobra.Command {
	var allowPrivileged, alone bool
	var protect string
	strategy := api.Precopy
	c := a.JSONFlag(&cobra.Command{
		Use:        "migrate PROCESS... NODE|home|best",
		SuggestFor: []string{"move", "mv"},
		Short:      "Move a process to another node, or home",
		Long: `Move a process with all its threads to another node, to its home, or to the best node, and wait
until it runs there. You may move every process that you may trace (see ptrace(2)). A process that
may not move is not touched. On a terminal, a long move shows its progress. A process that writes its
memory faster than the link carries it is slowed down until the move ends. Ctrl-C cancels the move
if that is still possible, and prints where the process is.

Home keeps a copy of the process. If it shares memory with others, that memory stays at home. With
--protect off, all processes that share that memory move together, such as the ranks of an MPI job.
They have no copy, and are lost with their host. The flag holds for this move. It replaces the key
protect and your own rules, but not a rule of the administrator.

` + processHelp + `

Exit status: 0 only if it moved, 3 if the move was refused, 1 if the move failed and the process
continues where it was. Of several processes, the first one that has not moved decides.`,
		Example: "  mosixctl migrate 4711 n2\n  mosixctl migrate 4711 815@n3 home\n  mosixctl migrate simulate best",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			if strategy != api.Precopy && strategy != api.StopAndCopy {
				return console.Usagef("--strategy %s: want %s or %s", strategy, api.Precopy, api.StopAndCopy)
			}
			if c.Flags().Changed("protect") && !config.Protect(protect).Valid() {
				return console.Usagef("--protect %q: want on, strict or off", protect)
			}
			ctx, stop := console.Interruptible(c.Context())
			defer stop()
			last := len(args) - 1
			return a.eachProcess(ctx, args[:last], func(p id.Process) error {
				return a.migrateOne(ctx, api.MigrateRequest{PID: p.PID, Home: p.Home, To: args[last], Alone: alone, AllowPrivileged: allowPrivileged, Strategy: strategy, Protect: protect})
			})
		},
	})
	c.Flags().BoolVar(&allowPrivileged, "allow-privileged", false, "also move a process of root or with capabilities (root only); the other node can then act here with its rights")
	c.Flags().BoolVar(&alone, "alone", false, "move only this process and leave its shared memory at home, also with --protect off")
	c.Flags().StringVar(&strategy, "strategy", strategy, api.Precopy+" copies memory while the process runs; "+api.StopAndCopy+" while it is stopped")
	c.Flags().StringVar(&protect, "protect", "", "whether the process survives the loss of that node: on, strict or off")
	_ = c.RegisterFlagCompletionFunc("protect", completeProtect) // fails only if the flag does not exist
	c.ValidArgsFunction = a.completeMigrate
	return a.nodeFlag(c)
}

// migrateOne moves a process, and prints the result.
func (a *app) migrateOne(ctx context.Context, req api.MigrateRequest) error {
	stop := a.followMove(ctx, id.Process{Home: req.Home, PID: req.PID})
	res, err := console.MigrateResult(orAtHome(a, req.Home, func(c *control.Client, home id.Node) (api.MigrateResult, error) {
		req := req
		req.Home = home
		return c.Migrate(ctx, req)
	}))
	stop()
	if err != nil && ctx.Err() != nil {
		return a.interrupted(req.PID, req.Home, req.To)
	}
	if err != nil {
		return err
	}
	if res.PID == 0 { // the agent refused the request before it looked at the process
		res.PID, res.Home, res.Strategy = req.PID, req.Home, req.Strategy
	}
	return a.printMigrate(res)
}

// followMove shows the progress of the move of p on the terminal, until stop is called.
func (a *app) followMove(ctx context.Context, p id.Process) (stop func()) {
	line := &progressLine{to: a.Err, width: widthOf(a.Err)}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer line.erase()
		for line.width > 0 {
			select {
			case <-ctx.Done():
				return
			case <-time.After(500 * time.Millisecond):
			}
			// Without an answer the line only stays as it is: the move reports its own errors.
			if e, err := a.explanation(ctx, p); err == nil && e.Process.Progress != nil {
				line.print(moveProgress(e.Process))
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func moveProgress(p api.Process) string {
	x := p.Progress
	text := fmt.Sprintf("%s from %s to %s: round %d, %s of %s", id.Process{Home: p.Home, PID: p.PID}, p.Where, p.MovingTo, x.Round, console.HumanBytes(x.SentBytes), console.HumanBytes(x.TotalBytes))
	if x.LeftMS >= 100 {
		text += ", about " + console.HumanSeconds(x.LeftMS/1e3) + " left in this round"
	}
	return console.Printable(text)
}

func (a *app) printMigrate(res api.MigrateResult) error {
	if a.JSON {
		if err := a.PrintJSON(res); err != nil {
			return err
		}
	}
	process := id.Process{Home: res.Home, PID: res.PID}.String()
	if res.Home == "" {
		process = fmt.Sprint(res.PID)
	}
	switch res.Result {
	case api.ResultMoved:
		if a.JSON {
			return nil
		}
		if res.Rounds == 0 { // the guest's home made the move, and only home has the details
			_, err := fmt.Fprintf(a.Out, "%s moved from %s to %s in %s\n", process, res.From, res.To, console.HumanMS(res.TotalMS))
			return err
		}
		_, err := fmt.Fprintf(a.Out, "%s moved from %s to %s: frozen for %s, %s in all, %s in %s\n", process, res.From, res.To,
			console.HumanMS(res.FreezeMS), console.HumanMS(res.TotalMS), console.HumanBytes(res.Bytes), console.Count(res.Rounds, "round"))
		return err
	case api.ResultRefused:
		if !a.JSON {
			how := "may not move, and was not touched"
			if res.Stopped != "" {
				how = fmt.Sprintf("moved from %s to its home %s, but may not move on to %s", res.From, res.Stopped, res.To)
			}
			fmt.Fprintf(a.Err, "mosixctl: %s %s: %s\n", process, how, console.Count(len(res.Refusals), "reason"))
			a.printRefusals(res.Refusals, "  - ")
		}
		return console.ExitWith(console.ExitRefused, nil)
	}
	if a.JSON {
		return console.ExitWith(console.ExitFailed, nil)
	}
	if res.Stopped != "" {
		return fmt.Errorf("move %s: it moved to its home %s, but not on to %s: %s", process, res.Stopped, res.To, res.Error)
	}
	return fmt.Errorf("move %s: %s", process, res.Error)
}

func (a *app) printRefusals(rs image.Refusals, indent string) {
	for _, r := range rs {
		fmt.Fprintln(a.Err, indent+console.Printable(r.String()))
	}
}

// completeMigrate returns shell completions: the user's processes for the first argument, and nodes
// for later arguments.
func (a *app) completeMigrate(c *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	var out []cobra.Completion
	switch len(args) {
	case 0:
		ps, err := a.Client().Processes(c.Context(), false)
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		for _, p := range ps.Processes {
			if !p.Hidden {
				out = append(out, cobra.CompletionWithDesc(fmt.Sprint(p.PID), console.Printable(p.Command)))
			}
		}
	default:
		out = append(a.completeNodes(c), api.ToHome, api.ToBest)
	}
	return out, cobra.ShellCompDirectiveNoFileComp
}

func (a *app) completeNodes(c *cobra.Command) []cobra.Completion {
	st, err := a.Client().Status(c.Context())
	if err != nil {
		return nil
	}
	var out []cobra.Completion
	for _, n := range st.Nodes {
		if n.State == api.NodeAlive {
			out = append(out, cobra.CompletionWithDesc(string(n.Name), fmt.Sprintf("load %.2f", n.Load)))
		}
	}
	return out
}
