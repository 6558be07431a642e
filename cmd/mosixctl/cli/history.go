package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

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
		Command: h.Command, Hidden: h.Hidden, State: api.ProcessEnded, Moves: h.Moves, Refusals: none}}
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
		if i == 0 && h.Omitted > 0 {
			line(0, fmt.Sprintf("(%s omitted)", console.Count(h.Omitted, "step")))
		}
	}
	if h.End != nil {
		line(h.End.UnixMS, h.End.Summary)
		fmt.Fprintf(b, "gain       it borrowed %s of CPU time, and %s\n", console.HumanSeconds(h.Gain.BorrowedCPUSeconds), saving(h.Gain.SavedSeconds))
	}
}
