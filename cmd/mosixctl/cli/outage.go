package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

// sayOutages prints a line for each host that does not answer. The line has the deadline by which
// the processes on that host must come home.
func sayOutages(w io.Writer, ps []api.Process) {
	hosts := map[id.Node]api.Process{}
	for _, p := range ps {
		if p.SilentSinceUnixMS != 0 && p.ReturnsUntilUnixMS >= hosts[p.Where].ReturnsUntilUnixMS {
			hosts[p.Where] = p
		}
	}
	at := func(ms int64) string { return time.UnixMilli(ms).Format(time.DateTime) }
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		fmt.Fprintf(w, "%s has not answered since %s. Its processes can come home until %s if it answers again; after that they are killed.\n",
			host, at(hosts[host].SilentSinceUnixMS), at(hosts[host].ReturnsUntilUnixMS))
	}
}

// sayShortages prints a line for each process that waits for memory at home.
func sayShortages(w io.Writer, ps []api.Process) {
	for _, p := range ps {
		for _, r := range p.Refusals {
			if r.What == api.RefusalHomeMemory {
				fmt.Fprintf(w, "Process %d: %s\n", p.PID, console.Printable(r.Why))
			}
		}
	}
}
