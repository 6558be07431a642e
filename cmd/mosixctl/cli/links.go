package cli

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/node/api"
)

// linkLines describes the measured links to live nodes, the fastest first. Nodes behind similar links
// share a line, which has the worst figures among them.
func linkLines(nodes []api.Node) (lines []string) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n api.Node) bool { return n.LinkBytesPerSecond == 0 || n.State != api.NodeAlive })
	slices.SortStableFunc(nodes, func(a, b api.Node) int { return cmp.Compare(b.LinkBytesPerSecond, a.LinkBytesPerSecond) })
	for len(nodes) > 0 {
		first := nodes[0]
		rate, trip, names := first.LinkBytesPerSecond, first.LinkRoundTripMS, []string{}
		nodes = slices.DeleteFunc(nodes, func(n api.Node) bool {
			const noiseMS = 0.5
			alike := 2*n.LinkBytesPerSecond >= first.LinkBytesPerSecond && math.Abs(n.LinkRoundTripMS-first.LinkRoundTripMS) <= noiseMS+first.LinkRoundTripMS/2
			if alike {
				rate, trip, names = n.LinkBytesPerSecond, max(trip, n.LinkRoundTripMS), append(names, string(n.Name))
			}
			return alike
		})
		slices.Sort(names)
		lines = append(lines, fmt.Sprintf("%s: %.0f Mbit/s, round trip %s", strings.Join(names, ", "), rate*8e-6, console.HumanMS(trip)))
	}
	return lines
}
