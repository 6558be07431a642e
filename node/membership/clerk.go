// Package membership keeps a node in its cluster. It admits machines, renews certificates and
// warrants, removes nodes, and remembers the machines that are off. It reaches processes and other
// nodes only through Agent and Peer, so tests can run it for years of a false clock. Its one
// invariant: a node signs only with the authority's key or a warrant in its own state directory.
package membership

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/internal/tick"
	"mosix/node/api"
	"mosix/node/control"
)

// Agent is what a Clerk needs of the rest of the agent.
type Agent struct {
	// Ask sends q to the Clerk of another node, and decodes its JSON answer.
	Ask      func(ctx context.Context, to id.Node, q Request, answer any) error
	Drop     func(id.Node) // closes the connections with a node
	DoorPort func() int    // returns the TCP port whose joining machines reach Clerk.Admit
	Event    func(api.Event)
	Status   func(context.Context) (api.Status, error)

	Closing func() bool        // reports whether the agent shuts down, or has been vacated
	Bound   func(id.Node) bool // reports whether a process of this node runs there, or a guest is from there
	// Separate moves the processes home that bind this node to x. If x is "", it moves all.
	Separate func(ctx context.Context, x id.Node)
	// Vacate closes the node, moves all processes home, and calls then. It opens the node again if a
	// process is left, or if then fails.
	Vacate func(ctx context.Context, then func() error) (moved int, err error)
}

// Peer is what a Clerk needs of a peer.Peer.
type Peer interface {
	Addr() netip.AddrPort
	Members() []peer.Member
	State(id.Node) peer.State
	Remove(removal []byte) error
	Renewed(limit time.Duration) error
}

// Options are the arguments of New.
type Options struct {
	StateDir string
	Identity *identity.Identity
	Roster   admission.List // the content of admission.RosterFile
	Agent    Agent
	Tick     *tick.Ticker
	Log      *slog.Logger
}

// Clerk does the membership work of one node.
type Clerk struct {
	ctx    context.Context // ends when the agent does
	dir    string          // the state directory
	name   id.Node
	ident  *identity.Identity
	book   *admission.Book   // the tokens with which machines join
	roster *admission.Roster // the machines that were admitted
	agent  Agent
	tick   *tick.Ticker
	log    *slog.Logger

	joined chan struct{} // closed when peer is set
	peer   Peer

	tried time.Time // when renew last tried; only renew uses it

	mu               sync.Mutex
	certificateError string // why the present certificate files of this node cannot be used
}

var _ control.Membership = (*Clerk)(nil)

// New returns the Clerk of an agent that ends with ctx. Before Join, only the hooks of the transport
// and the peer may be called (Admit, Tolerates, CanAdmit, HasAuthority, OnRemoved), and RefusesMoves.
func New(ctx context.Context, o Options) *Clerk {
	return &Clerk{ctx: ctx, dir: o.StateDir, name: o.Identity.Name(), ident: o.Identity, agent: o.Agent, tick: o.Tick, log: o.Log,
		book: admission.OpenBook(o.StateDir), roster: admission.NewRoster(o.StateDir, o.Identity, o.Roster), joined: make(chan struct{})}
}

// Join gives the Clerk the started peer of its node. It must be called once.
func (k *Clerk) Join(p Peer) {
	k.peer = p
	close(k.joined)
}

func (k *Clerk) hasJoined() bool {
	select {
	case <-k.joined:
		return true
	default:
		return false
	}
}

// Run does the periodic work until the agent ends, and then saves the roster.
func (k *Clerk) Run() {
	var wg sync.WaitGroup
	for _, f := range []func(){k.watchCertificate, k.rememberMembers, k.keepRoster, k.shareRoster} {
		wg.Go(f)
	}
	wg.Wait()
	k.saveRoster(true)
}

// pause waits for d. It returns false if the agent ends first.
func (k *Clerk) pause(d time.Duration) bool {
	select {
	case <-k.ctx.Done():
		return false
	case <-k.tick.After(d):
		return true
	}
}

// announceTime limits a broadcast. A node that misses it gets the news with the next exchange of
// members.
const announceTime = 5 * time.Second

// announce tells the members of a new certificate or warrant of this node.
func (k *Clerk) announce() {
	if err := k.peer.Renewed(announceTime); err != nil {
		k.log.Info("not all nodes may know the new certificate or warrant of this node yet", "err", err)
	}
}

// Request is a request of one Clerk to another.
type Request struct {
	Op          string
	Warrant     []byte // for opEmpower and opRenew
	Certificate []byte // for opCertify
	Force       bool   // for opLeave
}

// Answers reports whether op is an operation of Clerk.Answer.
func Answers(op string) bool {
	return slices.Contains([]string{opRoster, opRenew, opLeave, opEmpower, opCertify}, op)
}

// Answer returns the answer to a request of the Clerk of node from, to be encoded as JSON.
func (k *Clerk) Answer(ctx context.Context, from id.Node, q Request) any {
	var err error
	switch q.Op {
	case opRoster:
		return k.absent()
	case opRenew:
		return k.renewFor(from, q.Warrant)
	case opLeave:
		return k.release(ctx, from, q.Force)
	case opEmpower:
		err = k.takeWarrant(q.Warrant)
	case opCertify:
		err = k.adopt(q.Certificate)
	}
	if err != nil {
		return papersAnswer{Op: q.Op, Error: err.Error()}
	}
	return papersAnswer{Op: q.Op}
}

// admitters returns the other live members that can admit machines. Those that may have the
// authority's key come first, because no removal revokes what that key has signed.
func (k *Clerk) admitters() []peer.Member {
	var first, promoted []peer.Member
	for _, m := range k.peer.Members() {
		switch {
		case m.Self || !m.Admits || m.State != peer.Alive:
		case m.HasWarrant:
			promoted = append(promoted, m)
		default:
			first = append(first, m)
		}
	}
	return append(first, promoted...)
}
