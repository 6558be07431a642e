package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

// ownerCommands returns the commands with which the owner controls guests and moves on this
// machine.
func (a *app) ownerCommands() []*cobra.Command {
	simple := func(use, op, short, long string) *cobra.Command {
		return a.JSONFlag(&cobra.Command{Use: use, Short: short, Long: long, Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error {
			return a.owner(c, api.OwnerRequest{Op: op})
		}})
	}
	lock := func(use, op, short string) *cobra.Command {
		return a.JSONFlag(&cobra.Command{Use: use + " PROCESS...", Short: short, Long: short + ".\n\n" + processHelp, Args: cobra.MinimumNArgs(1), RunE: func(c *cobra.Command, args []string) error {
			return a.eachProcess(c.Context(), args, func(p id.Process) error { return a.lock(c.Context(), op, p) })
		}})
	}
	all := []*cobra.Command{
		a.blockCommand(),
		simple("unblock", api.OpUnblock, "Take guests again", `Undo mosixctl block or mosixctl evacuate: take guests again, within guest_hours. Without sudo, the
person at the machine can end a user's mosixctl block --for, unless root has blocked the node too.`),
		simple("expel", api.OpExpel, "Send all guests home", `Send all guests to their homes, eight at a time, and wait until they are gone. Their homes may move
them again, also back to this node; mosixctl block prevents that. After Ctrl-C, guests that have
not started to move stay here. Root only.`),
		simple("bring", api.OpBring, "Bring all processes of this node home", `Bring all processes of this node home, eight at a time, and wait until they are here. After Ctrl-C,
processes that have not started to move stay where they are. Root only.`),
		a.evacuateCommand(),
		a.stayCommand(api.OpStay, "Keep your programs at home; as root, those of all users", `Keep the balancer from sending programs away from this node, also after a reboot. mosixctl migrate and
run --on still move them.

For an ordinary user, or with --user, this holds for your own programs. Those that are away come home.
mosixctl rules shows your choice.

For root, or with --system, it holds for all users. Processes that are away stay there until
mosixctl bring.`),
		a.stayCommand(api.OpNoStay, "Undo mosixctl stay", "Undo mosixctl stay: the balancer may send your programs away again. For root, or with --system, this undoes the stay of the whole node; the choices of users remain."),
		lock("lock", api.OpLock, "Keep the balancer from moving a process and its later children"),
		lock("unlock", api.OpUnlock, "Let the balancer move a locked process again"),
		a.JSONFlag(&cobra.Command{
			Use: "setspeed NUMBER", Short: "Set how fast a processor of this node is", Args: cobra.ExactArgs(1),
			Long: "Set how fast a processor of this node is, compared with a standard processor (1). The value is kept after a restart. 0 lets mosixd measure it. Root only.",
			RunE: func(c *cobra.Command, args []string) error {
				v, err := strconv.ParseFloat(args[0], 64)
				if err != nil || !(v >= 0) {
					return console.ExitWith(console.ExitUsage, fmt.Errorf("%q is not a speed: want a number, such as 1.5, or 0", args[0]))
				}
				return a.owner(c, api.OwnerRequest{Op: api.OpSetSpeed, Speed: v})
			},
		}),
		a.JSONFlag(&cobra.Command{
			Use: "owner [here|gone|auto]", Short: "Show or set whether the owner is at the machine", Args: cobra.MaximumNArgs(1), ValidArgs: []string{api.OpHere, api.OpGone, api.OpAuto},
			Long: `Show whether the owner is at the machine, and the other settings of this node. While the owner is
there, the node takes no guests, and guests that are here stop at once and leave.

With auto (the default), mosixd detects the owner by logind sessions and input devices. here and
gone set the state by hand, until you change it again. Only root can set it.`,
			RunE: func(c *cobra.Command, args []string) error {
				op := api.OpShow
				if len(args) == 1 {
					if op = args[0]; op != api.OpHere && op != api.OpGone && op != api.OpAuto {
						return console.ExitWith(console.ExitUsage, fmt.Errorf("%q: want here, gone or auto", op))
					}
				}
				return a.owner(c, api.OwnerRequest{Op: op})
			},
		}),
	}
	for _, c := range all {
		a.nodeFlag(c)
	}
	return all
}

func (a *app) blockCommand() *cobra.Command {
	var d time.Duration
	c := a.JSONFlag(&cobra.Command{
		Use: "block [--for TIME]", Short: "Take no guests, or send them away for some hours", Args: cobra.NoArgs,
		Long: `Take no new guests, also after a restart. Guests that are here stay; mosixctl expel sends them home.
Root only.

With --for, guests stop at once and leave, and the node takes none for that time, also after a
reboot. The person at the machine needs no sudo for this; a session over ssh does not count.
mosixctl unblock ends it early.`,
		Example: "  mosixctl block --for 3h",
		RunE: func(c *cobra.Command, _ []string) error {
			if !c.Flags().Changed("for") {
				return a.owner(c, api.OwnerRequest{Op: api.OpBlock})
			}
			if d < time.Second || d > api.LongestPause {
				return console.Usagef("--for %v: want 1s to %.0fh; for longer, root can use mosixctl block without --for", d, api.LongestPause.Hours())
			}
			return a.owner(c, api.OwnerRequest{Op: api.OpPause, ForMS: d.Milliseconds()})
		},
	})
	c.Flags().DurationVar(&d, "for", 0, "send guests away for `TIME`, such as 3h or 1h30m; at most 24h")
	return c
}

// lock sends api.OpLock or api.OpUnlock to the home of a process.
func (a *app) lock(ctx context.Context, op string, p id.Process) error {
	agent, err := a.homeClient(ctx, p.Home)
	if err != nil {
		return err
	}
	st, err := agent.Owner(ctx, api.OwnerRequest{Op: op, PID: p.PID})
	return console.Show(a.App, st, err, func(api.OwnerState) error { return nil })
}

func (a *app) owner(c *cobra.Command, req api.OwnerRequest) error {
	ctx, cancel := console.Interruptible(c.Context())
	defer cancel()
	st, err := a.Client().Owner(ctx, req)
	if err != nil {
		return err
	}
	if a.JSON {
		if err := a.PrintJSON(st); err != nil {
			return err
		}
	} else {
		printOwner(a.Out, req.Op, st)
	}
	if len(st.Left) > 0 {
		return console.ExitWith(console.ExitFailed, errors.New(console.Count(len(st.Left), "process")+" could not be moved"))
	}
	return nil
}

func printOwner(w io.Writer, op string, st api.OwnerState) {
	for _, x := range st.Left {
		fmt.Fprintf(w, "%s stays: %s\n", id.Process{Home: x.Home, PID: x.PID}, console.Printable(x.Why))
	}
	switch op {
	case api.OpExpel, api.OpBring, api.OpEvacuate:
		fmt.Fprintf(w, "%s moved in %.1f s\n", console.Count(st.Moved, "process"), st.TookMS/1000)
	case api.OpPause, api.OpUnblock:
		if st.Recess != "" {
			fmt.Fprintf(w, "%s takes no guests: %s.\n", st.Node, console.Printable(st.Recess))
		}
	case api.OpShow:
		says := map[bool]string{true: "yes", false: "no"}
		fmt.Fprintf(w, "node       %s\nowner      %s", st.Node, map[bool]string{true: "at the machine", false: "not at the machine"}[st.Present])
		if st.Why != "" {
			fmt.Fprintf(w, " (%s)", console.Printable(st.Why))
		}
		fmt.Fprintf(w, "\nblocked    %s\nstay       %s\nspeed      %g\nguests     %d\naway       %d\n", says[st.Blocked], says[st.Stay], st.Speed, st.Guests, st.Away)
		if st.GuestHours != "" {
			fmt.Fprintf(w, "hours      %s\n", console.Printable(st.GuestHours))
		}
		if st.Recess != "" {
			fmt.Fprintf(w, "closed     %s\n", console.Printable(st.Recess))
		}
	}
}

// sayRecess says why and until when a node takes no guests, in the user's time zone. w.OpensUnixMS is set.
func sayRecess(node id.Node, w api.NodeWishes) string {
	why := "it is outside its guest_hours"
	if w.Paused && w.OffHours {
		why += ", and paused (mosixctl block --for)"
	} else if w.Paused {
		why = "it is paused (mosixctl block --for)"
	}
	return fmt.Sprintf("%s takes no guests before %s: %s.", console.Printable(string(node)), api.Minute(time.UnixMilli(w.OpensUnixMS)), why)
}
