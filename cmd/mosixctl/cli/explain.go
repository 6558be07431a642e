package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
	"mosix/node/control"
)

func (a *app) explainCommand() *cobra.Command {
	var verbose bool
	c := a.nodeFlag(a.JSONFlag(&cobra.Command{
		Use:        "explain PROCESS...",
		SuggestFor: []string{"why", "describe"},
		Short:      "Show whether a process may move, and what mosix has done with it",
		Long: "Show whether you or the balancer may move a process, whether you can save it, and every reason\n" +
			"why not. The process is not touched.\n\n" +
			"If it has run on another node, also show where and why. That history stays after the process has\n" +
			"ended: name it by its PID, or give --ended.\n\n" + processHelp,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return a.eachProcess(c.Context(), args, func(p id.Process) error { return a.explain(c.Context(), p, verbose) })
		},
	}))
	c.Flags().BoolVarP(&verbose, "verbose", "v", false, "show the figures behind each move")
	return a.endedFlag(c, &verbose)
}

func (a *app) explain(ctx context.Context, p id.Process, verbose bool) error {
	e, err := a.explanation(ctx, p)
	if e.History = a.history(ctx, p); e.History != nil && e.History.End != nil {
		if len(e.History.Steps) == 0 && e.History.End.Saved != nil && err != nil { // scripts expect an error if it has never moved
			return fmt.Errorf("%w; it was saved, as mosixctl explain --ended %d shows", err, p.PID)
		}
		e, err = endedExplanation(e.History), nil
	}
	if answer, ok := errors.AsType[*control.AnswerError](err); ok && strings.HasSuffix(answer.Message, control.ErrNoProcess.Error()) {
		err = fmt.Errorf("%w; mosix remembers only the latest processes that have run on another node", err)
	}
	return a.showWithHistory(e, err, verbose)
}

func (a *app) explanation(ctx context.Context, p id.Process) (api.Explanation, error) {
	return orAtHome(a, p.Home, func(c *control.Client, home id.Node) (api.Explanation, error) { return c.Explain(ctx, p.PID, home) })
}

func (a *app) printExplanation(e api.Explanation) error {
	p := e.Process
	var b strings.Builder
	fmt.Fprintf(&b, "%s  %s  %s\n", console.Printable(id.Process{Home: p.Home, PID: p.PID}.String()), console.Printable(p.User), console.Cut(console.Printable(command(p)), max(a.Width-20, 0)))
	if p.State == api.ProcessEnded {
		_, err := fmt.Fprint(a.Out, b.String())
		return err
	}
	fmt.Fprintf(&b, "runs on    %s (%s), %s so far\n", console.Printable(string(p.Where)), processState(p), console.Count(p.Moves, "move"))
	fmt.Fprintf(&b, "uses       %s of CPU time, %s of memory, %s\n", console.HumanCPU(p.CPUSeconds), console.HumanBytes(p.RSSBytes), console.Count(p.Threads, "thread"))
	printCopy(&b, p)
	yes, refusals, unfit := "you may move it", e.Refusals, e.Unfit
	if len(e.Family) > 0 {
		yes += fmt.Sprintf(", together with %s", listPIDs(e.Family))
	}
	if e.Movable { // these refusals concern the balancer only: mosixctl migrate may move the process
		unfit = slices.Concat(refusals, unfit)
		refusals = nil
	}
	verdict(&b, "command    ", yes, e.Movable, refusals)
	if len(e.Elsewhere) > 0 {
		fmt.Fprintln(&b, "           but not to every node:")
		reasons(&b, e.Elsewhere)
	}
	verdict(&b, "balancer   ", "the balancer moves it when that saves time", e.Candidate, unfit)
	if e.Savable || len(e.Unsavable) > 0 {
		verdict(&b, "checkpoint ", "you can save it with its descendants", e.Savable, e.Unsavable)
	}
	printAnchors(&b, e)
	_, err := fmt.Fprint(a.Out, b.String())
	return err
}

// printAnchors lists the shared memory that stays at home.
func printAnchors(b *strings.Builder, e api.Explanation) {
	if len(e.Anchors) == 0 {
		return
	}
	fmt.Fprintln(b, "shares     memory that stays at home while it is away alone; each access asks home")
	for _, x := range e.Anchors {
		fmt.Fprintf(b, "           - %s, %s", console.Printable(x.Name), console.HumanBytes(x.Bytes))
		if e.Process.Where != e.Process.Home {
			fmt.Fprintf(b, ", used %s", console.Count(int(x.Touches), "time"))
		}
		fmt.Fprintln(b)
	}
	fmt.Fprintln(b, "           If its host fails while it holds a lock there, the lock stays taken.")
}

func listPIDs(pids []id.HomePID) string {
	var words []string
	for _, p := range pids {
		words = append(words, fmt.Sprint(p))
	}
	return strings.Join(words, ", ")
}

func verdict(b *strings.Builder, head, yes string, ok bool, why image.Refusals) {
	switch {
	case ok:
		fmt.Fprintf(b, "%syes: %s\n", head, yes)
	case len(why) == 0:
		fmt.Fprintf(b, "%sno: it may not move\n", head)
	default:
		fmt.Fprintf(b, "%sno: %s\n", head, console.Count(len(why), "reason"))
	}
	reasons(b, why)
}

func reasons(b *strings.Builder, why image.Refusals) {
	for _, r := range why {
		fmt.Fprintf(b, "           - %s\n", console.Printable(r.String()))
	}
}
