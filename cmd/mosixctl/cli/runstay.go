package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

// addStay adds --stay to mosixctl run. The flag locks this process before it starts the command,
// so the command and its descendants inherit the lock. Without the flag, they are offered.
func (a *app) addStay(c *cobra.Command, w *wish, q *queueOptions) {
	stay := c.Flags().Bool("stay", false, "keep the command and all that it starts at home, as mosixctl lock does")
	for _, other := range []string{"on", "select", "order"} {
		c.MarkFlagsMutuallyExclusive("stay", other)
	}
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if !*stay {
			if w.on != "" || q.wanted() && !q.dryRun { // otherwise the request for a node is the offer
				a.offerSelf(c.Context())
			}
			return run(c, args)
		}
		if q.wanted() {
			return console.ExitWith(console.ExitNotStarted, errors.New("run --stay takes one command; the queue spreads its jobs over the nodes"))
		}
		ctx, cancel := context.WithTimeout(c.Context(), 10*time.Second)
		defer cancel()
		if _, err := a.Client().Owner(ctx, api.OwnerRequest{Op: api.OpLock, PID: id.HomePID(os.Getpid()), Run: true}); err != nil {
			return console.ExitWith(console.ExitNotStarted, fmt.Errorf("run --stay: the command was not started, because it cannot be locked: %w", err))
		}
		w.on = api.ToHome
		return run(c, args)
	}
}
