// Package doctor finds the reasons why a node is alone, gets no guests or sends no processes away.
// Its one invariant: each finding includes a command for the user to run.
package doctor

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

// Topics of findings.
const (
	Agent      = "agent"
	Cluster    = "cluster"
	Arrivals   = "arrivals"
	Departures = "departures"
)

// Finding is a problem, or a remark about something that may be intended.
type Finding struct {
	Topic   string `json:"topic"`
	What    string `json:"what"` // machine-readable code of the finding
	Problem bool   `json:"problem"`
	Text    string `json:"text"`
	Type    string `json:"type"` // command that fixes the problem, or shows details
}

// Facts describes a node whose agent answers.
type Facts struct {
	Status   api.Status
	Owner    api.OwnerState
	Self     Report
	Peers    map[id.Node]Report // reports of the other live nodes, which have probed this node's ports
	Firewall string             // "ufw", "firewall-cmd", or "" for neither
}

// Report is the answer of one agent. Its clock was read between Asked and Answered.
type Report struct {
	api.Health
	Asked, Answered time.Time
	Err             error
	Closed          string // why the examined node cannot connect to the ports of this agent
}

// offset returns the lower and upper bound of how far the agent's clock is ahead of the local
// clock.
func (r Report) offset() (least, most time.Duration) {
	at := time.UnixMilli(r.UnixMS)
	return at.Sub(r.Answered), at.Sub(r.Asked)
}

const (
	editConfig    = "sudoedit /etc/mosix/mosixd.toml && sudo mosixctl agent restart"
	reload        = "sudo mosixctl agent reload"
	editAndReload = "sudoedit /etc/mosix/mosixd.toml && " + reload
	joinAgain     = "sudo mosixctl cluster join --replace"
	mostSkew      = 2 * time.Second
	mostHeld      = 5
)

type findings []Finding

func (fs *findings) problem(topic, what, command, format string, args ...any) {
	*fs = append(*fs, Finding{topic, what, true, fmt.Sprintf(format, args...), command})
}

func (fs *findings) remark(topic, what, command, format string, args ...any) {
	*fs = append(*fs, Finding{topic, what, false, fmt.Sprintf(format, args...), command})
}

// Examine returns the findings about a node whose agent answers.
func Examine(f Facts) []Finding {
	fs := findings{}
	if len(f.Self.Lacks) > 0 {
		fs.problem(Agent, "kernel", "sudo mosixctl check", "No process can move, because the kernel lacks %s.", strings.Join(f.Self.Lacks, ", "))
	}
	if f.Self.CgroupError != "" {
		add := fs.remark
		if f.Self.LimitsGuests {
			add = fs.problem
		}
		add(Agent, "cgroup", "findmnt -t cgroup,cgroup2   # cpu and memory must be writable; then restart the agent",
			"The agent cannot set up the control group for guests, so the kernel does not limit them: %s.", f.Self.CgroupError)
	}
	fs.configuration(f.Self.Config)
	fs.warnings(f)
	fs.unreachable(f)
	fs.cluster(f)
	fs.arrivals(f)
	fs.departures(f)
	return fs
}

// warnings adds the problems that the agent has noticed by itself.
func (fs *findings) warnings(f Facts) {
	for _, w := range f.Status.Warnings {
		topic, command := Cluster, "mosixctl status"
		switch w.What {
		case api.WarnRules:
			topic, command = Departures, "sudo mosixd --check"
		case api.WarnCertificate, api.WarnNotAdmitted, api.WarnVersion:
			command = "mosixctl cluster nodes"
		case api.WarnLost: // it is over, so nothing is left to repair
			fs.remark(Departures, w.What, "mosixctl events --since 24h", "%s", w.Text)
			continue
		case api.WarnHostSilent:
			command = "mosixctl ps --state silent"
		case api.WarnSeed:
			command = editConfig
		case api.WarnCluster: // two clusters may share a network
			fs.remark(Cluster, w.What, joinAgain+"   # only on a machine in the wrong cluster", "%s That does no harm, unless a machine has joined the wrong one. The agent's log lists all addresses.", w.Text)
			continue
		case api.WarnRemoved:
			command = joinAgain
		case api.WarnName:
			command = joinAgain + " --name NEWNAME"
		case api.WarnUnreachable: // findings.unreachable has the result of a newer probe
			continue
		}
		fs.problem(topic, w.What, command, "%s", w.Text)
	}
}

// unreachable adds a problem for each live node whose ports are closed to this node.
func (fs *findings) unreachable(f Facts) {
	for _, n := range f.Status.Nodes {
		if why := f.Peers[n.Name].Closed; why != "" {
			addr, _ := netip.ParseAddrPort(n.Address) // the agent has formatted it
			fs.problem(Cluster, api.WarnUnreachable, fmt.Sprintf("mosixctl doctor   # on %s; it prints the command for the firewall", n.Name),
				"%s is alive, but no process can move there: %s. Open the TCP ports %d to %d in its firewall.", n.Name, why, addr.Port(), addr.Port()+2)
		}
	}
}

// openPorts returns the command that opens the ports of this node in its firewall.
func (f Facts) openPorts() string {
	return fmt.Sprintf(cmp.Or(map[string]string{
		"ufw":          "sudo ufw allow %[1]d:%[2]d/tcp && sudo ufw allow %[1]d/udp",
		"firewall-cmd": "sudo firewall-cmd --permanent --add-port=%[1]d-%[2]d/tcp --add-port=%[1]d/udp && sudo firewall-cmd --reload",
	}[f.Firewall], "sudo iptables -I INPUT -p tcp --dport %[1]d:%[2]d -j ACCEPT && sudo iptables -I INPUT -p udp --dport %[1]d -j ACCEPT"), f.Self.Port, f.Self.Port+2)
}

func (fs *findings) cluster(f Facts) {
	var down, refused, skewed, versions []string
	var example string
	for _, n := range f.Status.Nodes {
		r, alive := f.Peers[n.Name]
		switch host, _, _ := net.SplitHostPort(n.Address); {
		case n.Self && net.ParseIP(host).IsLoopback():
			fs.problem(Cluster, "address", editConfig, "This node announces the address %s, which no other machine can reach. Connect a network, or set bind.", host)
		case n.State == api.NodeDead || n.State == api.NodeSuspect || n.State == api.NodeLeft:
			down = append(down, fmt.Sprintf("%s (%s)", n.Name, n.State))
		case r.Closed != "" && r.Err != nil: // see findings.unreachable
		case alive && r.Err != nil:
			fs.remark(Cluster, "no-answer", "mosixctl version && mosixctl doctor   # on "+string(n.Name), "One node could not be checked from this terminal: %v.", r.Err)
		case alive:
			if r.ProbeError != "" {
				refused, example = append(refused, string(n.Name)), r.ProbeError
			}
			least, most := r.offset()
			ownLeast, ownMost := f.Self.offset()
			if d := max(least-ownMost, ownLeast-most); d > mostSkew {
				skewed = append(skewed, fmt.Sprintf("%s (by %v)", n.Name, d.Round(time.Second)))
			}
			if r.Version != f.Self.Version {
				versions = append(versions, fmt.Sprintf("%s (%s)", n.Name, r.Version))
			}
		}
	}
	if len(refused) > 0 {
		fs.problem(Cluster, "firewall", f.openPorts(), "%s cannot connect to this node: %s. A firewall is the usual cause.", list(refused), example)
	}
	if len(skewed) > 0 {
		fs.problem(Cluster, "clock", "sudo timedatectl set-ntp true   # on each of these nodes", "The clock of this node differs from that of %s. Programs that wait for a time of day come home.", list(skewed))
	}
	if len(versions) > 0 {
		fs.remark(Cluster, "version", "sudo mosixctl agent restart   # after an upgrade", "This node runs mosix %s. Other versions run on %s.", f.Self.Version, list(versions))
	}
	if len(down) > 0 {
		fs.remark(Cluster, "down", "sudo mosixctl doctor   # on these nodes", "These nodes do not take part now: %s.", list(down))
	}
	if len(f.Peers) > 0 {
		return
	}
	fs.problem(Cluster, "alone", "sudo mosixctl cluster token", "No other node is alive. To add a machine, print a token here, and paste it into mosixctl cluster join there.")
	fs.remark(Cluster, "ports", f.openPorts(), "If other nodes run, a firewall may close the ports %d to %d.", f.Self.Port, f.Self.Port+2)
	if len(f.Self.Seeds) == 0 {
		how := "multicast DNS is off"
		if f.Self.MDNS {
			how = "multicast DNS does not cross routers"
		}
		fs.remark(Cluster, "no-seeds", editConfig, "This node has no seeds, and %s. Add seeds = [\"ADDRESS OF A NODE\"].", how)
	}
}

// peers returns the names of the other live nodes that meet a condition.
func (f Facts) peers(ok func(api.Node) bool) (names []string) {
	for _, n := range f.Status.Nodes {
		if _, alive := f.Peers[n.Name]; alive && ok(n) {
			names = append(names, string(n.Name))
		}
	}
	return names
}

func (fs *findings) arrivals(f Facts) {
	if slices.ContainsFunc(f.Status.Nodes, func(n api.Node) bool { return n.Self && n.OldKernel }) {
		fs.remark(Arrivals, "old-kernel", "sudo mosixctl check", "This node takes no guests: they need Linux 5.19, and user namespaces for root.")
	}
	if f.Owner.Blocked {
		fs.problem(Arrivals, "blocked", "sudo mosixctl unblock", "This node is blocked.")
	}
	switch {
	case f.Owner.Owner == api.OpHere:
		fs.problem(Arrivals, "owner", "sudo mosixctl owner auto", "A command has declared the owner present.")
	case f.Owner.Present:
		fs.remark(Arrivals, "owner", "sudo mosixctl owner gone   # takes guests even then", "This node takes no guests while its owner is at the machine: %s.", f.Owner.Why)
	}
	if f.Owner.Recess != "" {
		fs.remark(Arrivals, "hours", "mosixctl owner", "This node takes no guests now: %s.", f.Owner.Recess)
	}
	if f.Owner.OnBattery {
		fs.remark(Arrivals, "battery", "grep . /sys/class/power_supply/*/status", "This node takes no guests while it runs on battery.")
	}
	if f.Self.Full != "" {
		fs.remark(Arrivals, "guest-limit", editAndReload, "This node takes no more guests: %s.", f.Self.Full)
	}
	if names := f.peers(func(n api.Node) bool { return len(n.CPUAlsoHas) > 0 }); len(names) > 0 {
		fs.remark(Arrivals, "processor", "mosixctl status", "The processor of this node cannot run the processes of %s.", list(names))
	}
	if names := f.peers(func(n api.Node) bool { return n.Stay || f.Peers[n.Name].Policy == "none" }); len(names) > 0 {
		fs.remark(Arrivals, "others-stay", "mosixctl doctor --node "+names[0], "The balancer sends no processes away from %s.", list(names))
	}
	if len(f.Peers) > 0 && f.Owner.Guests == 0 && len(f.peers(api.Node.Overloaded)) == 0 {
		fs.remark(Arrivals, "no-need", "mosixctl top", "No other node has more busy processes than processors.")
	}
}

func (fs *findings) departures(f Facts) {
	if f.Self.Policy == "none" {
		fs.problem(Departures, "policy", editAndReload, "With policy = \"none\", only commands move processes. Remove that line.")
	}
	if f.Owner.Stay {
		fs.problem(Departures, "stay", "sudo mosixctl nostay", "A command keeps the processes of this node at home.")
	}
	closed := f.peers(func(n api.Node) bool {
		r := f.Peers[n.Name]
		return n.TakesNoGuests || len(n.CPULacks) > 0 || len(r.Lacks) > 0 || r.Full != ""
	})
	if len(closed) > 0 {
		add := fs.remark
		opening := f.peers(func(n api.Node) bool { return n.OpensUnixMS != 0 && !n.Blocked }) // by guest_hours, or after a pause
		if len(closed) == len(f.Peers) && len(opening) == 0 {
			add = fs.problem
		}
		add(Departures, "closed", "mosixctl doctor --node "+closed[0], "Processes of this node cannot go to %s.", list(closed))
	}
	fs.otherBits(f)
	for _, p := range f.Self.Held[:min(len(f.Self.Held), mostHeld)] {
		fs.remark(Departures, "held", fmt.Sprintf("mosixctl explain %d@%s", p.PID, p.Home), "Process %d is busy and stays: %s.", p.PID, strings.TrimSuffix(p.Why, "."))
	}
	for _, n := range f.Status.Nodes {
		switch {
		case !n.Self || n.Away > 0:
		case f.Status.Widen != nil:
			fs.remark(Departures, "no-need", "mosixctl run --wide -- COMMAND",
				"This node is just full, so a move gains nothing. To use the idle nodes, start %d workers.", f.Status.Widen.Workers)
		case !n.Overloaded():
			fs.remark(Departures, "no-need", "mosixctl top", "This node has enough processors for its busy processes.")
		default:
			fs.remark(Departures, "balancer", "mosixctl events -n 5", "Processes wait for a processor here. The balancer's events say why it has moved none.")
		}
	}
}

// list joins up to six names, and says how many more there are.
func list(names []string) string { return Some(names, 6) }

// Some is like list for another limit.
func Some(names []string, most int) string {
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
