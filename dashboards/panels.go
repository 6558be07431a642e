package dashboards

import (
	"fmt"

	"github.com/grafana/grafana-foundation-sdk/go/units"
)

// node is the legend of a series that describes one node.
const node = "{{instance}}"

// quantile returns a quantile of a histogram. The comparison drops the NaN of a time without events.
func quantile(q float64, histogram, window string) string {
	return fmt.Sprintf(`histogram_quantile(%g, sum by (le) (rate(%s_bucket{NODES}[%s]))) >= 0`, q, histogram, window)
}

// ofAgents keeps the series of mosixd. Other exporters have process_* and go_* too.
func ofAgents(expr string) string { return expr + ` and on (instance, job) mosix_node_info` }

var rows = []row{health, gains, load, moves, links, copies, calls, owners, agents}

var health = row{"Health", [][]panel{{
	{number, "Nodes alive", units.Short, "Highest number that one of the chosen nodes reports. A single node shares no work.",
		above("orange", 2, "green"), []query{{"alive", `max(mosix_members{NODES,state="alive"})`}}},
	{number, "Nodes suspect or dead", units.Short, "mosixctl status names them.",
		above("green", 1, "red"), []query{
			{"suspect", `max(mosix_members{NODES,state="suspect"})`},
			{"dead", `max(mosix_members{NODES,state="dead"})`}}},
	{number, "Processes away from home", units.Short, "Sum over the chosen nodes.",
		nil, []query{{"away", `sum(mosix_away{NODES})`}}},
	{number, "Away without a copy", units.Short, "These processes end if their host is lost. mosixctl explain PID says why one has no copy.",
		above("green", 1, "orange"), []query{{"unprotected", `sum(mosix_away_unprotected{NODES})`}}},
	{number, "On silent hosts", units.Short, "Processes whose host does not answer.",
		above("green", 1, "red"), []query{{"silent", `sum(mosix_away_silent{NODES})`}}},
	{number, "Lost in the last hour", units.Short, "Processes that ended with their host. mosixctl moves lists them.",
		above("green", 0.5, "red"), []query{{"lost", `round(sum(increase(mosix_moves_total{NODES,cause="lost"}[1h])))`}}},
}}}

var gains = row{"Gains", [][]panel{{
	{number, "Waiting time saved, in all", units.Seconds, "The estimate of mosixctl gains, less moves, calls and repeated work. A negative value is a loss.",
		above("red", 0, "green"), []query{{"saved", `sum(mosix_saved_seconds{NODES})`}}},
	{number, "Waiting time saved, in the time range", units.Seconds, "A negative value is a loss.",
		above("red", 0, "green"), []query{{"saved", `sum(delta(mosix_saved_seconds{NODES}[$__range]))`}}},
	{number, "CPU time borrowed, in the time range", units.Seconds, "CPU time that processes of the chosen nodes used on other nodes.",
		nil, []query{{"borrowed", `sum(increase(mosix_borrowed_cpu_seconds_total{NODES}[$__range]))`}}},
}, {
	{curves, "Waiting time saved by node", units.Seconds, "In all, for the processes of each home. A falling line is a loss.",
		above("red", 0, "green"), []query{{node, `mosix_saved_seconds{NODES}`}}},
	{curves, "CPUs borrowed", units.Short, "CPU seconds per second that the processes of a home use on other nodes.",
		nil, []query{{node, `rate(mosix_borrowed_cpu_seconds_total{NODES}[STEP])`}}},
	{curves, "CPUs lent", units.Short, "CPU seconds per second that the guests of a host use.",
		nil, []query{{node, `rate(mosix_lent_cpu_seconds_total{NODES}[STEP])`}}},
}}}

var load = row{"Load", [][]panel{{
	{curves, "Load by node", units.Short, "Ready processes per unit of capacity, measured over a period.",
		nil, []query{{node, `mosix_load{NODES}`}}},
	{curves, "Own and exported load", units.Short, "The own load rises slowly, so that a short peak causes no move. The exported load falls slowly, so that other nodes do not flood a node that has just become idle.",
		nil, []query{{node + " own", `mosix_load_mean{NODES}`}, {node + " exported", `mosix_load_exported{NODES}`}}},
	{curves, "Spread of load", units.Short, "Standard deviation of the load of the chosen nodes: 0 is an even cluster.",
		nil, []query{{"spread", `stddev(mosix_load{NODES})`}}},
}, {
	{curves, "Guests and processes away", units.Short, "Guests are processes of other nodes that run here. Processes away belong to this node and run elsewhere.",
		nil, []query{{node + " guests", `mosix_guests{NODES}`}, {node + " away", `mosix_away{NODES}`}}},
	{curves, "Free memory", units.PercentUnit, "Share of the node's memory.",
		above("red", 0.1, "orange"), []query{{node, `mosix_memory_free_bytes{NODES} / mosix_memory_total_bytes{NODES}`}}},
	{curves, "Capacity", units.Short, "CPUs times speed. It changes with a quota or a calibration.",
		nil, []query{{node, `mosix_capacity_cpus{NODES}`}}},
}}}

var moves = row{"Moves", [][]panel{{
	{number, "Moves in the last hour", units.Short, "Committed moves, counted at home.",
		nil, []query{{"moves", `round(sum(increase(mosix_moves_total{NODES,result="moved",direction=~"out|home"}[1h])))`}}},
	{number, "Freeze, 99th percentile", units.Seconds, "Time in which a moved process did not run, over the last hour.",
		above("green", 1, "orange"), []query{{"p99", quantile(0.99, "mosix_move_freeze_seconds", "1h")}}},
}, {
	{curves, "Moves by result and cause", units.OpsPerSecond, "Counted at home. After a failed move the process continues where it was.",
		nil, []query{{"{{result}}, {{cause}}", `sum by (result, cause) (rate(mosix_moves_total{NODES,direction=~"out|home"}[STEP])) > 0`}}},
	{curves, "Bytes carried", units.BytesPerSecondSI, "Process images, by direction.",
		nil, []query{{"{{direction}}", `sum by (direction) (rate(mosix_move_bytes_total{NODES}[STEP]))`}}},
}, {
	{buckets, "Freeze time", units.Seconds, "Time in which a moved process did not run.",
		nil, []query{{"{{le}}", `sum by (le) (increase(mosix_move_freeze_seconds_bucket{NODES}[STEP]))`}}},
	{curves, "Freeze and total time", units.Seconds, "Median and 95th percentile of committed moves.",
		nil, []query{
			{"freeze p50", quantile(0.5, "mosix_move_freeze_seconds", "STEP")},
			{"freeze p95", quantile(0.95, "mosix_move_freeze_seconds", "STEP")},
			{"total p50", quantile(0.5, "mosix_move_total_seconds", "STEP")},
			{"total p95", quantile(0.95, "mosix_move_total_seconds", "STEP")}}},
	{curves, "Precopy rounds", units.Short, "Mean per committed move.",
		nil, []query{{node, `(rate(mosix_move_precopy_rounds_sum{NODES}[STEP]) / rate(mosix_move_precopy_rounds_count{NODES}[STEP])) >= 0`}}},
}, {
	{curves, "Why processes stayed", units.OpsPerSecond, "Refusals by kind. mosixctl explain PID shows those of one process.",
		nil, []query{{"{{what}}", `topk(10, sum by (what) (rate(mosix_refusals_total{NODES}[STEP])))`}}},
	{curves, "The balancer's decisions", units.OpsPerSecond, "Once per period: stay, or move a process.",
		nil, []query{{"{{outcome}}", `sum by (outcome) (rate(mosix_balancer_decisions_total{NODES}[STEP]))`}}},
	{curves, "Candidates and locked", units.Short, "Processes that the balancer may move now, and processes that came home and stay there for a while.",
		nil, []query{{"candidates", `sum(mosix_candidates{NODES})`}, {"locked", `sum(mosix_locked{NODES})`}}},
}}}

var links = row{"Links", [][]panel{{
	{curves, "Bandwidth of the slowest links", units.BytesPerSecondSI, "As the agents have measured it. Below the line, 100 Mbit/s, large processes tend to stay at home.",
		above("red", 100e6/8, "orange"), []query{{node + " to {{node}}", `bottomk(10, mosix_link_bytes_per_second{NODES})`}}},
	{curves, "Round trip of the slowest links", units.Seconds, "Each system call that goes home takes at least this time.",
		above("green", 0.005, "orange"), []query{{node + " to {{node}}", `topk(10, mosix_link_round_trip_seconds{NODES})`}}},
}, {
	{curves, "What limits a home", units.Short, "Number of homes. Copies, calls or moves fill the link, the agent needs the CPUs, or memory for copies is short. mosixctl why-not PID says what would help.",
		nil, []query{{"{{what}}", `sum by (what) (mosix_home_limit{NODES})`}}},
	{curves, "Use of a home's link", units.PercentUnit, "By its processes on other nodes, without moves. Copies that can wait stay below the line.",
		above("green", 0.8, "orange"), []query{{node + " {{cause}}", `mosix_home_link_ratio{NODES}`}}},
}}}

var copies = row{"Copies and takeovers", [][]panel{{
	{number, "Takeovers in the last hour", units.Short, "Processes that lost their host, and continued at home from their copy.",
		above("green", 0.5, "orange"), []query{{"takeovers", `round(sum(increase(mosix_takeovers_total{NODES}[1h])))`}}},
	{number, "Work repeated in the last hour", units.Seconds, "Work since the last copy, which a process does again after a takeover.",
		above("green", 600, "orange"), []query{{"repeated", `sum(increase(mosix_takeover_repeated_seconds_total{NODES}[1h]))`}}},
}, {
	{curves, "Takeovers by node", units.Short, "Takeovers of the last hour, for each home.",
		nil, []query{{node, `round(increase(mosix_takeovers_total{NODES}[1h]))`}}},
	{curves, "Guests stopped for copies", units.PercentUnit, "Share of the time for which guests stand still, summed over the guests of a host.",
		above("green", 0.1, "orange"), []query{{node + " {{kind}}", `rate(mosix_copy_stop_seconds_sum{NODES}[STEP])`}}},
	{curves, "Copies", units.OpsPerSecond, "A system call with an effect forces a copy.",
		nil, []query{{node + " {{kind}}", `rate(mosix_copy_stop_seconds_count{NODES}[STEP])`}}},
	{curves, "Bytes of copies", units.BytesPerSecondSI, "What each host sends to the homes of its guests.",
		nil, []query{{node + " {{kind}}", `rate(mosix_copy_bytes_total{NODES}[STEP])`}}},
}}}

var calls = row{"Guests' calls", [][]panel{{
	{curves, "Forwarded calls", units.OpsPerSecond, "System calls that home has made for guests.",
		nil, []query{{"{{call}}", `topk(12, sum by (call) (rate(mosix_forwarded_call_seconds_count{NODES}[STEP])))`}}},
	{curves, "Mean time of a forwarded call", units.Seconds, "Includes waiting: a blocked read counts until its data arrives.",
		nil, []query{{"{{call}}", `topk(12, (sum by (call) (rate(mosix_forwarded_call_seconds_sum{NODES}[STEP])) / sum by (call) (rate(mosix_forwarded_call_seconds_count{NODES}[STEP]))) >= 0)`}}},
	{curves, "Came home for", units.OpsPerSecond, "System calls for which a guest had to come home.",
		nil, []query{{"{{call}}", `topk(12, sum by (call) (rate(mosix_come_homes_total{NODES}[STEP])))`}}},
}}}

var owners = row{"Owners", [][]panel{{
	{curves, "Time until guests have left", units.Seconds, "From the owner's return. Median and 99th percentile of the last hour; empty if no owner came back.",
		above("green", 5, "orange"), []query{
			{"median", quantile(0.5, "mosix_owner_return_seconds", "1h")},
			{"99th percentile", quantile(0.99, "mosix_owner_return_seconds", "1h")}}},
	{curves, "Guests when the owner came back", units.Short, "Guests of the last hour that went, and that were left on the machine.",
		nil, []query{{"{{outcome}}", `round(sum by (outcome) (increase(mosix_owner_return_guests_total{NODES}[1h])))`}}},
	{curves, "Settings of owners", units.Short, "Number of nodes. blocked: takes no guests (mosixctl block). owner: the owner is at the machine. stays: keeps its processes (mosixctl stay).",
		nil, []query{{"blocked", `sum(mosix_blocked{NODES})`}, {"owner", `sum(mosix_owner_present{NODES})`}, {"stays", `sum(mosix_stays{NODES})`}}},
}}}

var agents = row{"Gossip and agents", [][]panel{{
	{curves, "Age of load entries", units.Seconds, "Median and oldest entry of each node's vector. The mean grows with the logarithm of the cluster's size.",
		nil, []query{
			{node + " median", `quantile by (instance) (0.5, mosix_vector_age_seconds{NODES})`},
			{node + " oldest", `max by (instance) (mosix_vector_age_seconds{NODES})`}}},
	{curves, "Load of each node as seen by others", units.Short, "Lowest and highest load that other nodes have stored for a node.",
		nil, []query{{"{{node}} lowest", `min by (node) (mosix_vector_load{NODES})`}, {"{{node}} highest", `max by (node) (mosix_vector_load{NODES})`}}},
	{curves, "Gossip bytes", units.BytesPerSecondSI, "Load messages of each node.",
		nil, []query{{node + " {{direction}}", `rate(mosix_gossip_bytes_total{NODES}[STEP])`}}},
	{curves, "Gossip messages", units.MessagesPerSecond, "Load messages of each node.",
		nil, []query{{node + " {{direction}}", `rate(mosix_gossip_messages_total{NODES}[STEP])`}}},
}, {
	{curves, "Agent CPU", units.PercentUnit, "Share of one CPU that mosixd itself uses.",
		nil, []query{{node, ofAgents(`rate(process_cpu_seconds_total{NODES}[STEP])`)}}},
	{curves, "Agent memory", units.BytesIEC, "Resident memory of mosixd.",
		nil, []query{{node, ofAgents(`process_resident_memory_bytes{NODES}`)}}},
	{curves, "Agent goroutines", units.Short, "A line that only rises is a leak.",
		nil, []query{{node, ofAgents(`go_goroutines{NODES}`)}}},
}, {
	{curves, "Time until certificates end", units.Seconds, "Below the line, 30 days, mosixctl status says how to renew a certificate.",
		above("red", 30*86400, "orange"), []query{{node, `mosix_certificate_expiry_timestamp_seconds{NODES} - time()`}}},
	{curves, "Nodes that are alone", units.Short, "1: the node sees no other node of the cluster. mosixctl status on it says why.",
		nil, []query{{node, `mosix_alone{NODES}`}}},
	{curves, "Agents by version", units.Short, "How many nodes run which version.",
		nil, []query{{"{{version}}", `count by (version) (mosix_node_info{NODES})`}}},
}}}
