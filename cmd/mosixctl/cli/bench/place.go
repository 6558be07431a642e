package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
)

// benchPlace describes the nodes on which a benchmark ran.
type benchPlace struct {
	Nodes  []benchNode `json:"nodes"`  // the home node comes first
	Kernel string      `json:"kernel"` // kernel release of the home node
}

type benchNode struct {
	Name     id.Node `json:"name"`
	CPUs     float64 `json:"cpus"`
	CPUModel string  `json:"cpu_model"`
}

// placeOf describes this node and the nodes named in others.
func placeOf(st api.Status, others ...id.Node) benchPlace {
	var p benchPlace
	for _, n := range st.Nodes {
		x := benchNode{n.Name, n.CPUs, n.CPUModel}
		switch {
		case n.Self:
			p.Nodes = slices.Insert(p.Nodes, 0, x)
		case slices.Contains(others, n.Name):
			p.Nodes = append(p.Nodes, x)
		}
	}
	if b, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		p.Kernel = strings.TrimSpace(string(b))
	}
	return p
}

// String returns the line about the hardware.
func (p benchPlace) String() string {
	var parts []string
	for _, n := range p.Nodes {
		var facts []string
		if n.CPUs > 0 { // 0 until the node has announced its processors
			facts = append(facts, console.Number(n.CPUs)+" CPU")
		}
		if n.CPUModel != "" {
			facts = append(facts, n.CPUModel)
		}
		parts = append(parts, fmt.Sprintf("%s: %s", n.Name, cmp.Or(strings.Join(facts, ", "), "unknown")))
	}
	return strings.Join(append(parts, "Linux "+cmp.Or(p.Kernel, "unknown")), "; ")
}

// benchStatus asks the agent for the nodes. It waits up to 3 s until each live node has announced
// its processors, because a new node does not do that at once.
func (a *app) benchStatus(ctx context.Context) (st api.Status, err error) {
	for range 30 {
		if st, err = a.Client().Status(ctx); err != nil {
			return st, err
		}
		if !slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return n.State == api.NodeAlive && n.CPUs == 0 }) {
			break
		}
		if err := wait(ctx, 100*time.Millisecond); err != nil {
			return st, err
		}
	}
	return st, nil
}

// benchTarget returns the live node with the given name. If the name is empty, it returns the least
// loaded other node.
func benchTarget(st api.Status, to string) (id.Node, error) {
	nodes := slices.DeleteFunc(slices.Clone(st.Nodes), func(n api.Node) bool {
		return n.Self || n.State != api.NodeAlive || to != "" && string(n.Name) != to
	})
	if len(nodes) == 0 {
		return "", errors.New("no other node is alive to take the program; see mosixctl status")
	}
	return slices.MinFunc(nodes, func(x, y api.Node) int { return cmp.Compare(x.Load, y.Load) }).Name, nil
}

// sameCommand returns the command line of c with the flags that the user has set. It appends the
// arguments in more.
func sameCommand(c *cobra.Command, more ...string) []string {
	args := []string{"bench", c.Name()}
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			args = append(args, "--"+f.Name+"="+strings.Trim(f.Value.String(), "[]")) // a list is printed in brackets
		}
	})
	return append(args, more...)
}

// benchLab returns the name of the lab that this process makes for a benchmark.
func benchLab() string { return fmt.Sprintf("bench-%d", os.Getpid()) }

// benchInLab runs mosixctl with args on the first node of a new lab, as an ordinary user. prepare
// may start more programs in the lab, and returns additional environment variables.
func (a *app) benchInLab(ctx context.Context, why error, o lab.Options, args []string, prepare func(*lab.Lab) (env []string, stop func(), err error)) (err error) {
	fmt.Fprintf(a.Err, "%v\nmeasuring in a new lab of %s instead\n", why, console.Count(o.Nodes, "node"))
	o.Name, o.Cancel = benchLab(), ctx.Done()
	l, err := lab.Up(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Down()) }()
	var as lab.As
	if prepare != nil {
		env, stop, err := prepare(l)
		if err != nil {
			return err
		}
		defer stop()
		as.Env = env
	}
	cmd := l.CommandContext(ctx, "n1", as, "mosixctl", args...)
	cmd.Stdout, cmd.Stderr = a.Out, a.Err
	if err := cmd.Run(); err != nil {
		a.Answered = a.JSON // the command in the lab has printed the JSON
		return fmt.Errorf("bench in the lab: %w", err)
	}
	return nil
}
