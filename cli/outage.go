package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

// sayOutages prints a line for each host that does not answer. The line has the deadline by which
// the unprotected processes on that host must come home.
func sayOutages(w io.Writer, ps []api.Process) {
	hosts, copied := map[id.Node]api.Process{}, map[id.Node]bool{}
	for _, p := range ps {
		if p.SilentSinceUnixMS == 0 {
			continue
		}
		if p.Protected() {
			p.ReturnsUntilUnixMS, copied[p.Where] = 0, true
		}
		if p.ReturnsUntilUnixMS >= hosts[p.Where].ReturnsUntilUnixMS {
			hosts[p.Where] = p
		}
	}
	at := func(ms int64) string { return time.UnixMilli(ms).Format(time.DateTime) }
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		line, rest := fmt.Sprintf("%s has not answered since %s.", host, at(hosts[host].SilentSinceUnixMS)), "Its processes"
		if copied[host] {
			line, rest = line+" Processes with a copy will continue at home.", "The others"
		}
		if until := hosts[host].ReturnsUntilUnixMS; until != 0 {
			line += fmt.Sprintf(" %s can come home until %s if it answers again; after that they are killed.", rest, at(until))
		}
		fmt.Fprintln(w, line)
	}
}
