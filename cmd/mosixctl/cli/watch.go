package cli

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/charmbracelet/x/ansi"
	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
)

// watchable sets the function print as the action of c, and adds the flag --watch.
func (a *app) watchable(c *cobra.Command, print func(context.Context) error) *cobra.Command {
	var watch bool
	c.Flags().BoolVar(&watch, "watch", false, "print again every second, until Ctrl-C")
	c.RunE = func(c *cobra.Command, _ []string) error {
		if !watch {
			return print(c.Context())
		}
		ctx, stop := console.Interruptible(c.Context())
		defer stop()
		return a.watch(ctx, print)
	}
	return c
}

// watch repeats print until ctx ends. An error ends the loop only if the first call fails without
// output. Other errors are just printed, because the agent may be restarting.
func (a *app) watch(ctx context.Context, print func(context.Context) error) error {
	out := a.Out
	defer func() { a.Out = out }()
	for first := true; ; first = false {
		var frame bytes.Buffer
		a.Out = &frame
		failure := print(ctx)
		text := frame.String()
		switch {
		case ctx.Err() != nil:
			return nil
		case failure != nil && first && text == "":
			return failure
		case a.JSON:
		case a.Width > 0: // overwrite the last frame, because clearing the screen would flicker
			text = ansi.CursorHomePosition + strings.ReplaceAll(text, "\n", ansi.EraseLineRight+"\n") + ansi.EraseScreenBelow
		default:
			text += "\n"
		}
		if _, err := fmt.Fprint(out, text); err != nil {
			return err
		}
		if failure != nil {
			a.Complain(failure)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Second):
		}
	}
}
