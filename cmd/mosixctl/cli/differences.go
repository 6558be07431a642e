package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/migrator/eligible"
	"mosix/node/api"
)

// sayDifferences prints which nodes have another kernel build or processor, and what this means for
// processes that move between them and this node.
func sayDifferences(w io.Writer, nodes []api.Node) {
	var kernels, portable []string
	var closed directions
	for _, n := range nodes {
		if n.OtherKernel {
			kernels = append(kernels, string(n.Name))
		}
		closed.add("from here to", "there", n, n.CPULacks)
		closed.add("to here from", "here", n, n.CPUAlsoHas)
		if n.CPUPortable {
			portable = append(portable, string(n.Name))
		}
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
	why := whyClosed(features, place)
	for i := range *ds {
		if d := &(*ds)[i]; d.way == way && d.model == n.CPUModel && d.why == why {
			d.nodes = append(d.nodes, string(n.Name))
			return
		}
	}
	*ds = append(*ds, direction{way, n.CPUModel, why, []string{string(n.Name)}})
}

// whyClosed turns the list of features from eligible.Closed into a short text. It merges all
// AVX-512 features into one name. place ("here" or "there") is where the features are missing.
func whyClosed(features []string, place string) string {
	var lacks, room []string
	add := func(list []string, name string) []string {
		if strings.HasPrefix(name, "avx512") {
			if _, place, ok := strings.Cut(name, " registers at "); ok {
				name = "AVX-512 registers at " + place
			} else {
				name = "AVX-512"
			}
		}
		if slices.Contains(list, name) {
			return list
		}
		return append(list, name)
	}
	for _, f := range features {
		if set, ok := strings.CutPrefix(f, eligible.NoRoom); ok {
			room = add(room, set)
		} else {
			lacks = add(lacks, f)
		}
	}
	var out []string
	if len(lacks) > 0 {
		out = append(out, "no "+some(lacks)+" "+place)
	}
	if len(room) > 0 {
		out = append(out, "programs have no room for the registers of "+some(room))
	}
	return strings.Join(out, "; ")
}

// some joins names with commas. It lists at most 12, and says how many more there are.
func some(names []string) string {
	const most = 12
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
