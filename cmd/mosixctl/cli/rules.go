package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

// userCommands returns the commands with which users decide about their own programs.
func (a *app) userCommands() []*cobra.Command {
	command := func(use, op, short, long string) *cobra.Command {
		return a.nodeFlag(a.JSONFlag(&cobra.Command{Use: use, Short: short, Long: long, Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error {
			return a.userRules(c.Context(), op)
		}}))
	}
	return []*cobra.Command{
		command("rules", api.OpShow, "Show whether your programs may move, and check your rules file", `Show whether your programs may leave this node, and the rules in your ~/.config/mosix/rules.toml as
the agent reads them. That file has the syntax of /etc/mosix/rules.toml, and holds only for your own
processes. A change takes effect within seconds.

    [[rule]]
    command = "backup"
    move = "never"

The file must belong to you, and may have 16 KiB and 100 rules. If it cannot be read, your programs
stay at home, and this command ends with status 1.`),
		command("offer", api.OpOffer, "Let the balancer move your programs", `Offer all your programs on this node to the balancer, also after a reboot. This ends your mosixctl stay.

An offer is needed only where the administrator has set move = "offered". To offer single programs,
start them with mosixctl run, or give them a rule with move = "offer" (see mosixctl rules). Rules
with move = "never" still hold.`),
		command("nooffer", api.OpNoOffer, "Withdraw the offer of your programs", "Undo mosixctl offer. Programs that are no longer offered come home."),
	}
}

// stayCommand returns mosixctl stay or nostay. Without a flag, root means the node and other users mean themselves.
func (a *app) stayCommand(op, short, long string) *cobra.Command {
	var user, system bool
	c := a.JSONFlag(&cobra.Command{Use: op + " [--user|--system]", Short: short, Long: long, Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error {
		if system || !user && os.Geteuid() == 0 {
			return a.owner(c, api.OwnerRequest{Op: op})
		}
		return a.userRules(c.Context(), op)
	}})
	c.Flags().BoolVar(&user, "user", false, "your own programs; the default for all users but root")
	c.Flags().BoolVar(&system, "system", false, "the programs of all users (root only); the default for root")
	c.MarkFlagsMutuallyExclusive("user", "system")
	return c
}

// offerSelf offers this process and its descendants to the balancer. Commands also run without an
// agent, so an error is ignored.
func (a *app) offerSelf(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, _ = a.Client().UserRules(ctx, api.RulesRequest{Op: api.OpOffer, PID: id.HomePID(os.Getpid())})
}

func (a *app) userRules(ctx context.Context, op string) error {
	ctx, cancel := console.Interruptible(ctx)
	defer cancel()
	u, err := a.Client().UserRules(ctx, api.RulesRequest{Op: op})
	err = console.Show(a.App, u, err, func(u api.UserRules) error {
		var b strings.Builder
		fmt.Fprintf(&b, "The programs of %s on %s %s.\n", console.Printable(u.User), console.Printable(string(u.Node)), fate(u))
		if op == api.OpShow {
			printRules(&b, u)
		}
		if u.Moved > 0 {
			fmt.Fprintf(&b, "%s came home.\n", console.Count(u.Moved, "process"))
		}
		for _, x := range u.Left {
			fmt.Fprintf(&b, "%d is still away: %s\n", x.PID, console.Printable(x.Why))
		}
		_, err := fmt.Fprint(a.Out, b.String())
		for _, text := range u.Warnings {
			fmt.Fprintf(a.Err, "mosixctl: warning: %s: %s\n", console.Printable(u.File), console.Printable(text))
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case len(u.Left) > 0:
		return console.ExitWith(console.ExitFailed, errors.New(console.Count(len(u.Left), "process")+" could not be moved"))
	case op == api.OpShow && u.Error != "":
		return console.ExitWith(console.ExitFailed, errors.New(console.Printable(cmp.Or(u.File, "your rules")+": "+u.Error)))
	}
	return nil
}

// fate completes the sentence "The programs of the user".
func fate(u api.UserRules) string {
	switch {
	case u.Stay:
		return "stay at home; mosixctl nostay --user ends that"
	case u.Error != "":
		return "stay at home until the rules can be read; see mosixctl rules"
	case u.NodeStays:
		return "stay at home, because root keeps all programs there"
	case u.OnlyOffered && u.Offer:
		return "are offered, and may move unless a rule keeps them; mosixctl nooffer ends that"
	case u.OnlyOffered:
		return "move only if a rule or mosixctl run offers them; mosixctl offer offers all"
	}
	return "may move unless a rule keeps them; mosixctl stay --user keeps all at home"
}

func printRules(b *strings.Builder, u api.UserRules) {
	file := console.Printable(u.File)
	switch {
	case u.Error != "":
	case u.File == "":
		fmt.Fprintln(b, "The agent reads no rules file: user_rules is off, or you have no home directory of your own.")
	case !u.Exists:
		fmt.Fprintf(b, "%s: the agent finds no such file\n", file)
	default:
		fmt.Fprintf(b, "%s: valid, %s\n", file, console.Count(len(u.Rules), "rule"))
	}
	for _, r := range u.Rules {
		fmt.Fprintf(b, "  command = %q", r.Command)
		for _, key := range [][2]string{{"container", r.Container}, {"unit", r.Unit}, {"move", r.Move}, {"require", r.Require}, {"prefer", r.Prefer}, {"protect", r.Protect}} {
			if key[1] != "" {
				fmt.Fprintf(b, ", %s = %q", key[0], key[1])
			}
		}
		if r.Most > 0 {
			fmt.Fprintf(b, ", most = %d", r.Most)
		}
		fmt.Fprintln(b)
	}
}
