// Package control serves the agent's control socket, and is its client: HTTP with JSON over a unix
// socket. Its one invariant: the kernel says which user has sent a request, never the request
// itself. For a user of another node, that node's agent supplies the name.
// Only root sees the commands of other users' processes.
package control

import (
	"context"
	"errors"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
)

// Asker is the sender of a request, as reported by the kernel for the connection (SO_PEERCRED).
type Asker struct {
	UID uint32
	GID uint32
	PID int32 // in the agent's PID namespace; 0 if the asker is not visible there
	// Remote: the asker is on another node, and UID is the account with the same name here.
	Remote bool
}

// Root says whether the asker is root.
func (a Asker) Root() bool { return a.UID == 0 }

// NoOwner is the UID of a guest: its user exists only at its home. Only root sees its command.
const NoOwner = ^uint32(0)

// Process is a row of the process table with its owner. The server takes command and evidence out of the rows of others.
type Process struct {
	UID uint32
	api.Process
}

// Explanation is an explanation with the owner of the process.
type Explanation struct {
	UID uint32
	api.Explanation
}

// Move is a move that has ended, with the owner of the process.
type Move struct {
	UID uint32
	api.Move
}

// Backend is the agent behind the socket. Its methods are called concurrently. A context ends when
// the client disconnects or the server shuts down. A move that is already committed goes on.
type Backend interface {
	// Status returns this node's view of the cluster. Every user may read it.
	Status(ctx context.Context) (api.Status, error)

	// Processes lists the processes of this home that are candidates for the balancer, moving or
	// away, and all guests. With all, also those that are no candidates.
	Processes(ctx context.Context, asker Asker, all bool) ([]Process, error)

	// Migrate moves one process and returns when the move has ended. Refused and failed moves are results, not errors. The
	// backend decides whether the asker could trace the process; the server has only checked that req is well formed and
	// that AllowPrivileged comes from root.
	Migrate(ctx context.Context, asker Asker, req api.MigrateRequest) (api.MigrateResult, error)

	// Explain says everything that is known about whether a process may move for this asker, without touching it. An empty
	// home is this node.
	Explain(ctx context.Context, asker Asker, pid id.HomePID, home id.Node) (Explanation, error)

	// Owner carries out a command of the machine's owner or administrator. The server has only
	// checked that commands for root alone come from root.
	Owner(ctx context.Context, asker Asker, req api.OwnerRequest) (api.OwnerState, error)

	// Events lists what happened on this node after event since, oldest first.
	Events(ctx context.Context, asker Asker, since uint64) (api.Events, error)

	// WhyNot says why the balancer does not move a process now.
	WhyNot(ctx context.Context, asker Asker, pid id.HomePID) (WhyNot, error)

	// Place chooses the node for a process that is about to call execve. The backend checks that
	// the process belongs to the asker.
	Place(ctx context.Context, asker Asker, req api.PlaceRequest) (api.Placement, error)

	// Link measures the TLS connection between this node and another one.
	Link(ctx context.Context, asker Asker, req api.LinkRequest) (api.Link, error)

	// Token makes a token with which machines join the cluster. The server has checked that the
	// asker is root.
	Token(ctx context.Context, asker Asker, req api.TokenRequest) (api.Token, error)

	// Remove removes a node from the cluster. The server has checked that the asker is root.
	Remove(ctx context.Context, asker Asker, req api.RemoveRequest) (api.Removed, error)

	// Empower lets another node admit and remove machines. The server has checked that the asker is
	// root.
	Empower(ctx context.Context, asker Asker, req api.EmpowerRequest) (api.Empowered, error)

	// Moves lists the latest moves of processes whose home is this node, oldest first.
	Moves(ctx context.Context, asker Asker) ([]Move, error)

	// Relay lets a node answer a request with Server.Answer. It may be this node.
	Relay(ctx context.Context, asker Asker, node string, req Request) (Reply, error)

	// Health returns the facts for mosixctl doctor. It tries the ports of node probe, if one is named.
	Health(ctx context.Context, probe id.Node) (api.Health, error)

	// Where returns the location of a process of this home. It waits while that runs on node from.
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
}

// Errors that a Backend wraps to choose the status of the answer. Any other error is an Internal Server Error.
var (
	ErrNoProcess   = errors.New("no such process")                    // 404
	ErrNoNode      = errors.New("no such node")                       // 404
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
		p.Command, p.Name, p.Hidden = "", "", true
	}
	return p
}

func (a Asker) explanation(e Explanation) api.Explanation {
	out := e.Explanation
	out.Process = a.process(e.UID, out.Process)
	out.Refusals = a.refusals(e.UID, out.Refusals)
	out.Unfit = a.refusals(e.UID, out.Unfit)
	return out
}

func (a Asker) moves(in []Move) api.Moves {
	out := api.Moves{Moves: make([]api.Move, 0, len(in))}
	for _, m := range in {
		m.Refusals = a.refusals(m.UID, m.Refusals)
		if !a.mayRead(m.UID) {
			m.Error = ""
		}
		out.Moves = append(out.Moves, m.Move)
	}
	return out
}

// refusals copies rs without the evidence (open files, mapped files) that only the owner may see. It is never nil: programs
// get a list, not null.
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
