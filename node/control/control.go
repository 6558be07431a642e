// Package control implements the server and the client of the agent's control socket: HTTP with
// JSON over a unix socket. Its one invariant: the sender of a request is identified by the kernel,
// never by the request itself. For a user of another node, that node's agent supplies the name.
// Only root sees the commands of other users' processes.
package control

import (
	"context"
	"errors"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/node/api"
)

// Asker is the sender of a request, as reported by the kernel for the connection (SO_PEERCRED).
type Asker struct {
	UID uint32
	GID uint32
	PID int32 // PID in the agent's namespace; 0 if the asker is not visible there
	// Remote is set if the asker is on another node. UID is then the local account with the same
	// name.
	Remote bool
	// Distrust says why an asker of another node has no account here, and what would change that.
	Distrust string
}

// Root says whether the asker is root.
func (a Asker) Root() bool { return a.UID == 0 }

// means returns the process that the asker means by pid. An asker in a PID namespace names itself by its
// inner number.
func (a Asker) means(pid id.HomePID) id.HomePID {
	if a.PID > 0 && !a.Remote && procfs.Default.Inner(int(a.PID)) == int(pid) {
		return id.HomePID(a.PID)
	}
	return pid
}

// NoOwner is the UID of a guest: its user exists only at its home. Only root sees its command.
const NoOwner = ^uint32(0)

// Process is a row of the process table with the UID of its owner. The server removes the command
// and the evidence from rows of other users.
type Process struct {
	UID uint32
	api.Process
}

// Explanation is an api.Explanation with the UID of the process's owner.
type Explanation struct {
	UID uint32
	api.Explanation
}

// Move is a move that has ended, with the UID of the process's owner.
type Move struct {
	UID uint32
	api.Move
}

// Backend is the agent behind the socket. Its methods are called concurrently. A context ends when
// the client disconnects or the server shuts down. A move that is already committed goes on.
type Backend interface {
	// Status returns this node's view of the cluster. Every user may read it.
	Status(ctx context.Context) (api.Status, error)

	// Processes lists all guests, and the processes of this home that are moving, away, or
	// candidates for the balancer. If all is true, it also lists the other processes.
	Processes(ctx context.Context, asker Asker, all bool) ([]Process, error)

	// Migrate moves one process and returns when the move has ended. Refused and failed moves are
	// results, not errors. The backend decides whether the asker could trace the process. The
	// server has only checked that req is well formed and that AllowPrivileged comes from root.
	Migrate(ctx context.Context, asker Asker, req api.MigrateRequest) (api.MigrateResult, error)

	// Explain reports whether this asker may move a process, with all known reasons. It does not
	// touch the process. An empty home means this node.
	Explain(ctx context.Context, asker Asker, pid id.HomePID, home id.Node) (Explanation, error)

	// Owner carries out a command of the machine's owner or administrator. The server has only
	// checked that root-only commands come from root.
	Owner(ctx context.Context, asker Asker, req api.OwnerRequest) (api.OwnerState, error)

	// Events lists the events of this node whose sequence number is above since, oldest first.
	Events(ctx context.Context, asker Asker, since uint64) (api.Events, error)

	// WhyNot says why the balancer does not move a process now.
	WhyNot(ctx context.Context, asker Asker, pid id.HomePID) (WhyNot, error)

	// Place chooses the node for a process that is about to call execve. The backend checks that
	// the process belongs to the asker.
	Place(ctx context.Context, asker Asker, req api.PlaceRequest) (api.Placement, error)

	// Link measures the TLS connection between this node and another one.
	Link(ctx context.Context, asker Asker, req api.LinkRequest) (api.Link, error)

	// Membership returns the part of the agent that admits and removes machines.
	Membership() Membership

	// Moves lists the latest moves of processes whose home is this node, oldest first.
	Moves(ctx context.Context, asker Asker) ([]Move, error)

	// Relay passes a request to a node, which answers it with Server.Answer. The node may be this
	// one.
	Relay(ctx context.Context, asker Asker, node string, req Request) (Reply, error)

	// Health returns the facts for mosixctl doctor. If probe names a node, it tests the ports of
	// that node.
	Health(ctx context.Context, probe id.Node) (api.Health, error)

	// Where returns the location of a process of this home. If from names a node, it waits while
	// the process runs on that node.
	Where(ctx context.Context, pid id.HomePID, from id.Node) (api.Location, error)
}

// WhyNot is an explanation with the verdict of the policy.
type WhyNot struct {
	Explanation
	Policy string
	Would  bool
	To     id.Node
	Why    string
	Began  string
	Inputs *api.DecisionInputs

	Protection string // see api.WhyNot
	Limit      *api.Advice
	Widen      *api.Widen
	Closed     map[id.Node]api.NodeWishes
}

// Errors that a Backend wraps to choose the status of the answer. Any other error is an Internal
// Server Error.
var (
	ErrNoProcess   = errors.New("no such process")                    // 404
	ErrNoNode      = errors.New("no such node")                       // 404
	ErrNoToken     = errors.New("no such token")                      // 404
	ErrForbidden   = errors.New("not permitted")                      // 403
	ErrInvalid     = errors.New("invalid request")                    // 400
	ErrUnavailable = errors.New("agent is starting or shutting down") // 503
)

func (a Asker) mayRead(owner uint32) bool { return a.Root() || (owner != NoOwner && a.UID == owner) }

func (a Asker) processes(in []Process) api.Processes {
	out := api.Processes{Processes: make([]api.Process, 0, len(in))}
	for _, p := range in {
		out.Processes = append(out.Processes, a.process(p.UID, p.Process))
	}
	return out
}

func (a Asker) process(owner uint32, p api.Process) api.Process {
	p.Refusals = a.refusals(owner, p.Refusals)
	if !a.mayRead(owner) {
		p.Command, p.Name, p.Container, p.Unit, p.Hidden = "", "", "", "", true
	}
	return p
}

func (a Asker) explanation(e Explanation) api.Explanation {
	out := e.Explanation
	out.Process = a.process(e.UID, out.Process)
	out.Refusals = a.refusals(e.UID, out.Refusals)
	if a.Distrust != "" {
		out.Refusals = append(out.Refusals, image.Refusal{What: "distrusted", Why: a.Distrust})
	}
	out.Unfit = a.refusals(e.UID, out.Unfit)
	out.Unsavable = a.refusals(e.UID, out.Unsavable)
	return out
}

func (a Asker) moves(in []Move) api.Moves {
	out := api.Moves{Moves: make([]api.Move, 0, len(in))}
	for _, m := range in {
		m.Refusals = a.refusals(m.UID, m.Refusals)
		if !a.mayRead(m.UID) {
			m.Error, m.Name = "", ""
		}
		out.Moves = append(out.Moves, m.Move)
	}
	return out
}

// refusals copies rs. It removes the evidence (open files, mapped files) unless the asker is the
// owner or root. The result is never nil, so that JSON clients get a list and not null.
func (a Asker) refusals(owner uint32, rs image.Refusals) image.Refusals {
	out := make(image.Refusals, 0, len(rs))
	for _, r := range rs {
		if !a.mayRead(owner) {
			r.Evidence = ""
		}
		out = append(out, r)
	}
	return out
}
