package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
)

// nodeFlag adds the flag --node to c. If the flag is set, app.client talks to the named node.
func (a *app) nodeFlag(c *cobra.Command) *cobra.Command {
	c.Flags().Func("node", "act on this `NODE`, with the rights that you have there", func(name string) error {
		if name == "" || a.Node != "" { // an empty name, as from an unset shell variable, must not select the local node
			return errors.New("want the name of one node")
		}
		a.Node = id.Node(name)
		return nil
	})
	_ = c.RegisterFlagCompletionFunc("node", func(c *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return a.completeNodes(c), cobra.ShellCompDirectiveNoFileComp
	}) // fails only if the flag does not exist
	return c
}

// allNodesFlag adds the flags --node and -A to c.
func (a *app) allNodesFlag(c *cobra.Command, all *bool) {
	a.nodeFlag(c).Flags().BoolVarP(all, "all-nodes", "A", false, "show all nodes of the cluster")
	c.MarkFlagsMutuallyExclusive("node", "all-nodes")
}

// orAtHome sends a request about a process to the local agent. If that agent refuses and the user
// has named a home, it sends the request to the home.
func orAtHome[T any](a *app, home id.Node, send func(c *control.Client, home id.Node) (T, error)) (T, error) {
	v, err := send(a.Client(), home)
	if answer, ok := errors.AsType[*control.AnswerError](err); ok && answer.Code < http.StatusInternalServerError && home != "" {
		return send(a.Client().At(home), "")
	}
	return v, err
}

// homeClient returns a client for the home of a process. If the home is the local node, the client
// does not use the relay.
func (a *app) homeClient(ctx context.Context, home id.Node) (*control.Client, error) {
	if home == "" {
		return a.Client(), nil
	}
	st, err := a.Client().Status(ctx)
	switch i := api.FindNode(st.Nodes, string(home)); {
	case err != nil:
		return nil, err
	case i < 0:
		return nil, console.Usagef("node %q: %w; mosixctl status lists the nodes", home, control.ErrNoNode)
	case st.Nodes[i].Self:
		return a.Client(), nil
	}
	return a.Client().At(home), nil
}

// missingError returns an error that names the nodes that did not answer, or nil if there are none.
func missingError(missing []api.Missing) error {
	var errs []error
	for _, m := range missing {
		errs = append(errs, fmt.Errorf("%s is missing from the list: %s", m.Node, console.Printable(m.Error)))
	}
	return errors.Join(errs...)
}

func liveNodes(st api.Status) (names []id.Node) {
	for _, n := range st.Nodes {
		if n.Self || n.IsUp() {
			names = append(names, n.Name)
		}
	}
	return names
}

// askNodes calls ask for each node. The agent limits the connections of a user, so at most 16 calls
// run at once.
func askNodes[T any](nodes []id.Node, ask func(id.Node) T) map[id.Node]T {
	var wg sync.WaitGroup
	answers, room := make([]T, len(nodes)), make(chan struct{}, 16)
	for i, n := range nodes {
		room <- struct{}{}
		wg.Go(func() {
			answers[i] = ask(n)
			<-room
		})
	}
	wg.Wait()
	out := map[id.Node]T{}
	for i, n := range nodes {
		out[n] = answers[i]
	}
	return out
}
