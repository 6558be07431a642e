// Package peer runs membership and gossip for a node: hashicorp/memberlist finds out which nodes
// are alive, and gossip.Machine spreads their loads. Its one invariant: a node counts as a member
// only if the cluster's authority has certified the key with which it signed its address. The
// cluster key alone is not enough.
//
// Lock order: Peer.listMu, memberlist's locks, table.mu. Peer.mu is never held together with the last two.
package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"mosix/gossip"
	"mosix/internal/config"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/internal/protocol"
	"mosix/internal/tick"
	"mosix/internal/transport"
)

// Options configures a Peer.
type Options struct {
	Config    config.Config // uses Bind, Port, Seeds, MDNS and Period; Port 0 picks a free port
	Identity  *identity.Identity
	Former    []netip.AddrPort // members that this node knew before it started
	Transport *transport.Net   // its ports are published to the other members
	Rand      *rand.Rand       // after Start, only the Peer may use this source
	// Self returns the node's load. It is called once per period, and for each received push.
	Self func() gossip.Entry
	// Turn receives a value once per period, when Self has a new load. If it is nil, the Peer uses
	// its own timer.
	Turn <-chan struct{}
	// OnPing, unless it is nil, is called with the round trip of each answered ping.
	OnPing func(id.Node, time.Duration)
	Tick   *tick.Ticker // schedule of the agent's periodic work; may be nil
	// OnChange is called for each change of a member's state or address, in order, from one
	// goroutine. It may be nil.
	OnChange func(Member)
	// Bound reports whether this node has guests from the given node, or processes on it. If so,
	// Resolve also finds that node when it is expired or removed. Bound may be nil.
	Bound func(id.Node) bool
	// Admits reports whether this node can admit other nodes. It may be nil.
	Admits func() bool
	// HasAuthority reports whether this node has the authority's key. It may be nil.
	HasAuthority func() bool
	// OnRemoved is called for each node that was removed from the cluster. It must not block. It
	// may be nil.
	OnRemoved func(identity.Removal)
	Logger    *slog.Logger
}

// Peer represents this node as a member of the cluster.
type Peer struct {
	o        Options
	log      *slog.Logger
	started  time.Time
	table    *table
	problems problems
	addr     atomic.Pointer[netip.AddrPort]        // address announced to other nodes
	list     atomic.Pointer[memberlist.Memberlist] // replaced when the address changes
	inbox    chan []byte
	rejoin   chan struct{} // tells joinForever that other nodes may consider this one dead
	seq      uint64        // sequence number of the last sent datagram; only run uses it
	leaving  atomic.Bool
	heard    atomic.Int64 // arrival of the last gossip message, as time since p.started
	stop     context.CancelFunc
	stopped  sync.WaitGroup
	closing  sync.Once
	closeErr error

	sent, sentBytes, received, receivedBytes atomic.Uint64 // see Stats

	listMu   sync.Mutex // held while list is replaced, left or shut down
	delegate *delegate  // of list

	mu      sync.Mutex
	machine *gossip.Machine
	roster  roster
	seeds   map[string][]netip.AddrPort // result of the last successful lookup of each seed
}

// roster is the list of live members for gossip.Machine. Peer.step replaces the list under Peer.mu.
type roster struct{ *gossip.List }

// Start joins the cluster. Until Close, the Peer listens and tries to reach the seeds and the nodes
// that mDNS finds.
func Start(o Options) (*Peer, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Config.Name != "" && id.Node(o.Config.Name) != o.Identity.Name() {
		return nil, fmt.Errorf("this node is configured as %q, but was admitted as %q; set name = %q in the configuration, or admit it again",
			o.Config.Name, o.Identity.Name(), o.Identity.Name())
	}
	p := &Peer{
		o: o, log: o.Logger, started: time.Now(), table: newTable(o.Identity, ownVersion()), inbox: make(chan []byte, 1024),
		problems: problems{log: o.Logger}, roster: roster{gossip.NewList()},
		rejoin: make(chan struct{}, 1), seeds: make(map[string][]netip.AddrPort),
	}
	p.seq = uint64(p.started.UnixNano()) // above all sequence numbers used before a restart
	p.machine = gossip.New(o.Identity.Name(), &p.roster, o.Rand, gossip.Config{Period: p.period()})
	at, err := advertise(context.Background(), o.Config)
	if err == nil {
		err = p.listenLocked(at) // no other goroutine has p yet
	}
	if err != nil {
		return nil, fmt.Errorf("join the cluster as %s: %w", o.Identity.Name(), err)
	}
	o.Transport.SetResolver(p.Resolve)
	ctx, cancel := context.WithCancel(context.Background())
	p.stop = cancel
	p.stopped.Go(func() { p.run(ctx) })
	p.stopped.Go(func() { p.notify(ctx) })
	p.stopped.Go(func() { p.joinForever(ctx) })
	p.stopped.Go(func() { p.followNetwork(ctx, at) })
	return p, nil
}

// nextVersion is a fault point for tests on one machine. Armed with an error before the agent starts, it
// makes the node a member of the next version.
var nextVersion = fault.Register("agent-of-next-version")

func ownVersion() uint16 {
	if nextVersion.Hit() != nil {
		return protocol.Version + 1
	}
	return protocol.Version
}

func (p *Peer) period() time.Duration { return time.Duration(p.o.Config.Period) }

// listenLocked starts memberlist, and announces at.addr to the other nodes.
func (p *Peer) listenLocked(at place) error {
	bind := cmp.Or(p.o.Config.Bind, "0.0.0.0")
	logger := log.New(logs{p.log, p.table.suspect, p.problems.otherKey}, "", 0)
	port := p.o.Config.Port
	if old := p.addr.Load(); old != nil {
		port = int(old.Port())
	}
	nt, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{bind}, BindPort: port, Logger: logger})
	if err != nil {
		return transport.InUse(err, port)
	}
	port = nt.GetAutoBindPort()
	addr := netip.AddrPortFrom(at.addr, uint16(port))
	p.addr.Store(&addr)
	p.log.Info("chose the address that other nodes use for this one", "addr", addr.String(), "because", at.why)

	d := &delegate{pinged: p.o.OnPing, meta: p.meta, inbox: p.inbox, table: p.table, problems: &p.problems, removals: p.o.Identity.Removals, learn: p.learnRemoval}
	c := memberlist.DefaultLANConfig()
	c.Name = string(p.o.Identity.Name())
	c.Transport = newWire(nt)
	c.BindAddr, c.BindPort = bind, port
	c.AdvertiseAddr, c.AdvertisePort = at.addr.String(), port
	c.SecretKey = p.o.Identity.ClusterKey
	c.Delegate, c.Alive, c.Merge, c.Events, c.Ping, c.Conflict = d, d, d, d, d, d
	c.TCPTimeout = 5 * time.Second
	c.EnableCompression = false // keys and signatures do not compress
	c.HandoffQueueDepth = 4096
	// A dead node may return immediately with another address: its certificate and signature prove
	// its name.
	c.DeadNodeReclaimTime = time.Nanosecond
	c.PushPullInterval = 15 * time.Second
	// memberlist piggybacks its membership updates on probes. So separate update messages can be
	// rare, and are sent at the same interval as probes.
	c.GossipInterval = c.ProbeInterval
	c.Logger = logger
	list, err := memberlist.Create(c)
	if err != nil {
		return errors.Join(err, c.Transport.Shutdown())
	}
	p.list.Store(list)
	p.delegate = d
	return nil
}

// fixed reports whether the configuration key bind sets a specific address.
func (p *Peer) fixed() bool {
	bind, _ := netip.ParseAddr(p.o.Config.Bind)
	return bind.IsValid() && !bind.IsUnspecified()
}

// meta returns the signed metadata of this node for memberlist.
func (p *Peer) meta() []byte {
	p2p, direct := p.o.Transport.Ports()
	m := meta{
		Started: uint64(p.started.UnixNano()), Addr: p.Addr().Addr(), Port: p.Addr().Port(), P2P: uint16(p2p), Direct: uint16(direct),
		Cert: p.o.Identity.Certificate(),
	}
	m.setVersion(p.table.version)
	if p.leaving.Load() {
		m.Flags |= flagLeaving
	}
	if p.o.Admits != nil && p.o.Admits() {
		how := byte(flagWarrant)
		if p.o.HasAuthority != nil && p.o.HasAuthority() {
			how = flagAuthority
		} else if w, ok := p.o.Identity.Warrant(); ok && w.Lasts() {
			how |= flagLasting
		}
		m.Flags |= flagAdmits | how
	}
	return m.sign(p.o.Identity.PrivateKey())
}

// run drives p.machine once per period and for each message.
func (p *Peer) run(ctx context.Context) {
	var timer <-chan time.Time // replaces a nil Turn; has a random start and jitter
	if p.o.Turn == nil {
		timer = time.After(p.random(p.period()))
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.o.Turn:
			p.tick()
		case <-timer:
			p.tick()
			timer = time.After(p.period()*95/100 + p.random(p.period()/10))
		case raw := <-p.inbox:
			p.receive(raw)
		}
	}
}

// tick does the work of one period.
func (p *Peer) tick() {
	p.table.prune()
	self := p.o.Self()
	p.step(func(now time.Duration) {
		p.machine.Update(self, now)
		p.machine.Tick(now)
	})
}

// random returns a random duration below limit. It takes p.mu, because p.machine uses the same
// random source, even in View.
func (p *Peer) random(limit time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Duration(p.o.Rand.Int64N(int64(limit)))
}

// step updates the roster and runs the callback do under p.mu, so the callback may use p.machine.
// Then it sends the packets that p.machine has queued.
func (p *Peer) step(do func(now time.Duration)) {
	list, gone, changed := p.table.roster()
	p.mu.Lock()
	if changed {
		p.roster.List = list
		for _, n := range gone {
			p.machine.Remove(n)
		}
	}
	do(time.Since(p.started))
	send := p.machine.Ready().Send
	p.mu.Unlock()
	for _, packet := range send {
		p.send(packet)
	}
}

func (p *Peer) send(packet gossip.Packet) {
	node, ok := p.table.target(packet.To)
	if !ok {
		return
	}
	p.seq++
	e := envelope{From: p.o.Identity.Name(), Seq: p.seq, Msg: packet.Msg.Encode()}
	raw := e.seal(packet.To, p.o.Identity.PrivateKey())
	if err := sendDatagram(p.list.Load(), node, raw); err != nil {
		p.log.Debug("gossip not sent", "to", packet.To, "err", err)
		return
	}
	p.sent.Add(1)
	p.sentBytes.Add(uint64(len(raw)))
}

// sendDatagram is SendBestEffort without memberlist's CRC, which adds nothing to the authenticated encryption.
// Go's routine for that CRC begins with a branch around AVX-512. A Skylake Xeon lowers its clock by a quarter even if it
// only speculates on these instructions, and a Python program on the same core then keeps it low.
func sendDatagram(list *memberlist.Memberlist, to *memberlist.Node, raw []byte) error {
	return list.SendToAddress(to.FullAddress(), raw)
}

func (p *Peer) receive(raw []byte) {
	if len(raw) > 0 && raw[0] == removalMessage {
		p.learnRemoval(raw[1:])
		return
	}
	e, err := p.table.accept(raw)
	if err == nil && p.table.runsOtherVersion(e.From) {
		p.table.answered(e.From)
		return
	}
	var msg gossip.Message
	if err == nil {
		msg, err = gossip.Decode(e.Msg)
	}
	if err != nil {
		p.log.Debug("gossip rejected", "err", err)
		return
	}
	p.received.Add(1)
	p.receivedBytes.Add(uint64(len(raw)))
	p.table.answered(e.From)
	p.heard.Store(int64(time.Since(p.started)))
	if msg.Kind != gossip.KindPush {
		p.step(func(now time.Duration) { p.machine.Step(e.From, msg, now) })
		return
	}
	self := p.o.Self() // the ack carries the current load, including newly accepted processes
	p.step(func(now time.Duration) {
		p.machine.Update(self, now)
		p.machine.Step(e.From, msg, now)
	})
}

// notify logs the changes of members, and passes them to OnChange.
func (p *Peer) notify(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.table.wake:
		}
		for _, m := range p.table.takeEvents() {
			if !m.Self {
				p.log.Info("member has a new state", "node", string(m.Name), "state", string(m.State), "addr", m.Addr.String())
			}
			if p.o.OnChange != nil {
				p.o.OnChange(m)
			}
		}
	}
}

// Members returns all members sorted by name, including this node and those that died or left
// recently.
func (p *Peer) Members() []Member { return p.table.all() }

// State returns the state of member n, or "" if this node does not know it.
func (p *Peer) State(n id.Node) State { return p.table.state(n) }

// RunsOtherVersion reports whether n is a member whose agent runs, and has another version.
func (p *Peer) RunsOtherVersion(n id.Node) bool { return p.table.runsOtherVersion(n) }

// View returns the known loads of other nodes, the newest first. Each entry is only a hint.
func (p *Peer) View() []gossip.Entry {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.machine.View(time.Since(p.started))
}

// Resolve returns the address of a member, for the transport.
func (p *Peer) Resolve(n id.Node) (transport.Address, bool) {
	a, ok := p.table.resolve(n, false)
	if !ok && p.o.Bound != nil && p.o.Bound(n) {
		return p.table.resolve(n, true)
	}
	return a, ok
}

// Renewed tells other nodes that this node has a new certificate. It returns when the update has
// been broadcast, or after d.
func (p *Peer) Renewed(d time.Duration) error {
	defer p.spread()()
	return p.list.Load().UpdateNode(d)
}

// spreadEvery is the time between two pings of spread.
const spreadEvery = 20 * time.Millisecond

// spread pings the live members in turn until the caller calls stop. Each ping carries this node's
// pending membership updates. Without the pings, memberlist would send them only about once a
// second (see listenLocked).
func (p *Peer) spread() (stop func()) {
	done := make(chan struct{})
	p.stopped.Go(func() {
		for i := 0; ; i++ {
			ms := p.Members() // never empty: it includes this node
			if m := ms[i%len(ms)]; !m.Self && m.State == Alive {
				p.stopped.Go(func() { _, _ = p.list.Load().Ping(string(m.Name), net.UDPAddrFromAddrPort(m.Addr)) })
			}
			select {
			case <-done:
				return
			case <-time.After(spreadEvery):
			}
		}
	})
	return func() { close(done) }
}

// Addr returns the membership address that this node announces.
func (p *Peer) Addr() netip.AddrPort { return *p.addr.Load() }

// Stats counts the gossip messages since the Peer started, and their bytes including signatures.
type Stats struct {
	Sent, SentBytes         uint64
	Received, ReceivedBytes uint64
}

// Stats returns the counters, for metrics.
func (p *Peer) Stats() Stats {
	return Stats{Sent: p.sent.Load(), SentBytes: p.sentBytes.Load(), Received: p.received.Load(), ReceivedBytes: p.receivedBytes.Load()}
}

// Leave tells other nodes that this one leaves the cluster. It returns when the announcement has
// been broadcast, or at the deadline of ctx. Call Close afterwards.
func (p *Peer) Leave(ctx context.Context) error {
	p.leaving.Store(true)
	p.listMu.Lock()
	defer p.listMu.Unlock()
	if p.delegate.retired.Load() {
		return nil // it has left its old address, and has no new one
	}
	defer p.spread()()
	if err := p.list.Load().UpdateNode(timeLeft(ctx) / 2); err != nil {
		p.log.Debug("cannot announce that this node leaves; others will see it as dead", "err", err)
	}
	if err := p.list.Load().Leave(timeLeft(ctx)); err != nil {
		return fmt.Errorf("leave the cluster: %w", err)
	}
	return nil
}

// timeLeft returns the time until the deadline of ctx, or 5 s if it has none.
func timeLeft(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return max(time.Until(end), time.Millisecond)
	}
	return 5 * time.Second
}

// Close ends membership without telling other nodes. Unless Leave was called first, they will see
// this node as dead.
func (p *Peer) Close() error {
	p.closing.Do(func() {
		p.stop()
		p.listMu.Lock()
		p.closeErr = p.list.Load().Shutdown()
		p.listMu.Unlock()
		p.stopped.Wait()
	})
	return p.closeErr
}
