package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/doctor"
	"mosix/internal/id"
	"mosix/node/api"
)

// clusterReport is the output of doctor -A --json.
type clusterReport struct {
	OK    bool         `json:"ok"` // no node has a problem
	Nodes []nodeReport `json:"nodes"`
}

// nodeReport has the findings about one node, or says why there are none.
type nodeReport struct {
	Node     id.Node          `json:"node"`
	State    string           `json:"state"`
	Version  string           `json:"version,omitempty"`
	OK       bool             `json:"ok"`              // the node was checked, and no finding is a problem
	Error    string           `json:"error,omitempty"` // why the node was not checked
	Findings []doctor.Finding `json:"findings"`
	Routes   []doctor.Route   `json:"routes,omitempty"`
}

// examineCluster checks each admitted machine. local has the facts of this node.
func (a *app) examineCluster(ctx context.Context, local doctor.Facts) (clusterReport, error) {
	st, err := a.Client().Admitted(ctx)
	if err != nil {
		return clusterReport{}, err
	}
	checked := askNodes(slices.Collect(maps.Keys(local.Peers)), func(n id.Node) nodeReport {
		f, err := a.factsOfPeer(ctx, local, n)
		if err != nil {
			return nodeReport{Version: f.Self.Version, Error: err.Error()}
		}
		return nodeReport{Version: f.Self.Version, Findings: doctor.Examine(f), Routes: doctor.Routes(f)}
	})
	checked[local.Self.Node] = nodeReport{Version: local.Self.Version, Findings: doctor.Examine(local), Routes: doctor.Routes(local)}
	out := clusterReport{OK: true}
	for _, n := range st.Nodes {
		r, alive := checked[n.Name]
		if !alive || n.Name == local.Self.Node && !n.Self {
			r = nodeReport{Error: "it does not take part now"}
		}
		r.Node, r.State, r.Findings = n.Name, string(n.State), append([]doctor.Finding{}, r.Findings...)
		r.OK = r.Error == "" && !hasProblem(r.Findings)
		out.OK = out.OK && !hasProblem(r.Findings)
		out.Nodes = append(out.Nodes, r)
	}
	return out, nil
}

// factsOfPeer returns the facts of another node. It reuses the reports in local: if all nodes probed
// each other, the requests would grow with the square of their number.
func (a *app) factsOfPeer(ctx context.Context, local doctor.Facts, n id.Node) (f doctor.Facts, err error) {
	f.Self, f.Peers = local.Peers[n], map[id.Node]doctor.Report{local.Self.Node: local.Self}
	if f.Self.Err != nil {
		return f, f.Self.Err
	}
	for name, r := range local.Peers {
		if r.ProbeError, r.Closed = "", ""; name != n { // those probes concern the local node
			f.Peers[name] = r
		}
	}
	var ownerErr error
	f.Status, err = a.Client().At(n).Status(ctx)
	f.Owner, ownerErr = a.Client().At(n).Owner(ctx, api.OwnerRequest{Op: api.OpShow})
	return f, cmp.Or(err, ownerErr)
}

// printCluster prints a row for each node. The problems and the remarks about agents follow, each
// once, with the nodes that have it.
func (a *app) printCluster(c clusterReport) error {
	t := console.Table{Columns: []console.Column{{Title: "NODE"}, {Title: "STATE"}, {Title: "VERSION"}, {Title: "RESULT"}}}
	var shown []doctor.Finding
	nodes := map[doctor.Finding][]string{}
	for _, r := range c.Nodes {
		problems, remarks := 0, 0
		for _, f := range r.Findings {
			switch {
			case f.Problem:
				problems++
			case f.Topic == doctor.Agent:
				remarks++
			default:
				continue
			}
			if nodes[f] == nil {
				shown = append(shown, f)
			}
			nodes[f] = append(nodes[f], string(r.Node))
		}
		result := "ok"
		switch {
		case r.Error != "":
			result = "not checked: " + r.Error
		case problems > 0:
			result = console.Count(problems, "problem")
		case remarks > 0:
			result = "ok, " + console.Count(remarks, "remark")
		}
		t.Add(string(r.Node), r.State, cmp.Or(r.Version, "-"), result)
	}
	var b strings.Builder
	for _, f := range shown {
		fmt.Fprintf(&b, "\nOn %s:\n%s", console.Printable(strings.Join(nodes[f], ", ")), a.formatFinding(f))
	}
	if err := t.Print(a.Out, a.Width); err != nil {
		return err
	}
	_, err := fmt.Fprint(a.Out, b.String(), a.formatRoutes(c.Nodes))
	return err
}
