package cli

import (
	"fmt"
	"io"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/doctor"
	"mosix/node/api"
)

// sayDifferences prints which nodes have another kernel build or processor, and what this means for
// processes that move between them and this node.
func sayDifferences(w io.Writer, nodes []api.Node) {
	var kernels, portable, old []string
	var closed directions
	for _, n := range nodes {
		if n.OldKernel {
			old = append(old, string(n.Name))
		}
		if n.OtherKernel {
			kernels = append(kernels, string(n.Name))
		}
		closed.add("from here to", "there", n, n.CPULacks)
		closed.add("to here from", "here", n, n.CPUAlsoHas)
		if n.CPUPortable {
			portable = append(portable, string(n.Name))
		}
	}
	if len(old) > 0 {
		fmt.Fprintf(w, "Only homes: %s. Their processes can leave, but guests need Linux 5.19 and user namespaces.\n", some(old))
	}
	if len(kernels) > 0 {
		fmt.Fprintf(w, "Other kernel builds: %s. After a move between them and this node, a process needs a system call to read a clock.\n",
			some(kernels))
	}
	if len(closed) == 0 {
		return
	}
	fmt.Fprintln(w, "The processors differ too much for these moves:")
	for _, d := range closed {
		fmt.Fprintf(w, "  %s %s (%s): %s\n", d.way, some(d.nodes), console.Printable(d.model), console.Printable(d.why))
	}
	if len(portable) > 0 {
		fmt.Fprintf(w, "Programs started with mosixctl run --portable can move between this node and %s.\n", some(portable))
	}
}

// direction describes moves that the processors do not allow. They go from this node to all nodes
// with one processor model, or the other way.
type direction struct {
	way, model, why string
	nodes           []string
}

type directions []direction

func (ds *directions) add(way, place string, n api.Node, features []string) {
	if len(features) == 0 {
		return
	}
	why := doctor.WhyClosed(features, place)
	for i := range *ds {
		if d := &(*ds)[i]; d.way == way && d.model == n.CPUModel && d.why == why {
			d.nodes = append(d.nodes, string(n.Name))
			return
		}
	}
	*ds = append(*ds, direction{way, n.CPUModel, why, []string{string(n.Name)}})
}

// some joins names with commas. It lists at most 12, and says how many more there are.
func some(names []string) string { return doctor.Some(names, 12) }
