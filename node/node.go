// Package node is the agent. It connects the pure packages (gossip, balancer, migrator, homeproxy)
// with each other, the kernel and the network. It owns the goroutines, and turns decisions into
// moves. Its one invariant: the agent's state of a shadow or guest can be recovered from that
// process itself. So a new agent can continue after a crash.
//
// Locks, in the order in which they are taken:
//
//	reloader.mu       held during a reload
//	balance.sampling  held while the load is measured
//	presence.mu       guards the owner's settings and presence, and the power supply
//	births.mu         guards the CPU time of programs, and the processes that have just started
//	census.mu         guards the facts about nodes
//	balance.mu        guards the load of this node and the balancing agent
//	targets.mu        guards the processors and kernels of other nodes
//	indices.mu        guards the external indices of this node
//	links.mu          guards the measurements of links
//	reach.mu          guards the nodes that cannot be reached
//
// Locks of other packages are taken after these. The last ones are those of package records, and
// base.crew, which guards base.stopped.
package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"mosix/gossip/peer"
	"mosix/homeproxy/guest"
	"mosix/homeproxy/shadow"
	"mosix/internal/admission"
	"mosix/internal/cgroup"
	"mosix/internal/config"
	"mosix/internal/fault"
	"mosix/internal/identity"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/internal/transport"
	"mosix/migrator/eligible"
	"mosix/node/control"
	"mosix/node/ferry"
	"mosix/node/home"
	"mosix/node/host"
	"mosix/node/locks"
	"mosix/node/membership"
	"mosix/node/metrics"
	"mosix/node/records"
	"mosix/node/rules"
)

// Node is a running agent. It creates the parts, connects them, and starts and ends their
// goroutines. No part knows the Node: the first fields of a part name all that it uses.
type Node struct {
	*base

	code   *stub.Code
	met    *metrics.Metrics
	server *control.Server
	groups *cgroup.Scope
	names  *shadow.Names // watches file names that hosts cache; nil: no caching
	env    ferry.Env
	home   *home.Home   // the processes of this node that have moved
	host   *host.Host   // the guests
	locks  *locks.Table // what users have said about processes
	rules  *rules.Book
	past   *records.Past
	clerk  *membership.Clerk // admits and removes nodes, and renews certificates

	// A part points only to parts above it. It reaches a later one only through a function.
	flow        flow
	links       links
	indices     indices
	denNames    denNames
	presence    presence
	cluster     cluster
	targets     targets
	adopter     adopter
	permits     permits
	evacuator   evacuator
	balance     balance
	census      census
	recorder    recorder
	reloader    reloader
	jobCommands jobCommands
	commands    commands
	reception   reception

	adopted chan struct{} // closed when adopt has ended; incoming moves and Attach frames wait for it
}

// Run runs the agent until ctx ends. It then sends guests home and brings the processes of this
// home back, as far as that is possible, and returns.
func Run(ctx context.Context, conf config.Config, source Source, log *slog.Logger) error {
	life, end := context.WithCancel(context.Background())
	defer end()
	n := newNode(life, conf, log)
	if conf.FaultsFile != "" {
		if err := fault.Arm(conf.FaultsFile); err != nil {
			return err
		}
	}
	// Refuse to start if another agent runs: both would adopt the same processes.
	if err := control.Free(conf.ControlSocket()); err != nil {
		return err
	}
	removeOpener(n.conf)
	n.presence.open()
	n.past = records.Open(conf.StateDir, log)
	n.presence.lookAtBattery()
	n.locks = locks.Open(filepath.Join(conf.RunDir, locks.File), log)
	n.openRules()
	if !n.awaitAddress(ctx) {
		return nil
	}
	if err := n.open(source); err != nil {
		return err
	}
	if n.names != nil {
		defer n.names.Close() // must run after n.cluster.net.Close, or connected hosts would miss changes
	}
	defer n.cluster.net.Close()
	if err := n.adopter.adopt(); err != nil {
		return err
	}
	if err := n.balance.open(); err != nil {
		return err
	}
	close(n.adopted)
	if err := n.join(); err != nil {
		return err
	}
	defer n.cluster.peer.Close()
	stopControl, err := n.serveUsers()
	if err != nil {
		return err
	}
	n.rules.Warnings() // logs errors in the rules file now
	n.recorder.sampleGains()
	n.spawn(n.run)
	n.spawn(n.recorder.keepPast)
	n.spawn(n.balance.watchBirths)
	n.spawn(n.evacuator.watchOwner)
	n.spawn(n.evacuator.watchPower)
	n.spawn(n.permits.watchLocks)
	n.spawn(n.indices.watchIndices)
	n.spawn(n.home.WatchHosts)
	n.spawn(n.home.NoticeWatchdogs)
	n.spawn(n.clerk.Run)
	n.spawn(n.cluster.watchReach)
	n.spawn(n.denNames.sweepUserNames)
	n.spawn(n.balance.watchSpeed)
	n.spawn(n.host.KeepLimits)
	log.Info("ready", "node", n.name, "policy", conf.Policy, "id", n.cluster.ident.PeerID())
	n.toSystemd(daemon.SdNotifyReady + "\nSTATUS=ready")
	<-ctx.Done()
	n.evacuator.shutdown()
	n.cluster.sayGoodbye()
	stopControl()
	end()
	n.awaitSpawned()
	n.past.Save()
	removeOpener(n.conf)
	return nil
}

// open loads the certificate of this node and listens for connections of other nodes.
func (n *Node) open(source Source) error {
	var err error
	n.cluster.ident, err = identity.Load(n.conf.StateDir)
	admit := "sudo mosixctl cluster admit --authority ./authority "
	if n.conf.StateDir != config.Default().StateDir {
		admit += "--state-dir " + n.conf.StateDir + " "
	}
	admit += n.conf.Name
	if errors.Is(err, identity.ErrNotAdmitted) {
		return fmt.Errorf("%w.\nTo make a new cluster:       sudo mosixctl cluster init\nTo join one:                 sudo mosixctl cluster join\nWith the authority at hand:  %s", err, admit)
	}
	if err != nil && !errors.Is(err, identity.ErrExpired) {
		return err
	}
	if n.cluster.ident.Name() != n.name {
		return fmt.Errorf("this node is called %q by its configuration and %q by its certificate in %s: set name = %[2]q in the configuration, or admit it as %[1]q: %[4]s --replace", n.name, n.cluster.ident.Name(), n.conf.StateDir, admit)
	}
	n.clerk = n.newClerk()
	n.targets.local, err = eligible.LocalTarget(string(n.name))
	if err != nil {
		return err
	}
	n.env = n.newEnv()
	n.cluster.began = n.env.Began
	n.met = metrics.New(metricLabels(n.name), n.commands.snapshot)
	var answers *guest.Answers
	if n.conf.Cache {
		answers = guest.NewAnswers(host.CacheSize(uint64(n.conf.Memory)), n.conf.Shared)
		if n.names, err = shadow.OpenNames(uint64(time.Now().UnixNano()), n.conf.Shared, n.log); err != nil {
			n.log.Warn("cannot watch paths with inotify: hosts cannot cache answers about this node's files", "err", err)
		}
	}
	if n.groups, err = cgroup.NewScope(n.conf.Cgroup); err != nil {
		return fmt.Errorf("find the control groups: %w", err)
	}
	n.home = n.newHome()
	n.host = n.newHost(answers)
	n.targets.local.LimitsCPU, n.targets.local.LimitsMemory = cgroup.Controls(n.host.Cgroup)
	n.connect(source)
	n.cluster.net, err = transport.New(n.ctx, transport.Options{Identity: n.cluster.ident, Bind: n.conf.Bind, Port: n.conf.Port, Logger: n.log, Tolerate: n.clerk.Tolerates, Join: n.clerk.Admit})
	if err != nil {
		return err
	}
	n.cluster.net.Handle(transport.ProtoMove, n.after(n.adopted, n.reception.onMove))
	n.cluster.net.Handle(transport.ProtoService, n.after(n.adopted, n.home.Serve))
	n.cluster.net.Handle(transport.ProtoControl, n.after(n.cluster.joined, n.reception.onControl))
	n.cluster.net.Handle(transport.ProtoLink, serveLink)
	return nil
}

// awaitAddress waits until an interface has the address n.conf.Bind, because the agent may start
// before the network is up. It returns false if ctx ends first.
func (n *Node) awaitAddress(ctx context.Context) bool {
	for first := true; n.conf.Bind != ""; first = false {
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(n.conf.Bind, "0"))
		if err == nil {
			l.Close()
			return true
		}
		if !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return true // Node.open reports this error when it listens
		}
		if first {
			n.log.Warn("no network interface has the address in bind yet: waiting for it", "bind", n.conf.Bind)
			// Report readiness now, or systemd would delay the boot.
			n.toSystemd(daemon.SdNotifyReady + "\nSTATUS=waiting for the address " + n.conf.Bind)
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(time.Second):
		}
	}
	return true
}

// after returns a handler that waits until ready is closed, and then calls h.
func (n *Node) after(ready chan struct{}, h func(transport.Conn)) func(transport.Conn) {
	return func(c transport.Conn) {
		select {
		case <-ready:
			h(c)
		case <-n.ctx.Done():
			c.Close()
		}
	}
}

// join joins the cluster.
func (n *Node) join() error {
	p, err := peer.Start(peer.Options{
		Config:       n.conf,
		Identity:     n.cluster.ident,
		Transport:    n.cluster.net,
		Rand:         rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		Former:       admission.FormerMembers(n.conf.StateDir),
		Self:         n.balance.entry,
		Turn:         n.presence.gossipNow,
		OnPing:       n.links.pinged,
		OnChange:     n.memberWatcher(),
		Tick:         n.tick,
		Bound:        n.evacuator.bound,
		Admits:       n.clerk.CanAdmit,
		HasAuthority: n.clerk.HasAuthority,
		OnRemoved:    func(r identity.Removal) { n.spawn(func() { n.clerk.OnRemoved(r) }) },
		Logger:       n.log,
	})
	if err != nil {
		return err
	}
	n.cluster.peer = p
	n.clerk.Join(p)
	close(n.cluster.joined)
	n.cluster.net.SetResolver(p.Resolve)
	return nil
}

// run measures the load, passes it on to gossip and decides about moves, once per period (±10 %).
func (n *Node) run() {
	defer n.balance.sampler.Close()
	next := followers{}
	own := processors{count: runtime.NumCPU(), quota: n.groups.AgentQuota()}

	for {
		n.balance.offerSpareMemory()
		if !n.balance.awaitPeriod() {
			return
		}
		n.balance.sample()
		n.balance.followReaders()
		used, _ := kern.UsedTime(os.Getpid()) // fails only for a process that has ended
		own.follow()
		n.home.ClosePeriod(used, own.usable())
		poke(n.presence.gossipNow)
		n.recorder.sampleGains()
		n.permits.watchAwayUsers()
		n.recorder.sampleTrend()
		n.balance.sendFollowers(next)
		n.balance.decide()
	}
}
