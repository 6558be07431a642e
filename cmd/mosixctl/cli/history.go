package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
)

// history returns the history of a process. It returns nil if there is none, or if the agent is too
// old to keep one.
func (a *app) history(ctx context.Context, p id.Process) *api.History {
	c, err := a.homeClient(ctx, p.Home)
	if err != nil {
		return nil
	}
	h, err := c.History(ctx, p.PID)
	if err != nil {
		return nil
	}
	return &h
}

// endedExplanation returns the explanation of a process that has ended.
func endedExplanation(h *api.History) api.Explanation {
	none := image.Refusals{}
	return api.Explanation{Refusals: none, Unfit: none, History: h, Process: api.Process{PID: h.PID, Home: h.Home, Where: h.Where, User: h.User,
		Command: h.Command, Name: h.Name, Hidden: h.Hidden, State: api.ProcessEnded, Moves: h.Moves, Refusals: none}}
}

// showWithHistory prints an explanation and its history, or returns err.
func (a *app) showWithHistory(e api.Explanation, err error, verbose bool) error {
	return console.Show(a.App, e, err, func(e api.Explanation) error {
		var b strings.Builder
		printHistory(&b, e.History, verbose)
		if err := a.printExplanation(e); err != nil {
			return err
		}
		_, err := fmt.Fprint(a.Out, b.String())
		return err
	})
}

// printHistory prints the steps of a process. With verbose, the figures follow each step.
func printHistory(b *strings.Builder, h *api.History, verbose bool) {
	if h == nil {
		return
	}
	head := "history"
	line := func(unixMS int64, text string) {
		at := ""
		if unixMS != 0 {
			at = time.UnixMilli(unixMS).Format(time.DateTime)
		}
		fmt.Fprintf(b, "%-10s %19s  %s\n", head, at, console.Printable(text))
		head = ""
	}
	for i, s := range h.Steps {
		if line(s.UnixMS, s.Summary); verbose && s.Detail != "" {
			line(0, "("+s.Detail+")")
		}
		if s.Error != "" {
			line(0, "("+s.Error+")")
		}
		if i == 0 && h.Omitted > 0 {
			line(0, fmt.Sprintf("(%s omitted)", console.Count(h.Omitted, "step")))
		}
	}
	if h.End != nil {
		line(h.End.UnixMS, h.End.Summary)
		if s := h.End.Saved; s != nil && s.Dir != "" {
			fmt.Fprintf(b, "saved in   %s; mosixctl restart continues it from there\n", console.Printable(s.Dir))
		} else if s != nil && s.Node != "" {
			fmt.Fprintf(b, "saved for  mosixctl rehome to %s\n", console.Printable(s.Node))
		}
		fmt.Fprintf(b, "gain       it borrowed %s of CPU time, and %s\n", console.HumanSeconds(h.Gain.BorrowedCPUSeconds), saving(h.Gain.SavedSeconds))
	}
}

// endedFlag adds the flag --ended to the command explain.
func (a *app) endedFlag(c *cobra.Command, verbose *bool) *cobra.Command {
	ended := c.Flags().Bool("ended", false, "list the processes that have ended, or explain those with these PIDs or names")
	args, run := c.Args, c.RunE
	c.Args = func(c *cobra.Command, words []string) error {
		if *ended {
			return nil
		}
		return args(c, words)
	}
	c.RunE = func(c *cobra.Command, words []string) error {
		switch {
		case !*ended:
			return a.adviseEnded(c.Context(), words, run(c, words))
		case len(words) == 0:
			all, err := a.Client().Ended(c.Context(), 0)
			return console.Show(a.App, all, err, a.printEnded)
		}
		return a.explainEnded(c.Context(), words, *verbose)
	}
	return c
}

// adviseEnded returns err. If one of words names only ended processes, it adds how to explain them.
func (a *app) adviseEnded(ctx context.Context, words []string, err error) error {
	if err == nil || console.Status(err) != console.ExitUsage {
		return err
	}
	for _, word := range words {
		if found, _ := a.findEnded(ctx, word); len(found) > 0 { // without them, err stands alone
			return fmt.Errorf("%w; mosixctl explain --ended %s shows those that have ended", err, console.Printable(word))
		}
	}
	return err
}

func (a *app) printEnded(all api.Ended) error {
	t := console.Table{Columns: []console.Column{{Title: "ENDED"}, {Title: "PID", Right: true}, {Title: "WHERE"}, {Title: "RESULT"}, {Title: "USER"}, {Title: "COMMAND"}}}
	for _, h := range all.Jobs {
		if h.End == nil { // another node may send anything
			continue
		}
		pid := strconv.Itoa(int(h.PID))
		if a.Node != "" {
			pid = id.Process{Home: h.Home, PID: h.PID}.String()
		}
		t.Add(time.UnixMilli(h.End.UnixMS).Format("2006-01-02T15:04"), pid, string(h.Where), outcomeOf(h.End), h.User, command(endedExplanation(&h).Process))
	}
	return t.Print(a.Out, a.Width)
}

// outcomeOf returns one word for the end of a process.
func outcomeOf(e *api.End) string {
	switch {
	case e.Saved != nil:
		return "saved"
	case e.Lost:
		return "lost"
	case e.Signal != 0:
		return fmt.Sprint("signal=", e.Signal)
	case e.ExitStatus != nil:
		return fmt.Sprint("status=", *e.ExitStatus)
	}
	return "unknown"
}

// explainEnded prints the history of each ended process that one of words names.
func (a *app) explainEnded(ctx context.Context, words []string, verbose bool) error {
	for _, word := range words {
		found, err := a.findEnded(ctx, word)
		if err != nil {
			return err
		}
		for _, h := range found {
			if err := a.showWithHistory(endedExplanation(&h), nil, verbose); err != nil {
				return err
			}
		}
	}
	return nil
}

// findEnded returns the ended processes with a PID or a name, oldest first.
func (a *app) findEnded(ctx context.Context, word string) (found []api.History, err error) {
	name, node, _ := strings.Cut(word, "@")
	c, err := a.homeClient(ctx, id.Node(node))
	if err != nil {
		return nil, err
	}
	all, err := c.Ended(ctx, 0)
	if err != nil {
		return nil, err
	}
	named := func(h api.History) bool {
		return h.End != nil && (name == strconv.Itoa(int(h.PID)) || isCalled(endedExplanation(&h).Process, name))
	}
	asked := map[id.HomePID]bool{}
	for _, h := range all.Jobs {
		if !named(h) || asked[h.PID] {
			continue
		}
		asked[h.PID] = true
		whole, err := c.Ended(ctx, h.PID) // other programs may have had this PID
		if err != nil {
			return nil, err
		}
		found = append(found, slices.DeleteFunc(whole.Jobs, func(h api.History) bool { return !named(h) })...)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%q is neither the PID of an ended process nor the name of one of yours; mosixctl explain --ended lists those that mosix remembers", word)
	}
	return found, nil
}
