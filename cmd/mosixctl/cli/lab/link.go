package lab

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/lab/link"
)

const profileTable = `    PROFILE  ROUND TRIP  MBIT/S  LOSS   QUEUE   MTU
    gige     0.3 ms      1000    -      4 ms    1500
    fast     0.5 ms      100     -      20 ms   1500
    wifi     4 ± 3 ms    100     0.3%   50 ms   1500
    vpn      20 ms       30      -      100 ms  1280`

// labSwitchCommand is the hidden command that carries the frames of shaped links.
func labSwitchCommand() *cobra.Command {
	return &cobra.Command{
		Use:    lab.SwitchCommand + " LAB",
		Short:  "Run as the switch of a lab (used by lab up and lab link)",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE:   func(_ *cobra.Command, args []string) error { return lab.SwitchMain(args[0]) },
	}
}

// shapeFlags has the arguments of lab link that change the shape of a link.
type shapeFlags struct {
	given               func(flag string) bool
	profile             []string // empty, or one name
	rate, loss          string
	delay, stall, every time.Duration
}

func (f *shapeFlags) any() bool {
	return len(f.profile) > 0 || slices.ContainsFunc([]string{"delay", "rate", "loss", "stall", "every"}, f.given)
}

// apply returns s with the changes that the arguments ask for.
func (f *shapeFlags) apply(s link.Shape) (_ link.Shape, err error) {
	if len(f.profile) > 0 {
		if s, err = link.Profile(f.profile[0]); err != nil {
			return s, err
		}
	}
	if f.given("delay") {
		s.Delay, s.Jitter = f.delay, 0
	}
	if f.given("rate") {
		if s.Rate, err = link.ParseRate(f.rate); err != nil {
			return s, fmt.Errorf("--rate: %w", err)
		}
	}
	if f.given("loss") {
		if s.Loss, err = link.ParseLoss(f.loss); err != nil {
			return s, fmt.Errorf("--loss: %w", err)
		}
	}
	if f.given("stall") || f.given("every") {
		s.Stall, s.Every = f.stall, f.every
	}
	return s, s.Check()
}

func (l *labCommands) link() *cobra.Command {
	var cut, heal bool
	var flags shapeFlags
	c := &cobra.Command{
		Use:   "link A B [PROFILE]",
		Short: "Slow down, stall, cut or restore the network link between two nodes",
		Long: `Change the network link between two nodes, in both directions. Other links are not touched.

A profile replaces all settings of the link, and the profile none removes all limits. --delay, --rate,
--loss and --stall each change one setting and keep the others.

` + profileTable + `

--stall holds all packets for a time, as a Wi-Fi scan does. The stall begins at once, and the command
does not wait for its end. With --every it repeats until --stall 0.

--cut works like a pulled cable: all packets between the nodes are dropped, also those of open
connections. --heal restores the link, with the settings that it had.`,
		Example: `  mosixctl lab link n1 n2 wifi --loss 1%
  mosixctl lab link n1 n3 --delay 5ms --rate 50Mbit
  mosixctl lab link n1 n2 --stall 1s --every 5s
  mosixctl lab link n1 n2 --cut`,
		Args: cobra.RangeArgs(2, 3),
		RunE: func(c *cobra.Command, args []string) error {
			flags.given, flags.profile = c.Flags().Changed, args[2:]
			cutting := flags.given("cut") || flags.given("heal")
			switch {
			case cutting && flags.any():
				return console.Usagef("lab link: --cut and --heal cannot be combined with a profile or other settings; run two commands")
			case !cutting && !flags.any():
				return console.Usagef("lab link: want a profile, or at least one of the flags --delay, --rate, --loss, --stall, --cut and --heal")
			}
			if _, err := flags.apply(link.Shape{}); err != nil {
				return console.Usagef("lab link: %v", err)
			}
			it, err := lab.Open(l.name)
			if err != nil {
				return err
			}
			answer := struct {
				A     id.Node     `json:"a"`
				B     id.Node     `json:"b"`
				Cut   bool        `json:"cut"`
				Shape *link.Shape `json:"shape,omitempty"`
			}{A: labNode(args[0]), B: labNode(args[1]), Cut: cut}
			said := "is restored"
			if cut {
				said = "is cut"
			}
			if cutting {
				err = it.Link(answer.A, answer.B, cut)
			} else if answer.Shape, answer.Cut, err = reshape(it, answer.A, answer.B, &flags); err == nil {
				said = "has " + answer.Shape.String()
				if answer.Cut {
					said += "; it stays cut until --heal"
				}
			}
			if err != nil {
				return fmt.Errorf("lab link: %w", err)
			}
			return l.answer(c.OutOrStdout(), answer, func() error {
				_, err := fmt.Fprintf(c.OutOrStdout(), "The link between %s and %s %s.\n", answer.A, answer.B, said)
				return err
			})
		},
	}
	f := c.Flags()
	f.DurationVar(&flags.delay, "delay", 0, "constant delay in each direction, such as 10ms; the round trip is twice as long")
	f.StringVar(&flags.rate, "rate", "", "rate in each direction, such as 100Mbit; 0 for no limit")
	f.StringVar(&flags.loss, "loss", "", "share of packets that are lost in each direction, such as 1%")
	f.DurationVar(&flags.stall, "stall", 0, "hold all packets for this time; 0 ends the stalls")
	f.DurationVar(&flags.every, "every", 0, "repeat the stall with this period")
	f.BoolVar(&cut, "cut", false, "drop all packets between the two nodes")
	f.BoolVar(&heal, "heal", false, "let packets through again")
	c.MarkFlagsMutuallyExclusive("cut", "heal")
	return l.asJSON(c)
}

// reshape applies flags to the link between a and b. It returns the new shape, and whether the link
// is cut.
func reshape(it *lab.Lab, a, b id.Node, flags *shapeFlags) (_ *link.Shape, cut bool, err error) {
	status, err := it.Status()
	if err != nil {
		return nil, false, err
	}
	s, err := flags.apply(status.Links.Between(a, b))
	if err != nil {
		return nil, false, err
	}
	cut = slices.ContainsFunc(status.Nodes, func(n lab.NodeStatus) bool { return n.Name == a && slices.Contains(n.CutFrom, b) })
	return &s, cut, it.Shape(a, b, s)
}

// sayLinks prints a line for each link that has a shape.
func sayLinks(w io.Writer, links lab.Links) {
	if links.Profile != "" {
		fmt.Fprintf(w, "Links are %s: %v.\n", links.Profile, links.Shape)
	}
	for _, p := range links.Pairs {
		fmt.Fprintf(w, "The link between %s and %s has %v.\n", p.A, p.B, p.Shape)
	}
}
