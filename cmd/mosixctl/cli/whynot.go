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
would help, the line says what that would gain and risk. If its node is just full while others are
idle, the line "to gain" says how many workers to start.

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
	printBalancerVerdict(&b, w)
	for _, name := range slices.Sorted(maps.Keys(w.Closed)) {
		fmt.Fprintf(&b, "closed     %s\n", sayRecess(name, w.Closed[name]))
	}
	for _, r := range w.Elsewhere {
		if r.What == api.NodeOtherVersion {
			fmt.Fprintf(&b, "version    %s\n", console.Printable(r.Why))
		}
	}
	if w.Protection != "" {
		fmt.Fprintf(&b, "protection %s\n", console.Printable(w.Protection))
	}
	if w.Limit != nil {
		fmt.Fprintf(&b, "limit      %s\n", console.Printable(w.Limit.Text))
	}
	if w.Widen != nil {
		fmt.Fprintf(&b, "to gain    %s\n", console.Printable(w.Widen.Text))
	}
	_, err := fmt.Fprint(a.Out, b.String())
	return err
}

// printBalancerVerdict prints the one verdict that applies to the process now.
func printBalancerVerdict(b *strings.Builder, w api.WhyNot) {
	const most = 3
	p := w.Process
	refusals := slices.Concat(w.Refusals, w.Unfit)
	why := console.Printable(strings.TrimSpace(w.Why))
	switch {
	case p.State == api.ProcessMoving:
		fmt.Fprintf(b, "policy     %s\n", console.Printable(p.Whereabouts()))
	case !w.Candidate && len(refusals) > 0: // the policy never sees this process
		verdict(b, "balancer   ", "", false, refusals[:min(len(refusals), most)])
		if len(refusals) > most {
			fmt.Fprintf(b, "           and %s more: mosixctl explain %d\n", console.Count(len(refusals)-most, "reason"), p.PID)
		}
	case p.State == api.ProcessAway:
		fmt.Fprintf(b, "policy     %s\n", console.Printable(p.Whereabouts()))
	case w.Would:
		fmt.Fprintf(b, "policy     %s would move it to %s: %s\n", w.Policy, w.To, why)
	default:
		fmt.Fprintf(b, "policy     %s would not move it now: %s\n", w.Policy, why)
	}
}
