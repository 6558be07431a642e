package cli

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/api"
)

const protectHelp = `--protect says whether the command and all that it starts survive the loss of a host. With on, they
continue from a copy at home, and each write waits for such a copy. strict is another name for on.
off saves the copies, which can fill home's link, but a process is then lost with its host. A queue
runs such a job again. The flag replaces the key protect and your own rules, but not a rule of the
administrator.`

var completeProtect = cobra.FixedCompletions([]string{"on", "strict", "off"}, cobra.ShellCompDirectiveNoFileComp)

// addProtect adds the flag --protect to mosixctl run. It sets the protection of mosixctl's own process, which
// then becomes the command, or starts the jobs.
func (a *app) addProtect(c *cobra.Command, q *queueOptions) {
	mode := c.Flags().String("protect", "", "whether the command and all that it starts survive their host: on, strict or off")
	_ = c.RegisterFlagCompletionFunc("protect", completeProtect) // fails only if the flag does not exist
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if c.Flags().Changed("protect") && !config.Protect(*mode).Valid() {
			return console.ExitWith(console.ExitNotStarted, fmt.Errorf("run --protect %q: want on, strict or off", *mode))
		}
		if *mode == "" || q.dryRun {
			return run(c, args)
		}
		ctx, cancel := context.WithTimeout(c.Context(), 10*time.Second)
		defer cancel()
		if _, err := a.Client().Owner(ctx, api.OwnerRequest{Op: api.OpProtect, PID: id.HomePID(os.Getpid()), Protect: *mode}); err != nil {
			return console.ExitWith(console.ExitNotStarted, fmt.Errorf("run --protect: the command was not started, because its protection cannot be set: %w", err))
		}
		return run(c, args)
	}
}
