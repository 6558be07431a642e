package doctor

import (
	"fmt"
	"slices"
	"strings"

	"mosix/internal/id"
	"mosix/migrator/eligible"
	"mosix/node/api"
)

// Route says whether processes of one node can move to another one now.
type Route struct {
	To     id.Node `json:"to"`
	Open   bool    `json:"open"`
	Why    string  `json:"why,omitempty"`
	Remedy string  `json:"remedy,omitempty"`
}

// Routes returns the routes from the examined node to each other live one.
func Routes(f Facts) (routes []Route) {
	for _, n := range f.Status.Nodes {
		if r, alive := f.Peers[n.Name]; alive {
			why, remedy := f.obstacle(n, r)
			routes = append(routes, Route{n.Name, why == "", why, remedy})
		}
	}
	return routes
}

// obstacle returns the most lasting reason why no process moves to the node n, whose report is r.
func (f Facts) obstacle(n api.Node, r Report) (why, remedy string) {
	const portable = "Start programs with mosixctl run --portable."
	const mixed = "If results may differ, " + eligible.Remedy + "."
	const faulting = " Or give the host CPUID faulting: Intel has it, and Zen 4 or later from Linux 6.17."
	differ := fmt.Sprintf("The processors differ: %s.", WhyClosed(n.CPULacks, "on the host"))
	switch {
	case len(f.Self.Lacks)+len(r.Lacks) > 0:
		return fmt.Sprintf("A kernel lacks %s.", list(slices.Concat(f.Self.Lacks, r.Lacks))), "Run sudo mosixctl check on both."
	case n.OldKernel:
		return "The host's kernel cannot have guests.", "Install Linux 5.19 or later there, and keep user.max_user_namespaces above 0."
	case slices.Contains(n.CPULacks, eligible.OtherKind):
		return "The processors differ, and home has same_processor = true.", "Remove that line if the last bits of results may differ."
	case slices.Contains(n.CPULacks, eligible.OtherVendor):
		return differ, mixed
	case slices.Contains(n.CPULacks, eligible.NoFaulting):
		return differ, mixed + faulting
	case len(n.CPULacks) > 0 && n.CPUNeedsFaulting:
		return differ, portable + faulting
	case len(n.CPULacks) > 0 && n.CPUPortable:
		return differ, portable
	case len(n.CPULacks) > 0:
		return differ, "Start such jobs on the host."
	case n.Unreachable || r.Closed != "":
		return "Home cannot connect to the host.", "Run mosixctl doctor there; it prints the command for the firewall."
	case n.TakesNoGuests:
		return strings.TrimSuffix("The host takes no guests now: "+strings.Join(n.WhyClosed(), ", "), ": ") + ".", "Run mosixctl owner there."
	case r.Full != "":
		return fmt.Sprintf("The host takes no more guests: %s.", r.Full), "Raise that limit in its mosixd.toml."
	}
	return "", ""
}

// otherBits names the nodes to which processes do not move because their results could differ there.
func (fs *findings) otherBits(f Facts) {
	names := f.peers(func(n api.Node) bool {
		return slices.Contains(n.CPULacks, eligible.OtherVendor) || slices.Contains(n.CPULacks, eligible.NoFaulting)
	})
	if len(names) > 0 {
		fs.remark(Departures, "other-bits", "mosixctl doctor -A", "Results could differ on the processors of %s. To use them, %s.", list(names), eligible.Remedy)
	}
}

// WhyClosed turns the list of features from eligible.Closed into a short text. It merges all
// AVX-512 features into one name. place is where the features are missing.
func WhyClosed(features []string, place string) string {
	if len(features) == 1 && eligible.WhyBarred(features[0]) != "" {
		return eligible.WhyBarred(features[0])
	}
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
		out = append(out, "no "+Some(lacks, 12)+" "+place)
	}
	if len(room) > 0 {
		out = append(out, "programs have no room for the registers of "+Some(room, 12))
	}
	return strings.Join(out, "; ")
}
