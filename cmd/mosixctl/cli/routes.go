package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/charmbracelet/x/ansi"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/doctor"
)

// formatRoutes says which nodes can send processes to which. Closed pairs with one reason stand together.
func (a *app) formatRoutes(nodes []nodeReport) string {
	var reasons []doctor.Route // without To
	pairs, open, all := map[doctor.Route][]string{}, 0, 0
	for _, n := range nodes {
		hosts := map[doctor.Route][]string{}
		for _, r := range n.Routes {
			to := string(r.To)
			if r.To = ""; !slices.Contains(reasons, r) {
				reasons = append(reasons, r)
			}
			hosts[r] = append(hosts[r], to)
		}
		for r, names := range hosts {
			pairs[r] = append(pairs[r], fmt.Sprintf("%s -> %s", n.Node, strings.Join(names, ", ")))
		}
		open, all = open+len(hosts[doctor.Route{Open: true}]), all+len(n.Routes)
	}
	switch all {
	case 0:
		return ""
	case open:
		return "\nNo pair of the checked nodes is known to be closed to processes.\n"
	}
	var b strings.Builder
	say := func(indent string, lines ...string) {
		for _, line := range lines {
			fmt.Fprintln(&b, indent+strings.ReplaceAll(ansi.Wrap(console.Printable(line), a.Width-len(indent), ""), "\n", "\n"+indent))
		}
	}
	say("", "", fmt.Sprintf("%d of %d pairs are open (home -> host).", open, all))
	say("  ", pairs[doctor.Route{Open: true}]...)
	for _, r := range reasons {
		if !r.Open {
			say("", "", "Closed: "+r.Why)
			say("  ", append(pairs[r], r.Remedy)...)
		}
	}
	return b.String()
}
