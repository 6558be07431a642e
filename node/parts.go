package node

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/homeproxy/guest"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/samefile"
	"mosix/internal/stub"
	"mosix/internal/tick"
	"mosix/internal/userdb"
	"mosix/node/control"
	"mosix/node/ferry"
	"mosix/node/home"
	"mosix/node/host"
	"mosix/node/rules"
)

// newNode returns a node with the parts that need neither home nor host. ctx ends with the agent.
func newNode(ctx context.Context, conf config.Config, log *slog.Logger) *Node {
	shared := &base{name: id.Node(conf.Name), conf: conf, log: log, ctx: ctx}
	shared.tick = tick.New(min(time.Duration(conf.Period), time.Second))
	n := &Node{base: shared, code: stub.Load(), adopted: make(chan struct{})}
	n.links = links{known: agent.Links{}}
	n.indices = indices{base: shared, due: conf.Indices != "", changed: make(chan struct{}, 1)}
	n.denNames = denNames{base: shared, userNames: userdb.Names{Dir: userdb.Dir}}
	n.presence = presence{base: shared, changed: make(chan struct{}, 1), gossipNow: make(chan struct{}, 1)}
	n.cluster = cluster{base: shared, flow: &n.flow, links: &n.links, joined: make(chan struct{}),
		reach: reach{doubted: make(chan struct{}, 1)}}
	n.targets = targets{base: shared, cluster: &n.cluster, indices: &n.indices}
	return n
}

// connect creates the parts that need home or host. Home, host and clerk already have methods of
// these parts as hooks, but call none before the node listens or adopts a process.
func (n *Node) connect(source Source) {
	n.server = control.NewServer(backend{&n.commands, &n.jobCommands, &n.recorder, &n.reloader}, n.log)
	n.adopter = adopter{base: n.base, home: n.home, host: n.host, code: n.code}
	n.permits = permits{base: n.base, home: n.home, groups: n.groups, locks: n.locks, rules: n.rules,
		presence: &n.presence, targets: &n.targets, nodeFacts: n.census.cachedFacts}
	n.evacuator = evacuator{base: n.base, home: n.home, host: n.host, met: n.met, flow: &n.flow,
		presence: &n.presence}
	n.balance = balance{base: n.base, home: n.home, host: n.host, met: n.met, visits: n.env.Visits,
		locks: n.locks, rules: n.rules, links: &n.links, presence: &n.presence, cluster: &n.cluster,
		permits: &n.permits, callOffArrivals: n.evacuator.callOffArrivals}
	n.census = census{base: n.base, cluster: &n.cluster, targets: &n.targets, balance: &n.balance}
	n.recorder = recorder{base: n.base, home: n.home, past: n.past, cluster: &n.cluster, balance: &n.balance}
	n.reloader = reloader{base: n.base, host: n.host, indices: &n.indices, presence: &n.presence,
		balance: &n.balance, permits: &n.permits, evacuator: &n.evacuator, source: source}
	n.jobCommands = jobCommands{base: n.base, home: n.home, code: n.code, groups: n.groups, past: n.past,
		presence: &n.presence, cluster: &n.cluster, permits: &n.permits}
	n.commands = commands{base: n.base, home: n.home, host: n.host, server: n.server, locks: n.locks,
		rules: n.rules, past: n.past, clerk: n.clerk, flow: &n.flow, links: &n.links, presence: &n.presence,
		cluster: &n.cluster, targets: &n.targets, permits: &n.permits, evacuator: &n.evacuator,
		balance: &n.balance, census: &n.census, reloader: &n.reloader, jobCommands: &n.jobCommands}
	n.reception = reception{base: n.base, home: n.home, host: n.host, server: n.server, env: &n.env,
		clerk: n.clerk, flow: &n.flow, presence: &n.presence, cluster: &n.cluster, targets: &n.targets,
		permits: &n.permits, evacuator: &n.evacuator, balance: &n.balance, jobCommands: &n.jobCommands,
		commands: &n.commands}
}

// newEnv returns what the moves of this node share.
func (n *Node) newEnv() ferry.Env {
	return ferry.Env{
		Node:      n.name,
		Code:      n.code,
		Files:     &samefile.Book{},
		Log:       n.log,
		MoveLease: time.Duration(n.conf.MoveLease),
		Lease:     time.Duration(n.conf.Lease),
		Rounds:    ferry.MaxRounds,
		MaxFreeze: time.Duration(n.conf.MaxFreeze),
		Links:     &n.links,
		Incoming:  &ferry.Incoming{},
		Offsets:   &ferry.Offsets{},
		Visits:    &ferry.Visits{Room: n.balance.spareMemory},
		Turn:      make(chan struct{}, 1),
		Dial:      n.cluster.dial,
		Skew:      time.Duration(n.conf.ClockSkew),
		DriftPPM:  float64(n.conf.ClockDrift),
		Began:     kern.Now(kern.ClockMonotonic),
		NameDen:   n.denNames.nameDen,
		Events:    ferry.EventsBeside(n.conf.FaultsFile),
	}
}

func (n *Node) newHome() *home.Home {
	return home.New(home.Options{
		Env:          &n.env,
		Groups:       n.groups,
		Tick:         n.tick,
		Names:        n.names,
		Context:      n.ctx,
		Metrics:      n.met,
		Spawn:        n.spawn,
		Event:        n.event,
		Closing:      n.presence.isClosing,
		Capacity:     n.balance.capacity,
		Member:       n.cluster.hostState,
		Target:       n.targets.targetOf,
		Admits:       n.reception.askAdmission,
		HasGuest:     n.cluster.askForGuest,
		Exited:       n.balance.births.exited,
		Price:        func(host id.Node, call time.Duration) { n.links.called(host, balancer.LinkOfCall(call).RoundTrip) },
		Short:        n.balance.isShort,
		Room:         n.balance.room,
		Surplus:      n.balance.surplus,
		Bandwidth:    n.links.own,
		CopyDir:      filepath.Join(n.conf.StateDir, "copies"),
		Kept:         n.balance.isKept,
		Protect:      n.permits.protectWith,
		Kind:         n.balance.births.kindOf,
		LeaveParents: n.conf.LeaveParents,
		Watcher:      n.past,
	})
}

func (n *Node) newHost(answers *guest.Answers) *host.Host {
	return host.New(host.Options{
		Env:       &n.env,
		Tick:      n.tick,
		Answers:   answers,
		Context:   n.ctx,
		Cgroup:    n.conf.Cgroup,
		Limits:    func() config.Guests { return n.current().Guests },
		Nice:      n.conf.GuestNice,
		Metrics:   n.met,
		Spawn:     n.spawn,
		Event:     n.event,
		RoundTrip: n.links.called,
		Talk:      n.balance.talk,
		Lent:      n.past.Lent,
		CopyEvery: time.Duration(n.conf.CopyEvery),
	})
}

func (n *Node) openRules() {
	n.rules = rules.Open(rules.Options{Config: n.current, Locks: n.locks, Log: n.log, Event: n.event,
		Changed: func(uid uint32, kept rules.Selection) { n.spawn(func() { n.evacuator.bringOfUser(n.ctx, uid, kept) }) }})
}
