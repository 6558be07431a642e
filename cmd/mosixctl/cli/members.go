package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

func (a *app) clusterNodes() *cobra.Command {
	return a.JSONFlag(&cobra.Command{
		Use:   "nodes",
		Short: "List the admitted machines, also those that are off",
		Long: `List the machines that were admitted to the cluster, also those that are off. * marks this node. ADMITS
marks nodes that can admit and remove others. A machine is listed until it leaves or is removed. One
that was admitted by "cluster admit" is listed after its agent has run once.

CERTIFICATE is the date until which the node's certificate is valid. If a node that admits others is
online, certificates are renewed before that. VERSION is that of the node's agent, if it answers.

No STATE means that a machine has left the cluster: "left" says that its agent was stopped, as for a
reboot, and "dead" that it has stopped answering. Later both become "off".`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			st, err := a.Client().Admitted(c.Context())
			a.addVersions(c.Context(), st)
			return console.Show(a.App, st, err, a.printAdmitted)
		},
	})
}

// addVersions asks the live nodes of st for their versions, and writes them into st.Nodes.
func (a *app) addVersions(ctx context.Context, st api.Status) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	versions := askNodes(liveNodes(st), func(n id.Node) string {
		h, _ := a.Client().At(n).Health(ctx, "") // a node that does not answer is listed without a version
		return h.Version
	})
	for i, n := range st.Nodes {
		if n.Self || n.IsUp() { // a machine that is off may have the same name
			st.Nodes[i].Version = versions[n.Name]
		}
	}
}

// explainLeft says on standard error what the state "left" means, if a node has it. The word itself
// stays, because scripts match it.
func (a *app) explainLeft(nodes []api.Node) {
	var stopped []id.Node
	for _, n := range nodes {
		if n.State == api.NodeLeft {
			stopped = append(stopped, n.Name)
		}
	}
	if len(stopped) > 0 {
		fmt.Fprintf(a.Err, "mosixctl: still in the cluster: %s. \"left\" only says that the agent was stopped, as for a reboot\n", nodeNames(stopped))
	}
}

func (a *app) printAdmitted(st api.Status) error {
	t := console.Table{Columns: []console.Column{{Title: " "}, {Title: "NODE"}, {Title: "STATE"}, {Title: "ADMITS"}, {Title: "CERTIFICATE"}, {Title: "ADDRESS"}, {Title: "LAST SEEN"}, {Title: "VERSION"}}}
	var short []id.Node
	for _, n := range st.Nodes {
		self, admits, end, seen := " ", "-", "-", "-"
		if n.Self {
			self = "*"
		}
		if n.Admits {
			admits = "yes"
		}
		if n.CertificateEndUnixMS != 0 {
			end = time.UnixMilli(n.CertificateEndUnixMS).Format(time.DateOnly)
		}
		if n.IsUp() {
			seen = "now"
		} else if n.LastSeenUnixMS != 0 {
			seen = time.UnixMilli(n.LastSeenUnixMS).Format("2006-01-02 15:04")
		}
		if n.Admits && n.LastSeenUnixMS != 0 && (n.AdmitsWith == api.WithShortWarrant || n.AdmitsWith == "") {
			short = append(short, n.Name)
		}
		t.Add(self, string(n.Name), n.State, admits, end, n.Address, seen, cmp.Or(n.Version, "-"))
	}
	if len(short) > 0 {
		defer fmt.Fprintf(a.Err, "mosixctl: a promotion by an earlier release ends within a year. It lasts once the promoted node and the first machine "+
			"have both run this release at the same time. This may concern: %s\n", nodeNames(short))
	}
	defer a.explainLeft(st.Nodes)
	return t.Print(a.Out, a.Width)
}

// nodeNames returns the names, separated by commas.
func nodeNames(nodes []id.Node) string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = console.Printable(string(n))
	}
	return strings.Join(names, ", ")
}

// printRecertified says what became of the certificates that a removed node had signed.
func (a *app) printRecertified(r api.Removed) {
	if len(r.Recertified) > 0 {
		fmt.Fprintf(a.Out, "It had signed the certificates of these nodes, which got new ones: %s.\n", nodeNames(r.Recertified))
	}
	if len(r.MustJoin) > 0 {
		fmt.Fprintf(a.Out, "These nodes are off, and have lost the certificates that it had signed: %s.\n"+
			"Run on each of them: sudo mosixctl cluster join --replace\n", nodeNames(r.MustJoin))
	}
}

func (a *app) clusterRemove() *cobra.Command {
	var req api.RemoveRequest
	c := a.JSONFlag(&cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from the cluster",
		Long: `Remove a node from the cluster. All other nodes refuse it within seconds, also if it is off now and comes
back later. Processes have a minute to go home.

Run this as root on a node that can admit others. All tokens are revoked. The removed node can join
again with a new one.

The removal of a promoted node revokes the certificates that it has signed. Nodes that are on get new
ones first. The others are named, and must join again.

A machine with the key of the cluster's authority could admit itself again, so its removal is refused.
Move authority.key from its state directory to another node first.`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			req.Node = id.Node(args[0])
			r, err := a.Client().Remove(c.Context(), req)
			return console.Show(a.App, r, err, func(r api.Removed) error {
				fmt.Fprintf(a.Out, "%s was removed from the cluster.\n", r.Node)
				a.printRecertified(r)
				return nil
			})
		},
	})
	c.Flags().BoolVar(&req.Unseen, "unseen", false, "also if this node does not know the other one, because it has been off for long")
	c.Flags().BoolVar(&req.KeyDestroyed, "key-destroyed", false, "also if the node had the authority's key: you know that it has no copy left")
	return c
}

func (a *app) clusterPromote() *cobra.Command {
	return a.JSONFlag(&cobra.Command{
		Use:   "promote NODE",
		Short: "Let another node admit and remove machines, too",
		Long: `Let another node admit and remove machines, too. So the cluster does not depend on one node. Run this as
root on the node where the cluster was made. The key of the cluster's authority stays there: the other
node signs with its own key, and has a warrant for it. The warrant lasts until that node is removed.
So a promoted node renews certificates for years without the first machine. It cannot promote others.

Nodes with a release that does not know this command do not accept machines that such a node has
admitted. So update all nodes first.`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			r, err := a.Client().Empower(c.Context(), api.EmpowerRequest{Node: id.Node(args[0])})
			return console.Show(a.App, r, err, func(r api.Empowered) error {
				fmt.Fprintf(a.Out, "%s can now admit and remove machines.\n", r.Node)
				return nil
			})
		},
	})
}
