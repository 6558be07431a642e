package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

func (a *app) whyNotCommand() *cobra.Command {
	return a.nodeFlag(a.JSONFlag(&cobra.Command{
		Use: "why-not PROCESS...", Short: "Show why the balancer does not move a process now", Args: cobra.MinimumNArgs(1),
		Long: `Show why the balancer does not move a process now, on which node the process started, and what its
protection would cost. To see whether it may move at all, and every reason why not, use
mosixctl explain.

The line "limit" says what holds the process back, also if it is away. If mosixctl run --protect off
would help, the line says what that would gain and risk.

` + processHelp,
		RunE: func(c *cobra.Command, args []string) error {
			return a.eachProcess(c.Context(), args, func(p id.Process) error {
				agent, err := a.homeClient(c.Context(), p.Home)
				if err != nil {
					return err
				}
				w, err := agent.WhyNot(c.Context(), p.PID)
				return console.Show(a.App, w, err, a.printWhyNot)
			})
		},
	}))
}

func (a *app) printWhyNot(w api.WhyNot) error {
	p := w.Process
	var b strings.Builder
	fmt.Fprintf(&b, "%s on %s  %s\n", id.Process{Home: p.Home, PID: p.PID}, p.Where, console.Cut(console.Printable(command(p)), max(a.Width-30, 0)))
	if w.Began != "" {
		fmt.Fprintf(&b, "began      %s\n", console.Printable(w.Began))
	}
	if why := slices.Concat(w.Refusals, w.Unfit); !w.Candidate && len(why) > 0 { // the policy never sees this process
		const most = 3
		verdict(&b, "balancer   ", "", false, why[:min(len(why), most)])
		if more := len(why) - most; more > 0 {
			fmt.Fprintf(&b, "           and %s more: mosixctl explain %d\n", console.Count(more, "reason"), p.PID)
		}
	} else {
		head := "would not move it now"
		if w.Would {
			head = "would move it to " + string(w.To)
		}
		fmt.Fprintf(&b, "policy     %s %s: %s\n", w.Policy, head, console.Printable(strings.TrimSpace(w.Why)))
	}
	for _, name := range slices.Sorted(maps.Keys(w.Closed)) {
		fmt.Fprintf(&b, "closed     %s\n", sayRecess(name, w.Closed[name]))
	}
	if w.Protection != "" {
		fmt.Fprintf(&b, "protection %s\n", console.Printable(w.Protection))
	}
	if w.Limit != nil {
		fmt.Fprintf(&b, "limit      %s\n", console.Printable(w.Limit.Text))
	}
	_, err := fmt.Fprint(a.Out, b.String())
	return err
}
