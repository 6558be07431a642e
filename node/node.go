// Package node is the agent. It connects the pure packages (gossip, balancer, migrator, homeproxy)
// with each other, the kernel and the network. It owns the goroutines, and turns decisions into
// moves. Its one invariant: the agent's state of a shadow or guest can be recovered from that
// process itself. So a new agent can continue after a crash.
//
// Locks, in the order in which they are taken:
//
//	reloads.mu        held during a reload
//	balance.sampling  held while the load is measured
//	Node.mu           guards the fields of Node below it
//	births.mu         guards the CPU time of programs, and the processes that have just started
//	wanted.mu         guards the facts about nodes
//	balance.mu        guards the load of this node and the balancing agent
//	targets.mu        guards the processors and kernels of other nodes
//	indices.mu        guards the external indices of this node
//	links.mu          guards the measurements of links
//	reach.mu          guards the nodes that cannot be reached
//
// Locks of other packages are taken after these. The last ones are those of package records, and
// Node.crew, which guards Node.stopped.
package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/gossip/peer"
	"mosix/homeproxy/guest"
	"mosix/homeproxy/shadow"
	"mosix/internal/admission"
	"mosix/internal/cgroup"
	"mosix/internal/config"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/internal/kern"
	"mosix/internal/owner"
	"mosix/internal/samefile"
	"mosix/internal/stub"
	"mosix/internal/tick"
	"mosix/internal/transport"
	"mosix/internal/userdb"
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

// Node is a running agent.
type Node struct {
	conf    config.Config // as at the start; see Node.current
	log     *slog.Logger
	ident   *identity.Identity
	name    id.Node
	code    *stub.Code
	net     *transport.Net
	peer    *peer.Peer
	met     *metrics.Metrics
	control *control.Server
	target  *eligible.Target
	groups  *cgroup.Scope
	names   *shadow.Names // watches file names that hosts cache; nil: no caching
	env     ferry.Env
	home    *home.Home        // the processes of this node that have moved
	host    *host.Host        // the guests
	locks   *locks.Table      // what users have said about processes
	machine owner.Machine     // watched from the first time that owner is "auto"
	watched sync.Once         // starts the watch of machine.Sessions
	ctx     context.Context   // ends when the agent does
	adopted chan struct{}     // closed when adopt has ended; incoming moves and Attach frames wait for it
	joined  chan struct{}     // closed when peer is set; requests of other nodes wait for it
	tick    *tick.Ticker      // schedules the periodic work
	sampled chan struct{}     // tells gossip of a new load sample
	owner   chan struct{}     // gets a value when the owner may have come or gone
	clerk   *membership.Clerk // admits and removes nodes, and renews certificates
	wg      sync.WaitGroup    // goroutines started by spawn

	reloads reloads
	targets targets
	indices indices
	wanted  wanted
	reach   reach
	flow    flow
	balance balance
	link    link
	links   links
	opener  opener

	zoneFile owner.Zone

	rules     *rules.Book
	past      *records.Past
	events    records.Events
	trend     records.Trend
	userNames userdb.Names

	receivers sync.Map // the PIDs from startReceiver, until their Arrival
	arriving  sync.Map // the *ferry.Stream of each incoming guest, and whether it was accepted

	crew    sync.Mutex
	stopped bool // spawn starts no more goroutines

	mu      sync.Mutex
	own     ownership
	supply  supply
	closing bool
	leaving int // number of requests to leave the cluster that run, or have succeeded
}

// Run runs the agent until ctx ends. It then sends guests home and brings the processes of this
// home back, as far as that is possible, and returns.
func Run(ctx context.Context, conf config.Config, source Source, log *slog.Logger) error {
	n := &Node{conf: conf, log: log, code: stub.Load(), adopted: make(chan struct{}), joined: make(chan struct{}),
		tick: tick.New(min(time.Duration(conf.Period), time.Second)), sampled: make(chan struct{}, 1), owner: make(chan struct{}, 1),
		indices: indices{due: conf.Indices != "", reloaded: make(chan struct{}, 1)}, links: links{known: agent.Links{}},
		reach: reach{doubted: make(chan struct{}, 1)}, userNames: userdb.Names{Dir: userdb.Dir}}
	n.reloads.Source = source
	life, end := context.WithCancel(context.Background())
	defer end()
	n.ctx, n.control = life, control.NewServer(n, log)
	if conf.FaultsFile != "" {
		if err := fault.Arm(conf.FaultsFile); err != nil {
			return err
		}
	}
	// Refuse to start if another agent runs: both would adopt the same processes.
	if err := control.Free(conf.ControlSocket()); err != nil {
		return err
	}
	n.removeOpener()
	n.openOwner()
	n.past = records.Open(conf.StateDir, log)
	n.lookAtBattery()
	n.locks = locks.Open(filepath.Join(conf.RunDir, locks.File), log)
	n.openRules()
	if !n.awaitAddress(ctx) {
		return nil
	}
	if err := n.open(); err != nil {
		return err
	}
	if n.names != nil {
		defer n.names.Close() // must run after n.net.Close, or connected hosts would miss changes
	}
	defer n.net.Close()
	if err := n.adopt(); err != nil {
		return err
	}
	if err := n.balance.open(n); err != nil {
		return err
	}
	close(n.adopted)
	if err := n.join(); err != nil {
		return err
	}
	defer n.peer.Close()
	stopControl, err := n.serveUsers()
	if err != nil {
		return err
	}
	n.rules.Warnings() // logs errors in the rules file now
	n.sampleGains()
	n.spawn(n.run)
	n.spawn(n.keepPast)
	n.spawn(n.balance.watchBirths)
	n.spawn(n.watchOwner)
	n.spawn(n.watchPower)
	n.spawn(n.watchLocks)
	n.spawn(n.watchIndices)
	n.spawn(n.home.WatchHosts)
	n.spawn(n.clerk.Run)
	n.spawn(n.watchReach)
	n.spawn(n.sweepUserNames)
	n.spawn(n.watchSpeed)
	n.spawn(n.host.KeepLimits)
	log.Info("ready", "node", n.name, "policy", conf.Policy, "id", n.ident.PeerID())
	n.toSystemd(daemon.SdNotifyReady + "\nSTATUS=ready")
	<-ctx.Done()
	n.shutdown()
	stopControl()
	end()
	n.crew.Lock()
	n.stopped = true
	n.crew.Unlock()
	n.wg.Wait()
	n.past.Save()
	n.removeOpener()
	return nil
}

// spawn runs f in a goroutine, unless the node has stopped. Run waits for the goroutine, so f must
// return soon after n.ctx is cancelled.
func (n *Node) spawn(f func()) {
	n.crew.Lock()
	defer n.crew.Unlock()
	if !n.stopped {
		n.wg.Go(f)
	}
}

// open loads the certificate of this node and listens for connections of other nodes.
func (n *Node) open() error {
	var err error
	n.ident, err = identity.Load(n.conf.StateDir)
	admit := "sudo mosixctl cluster admit --authority ./authority "
	if n.conf.StateDir != config.Default().StateDir {
		admit += "--state-dir " + n.conf.StateDir + " "
	}
	admit += n.conf.Name
	if errors.Is(err, identity.ErrNotAdmitted) {
		return fmt.Errorf("%w.\nTo make a new cluster:       sudo mosixctl cluster init\nTo join one:                 sudo mosixctl cluster join TOKEN\nWith the authority at hand:  %s", err, admit)
	}
	if err != nil && !errors.Is(err, identity.ErrExpired) {
		return err
	}
	if n.name = n.ident.Name(); n.conf.Name != string(n.name) {
		return fmt.Errorf("this node is called %q by its configuration and %q by its certificate in %s: set name = %[2]q in the configuration, or admit it as %[1]q: %[4]s --replace", n.conf.Name, n.name, n.conf.StateDir, admit)
	}
	n.clerk = n.newClerk()
	if n.target, err = eligible.LocalTarget(string(n.name)); err != nil {
		return err
	}
	n.env = ferry.Env{Node: n.name, Code: n.code, Files: &samefile.Book{}, Log: n.log, MoveLease: time.Duration(n.conf.MoveLease), Lease: time.Duration(n.conf.Lease),
		Rounds: ferry.MaxRounds, MaxFreeze: time.Duration(n.conf.MaxFreeze), Links: &n.links, Incoming: &ferry.Incoming{}, Offsets: &ferry.Offsets{}, Visits: &ferry.Visits{Room: n.spareMemory}, Turn: make(chan struct{}, 1), Dial: n.dial, Skew: time.Duration(n.conf.ClockSkew),
		DriftPPM: float64(n.conf.ClockDrift), Began: kern.Now(kern.ClockMonotonic), NameDen: n.nameDen, Events: ferry.EventsBeside(n.conf.FaultsFile)}
	n.met = metrics.New(n.identity(), n.snapshot)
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
	n.home = home.New(home.Options{Env: &n.env, Groups: n.groups, Tick: n.tick, Names: n.names, Context: n.ctx, Metrics: n.met, Spawn: n.spawn, Event: n.event, Closing: n.isClosing, Capacity: n.balance.capacity,
		Member: n.hostState, Target: n.targetOf, Admits: n.askAdmission, HasGuest: n.askForGuest, Exited: n.balance.births.exited,
		Price: func(host id.Node, call time.Duration) { n.links.called(host, balancer.LinkOfCall(call).RoundTrip) },
		Short: n.balance.isShort, Room: n.balance.room, Bandwidth: n.links.own, CopyDir: filepath.Join(n.conf.StateDir, "copies"), Kept: n.isKept, Protect: n.protectOf, Kind: n.balance.births.kindOf, LeaveParents: n.conf.LeaveParents, Watcher: n.past})
	n.host = host.New(host.Options{Env: &n.env, Tick: n.tick, Answers: answers, Context: n.ctx, Cgroup: n.conf.Cgroup, Limits: func() config.Guests { return n.current().Guests }, Nice: n.conf.GuestNice, Metrics: n.met, Spawn: n.spawn, Event: n.event,
		RoundTrip: n.links.called, Talk: n.balance.talk, Lent: n.past.Lent, CopyEvery: time.Duration(n.conf.CopyEvery)})
	n.target.LimitsCPU, n.target.LimitsMemory = cgroup.Controls(n.host.Cgroup)
	n.net, err = transport.New(n.ctx, transport.Options{Identity: n.ident, Bind: n.conf.Bind, Port: n.conf.Port, Logger: n.log, Tolerate: n.clerk.Tolerates, Join: n.clerk.Admit})
	if err != nil {
		return err
	}
	n.net.Handle(transport.ProtoMove, n.after(n.adopted, n.onMove))
	n.net.Handle(transport.ProtoService, n.after(n.adopted, n.home.Serve))
	n.net.Handle(transport.ProtoControl, n.after(n.joined, n.onControl))
	n.net.Handle(transport.ProtoLink, n.link.serve)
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
	p, err := peer.Start(peer.Options{Config: n.conf, Identity: n.ident, Transport: n.net, Rand: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		Former: admission.FormerMembers(n.conf.StateDir), Self: n.entry, Turn: n.sampled, OnPing: n.links.pinged, OnChange: n.memberWatcher(), Tick: n.tick, Bound: n.bound, Admits: n.clerk.CanAdmit, HasAuthority: n.clerk.HasAuthority, OnRemoved: func(r identity.Removal) { n.spawn(func() { n.clerk.OnRemoved(r) }) }, Logger: n.log})
	if err != nil {
		return err
	}
	n.peer = p
	n.clerk.Join(p)
	close(n.joined)
	n.net.SetResolver(p.Resolve)
	return nil
}

// dial opens a stream to another node.
func (n *Node) dial(ctx context.Context, to id.Node, proto string) (*ferry.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	c, err := n.net.Dial(ctx, to, proto)
	if err != nil {
		return nil, n.cannotConnect(to, proto, err)
	}
	if proto == transport.ProtoMove {
		c = n.flow.moves(c)
	}
	return ferry.NewStream(c), nil
}

// onMove handles an incoming move: of a guest, or of a process that comes home.
func (n *Node) onMove(c transport.Conn) {
	s := ferry.NewStream(n.flow.moves(c))
	defer s.Close()
	offer, err := ferry.ReadOffer(&n.env, s)
	if errors.Is(err, ferry.ErrResumed) {
		return
	}
	if err != nil {
		n.log.Warn("cannot read the offer of an incoming move", "from", c.Peer(), "err", err)
		return
	}
	if offer.Homeward {
		before, _ := n.home.State(offer.Process)
		n.home.Welcome(c.Peer(), s, offer)
		if after, _ := n.home.State(offer.Process); before.Where == c.Peer() {
			n.balance.landed(offer, after.Where == "") // the host's balancer may have reserved a place here
		}
		return
	}
	n.receive(c.Peer(), s, offer, n.admit(c.Peer(), transport.Late(c)))
}

// hostState returns the membership state of a host. It returns "" for an unknown host, and before
// this node has joined the cluster.
func (n *Node) hostState(host id.Node) peer.State {
	select {
	case <-n.joined:
		return n.peer.State(host)
	default:
		return ""
	}
}

var _ control.Backend = (*Node)(nil)
