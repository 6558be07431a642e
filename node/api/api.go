// Package api is the contract of the agent's control socket: HTTP with JSON over a unix socket. Its one invariant: names
// and meanings of fields that were released never change; fields are only added.
package api

import (
	"mosix/internal/id"
	"mosix/internal/image"
)

// Socket is where the local agent listens, unless its configuration says otherwise.
const Socket = "/run/mosix/control.sock"

// Status answers GET /v1/status.
type Status struct {
	Nodes    []Node    `json:"nodes"`
	Warnings []Warning `json:"warnings,omitempty"` // problems that need attention now
}

// Warning is something that an administrator should know or mend.
type Warning struct {
	What string  `json:"what"`           // a code for programs: WarnHostSilent, …
	Node id.Node `json:"node,omitempty"` // the node with the problem
	Text string  `json:"text"`           // in words, with the remedy
}

// Node is one row of mosixctl status.
type Node struct {
	Name          id.Node `json:"name"`
	ID            string  `json:"id"` // libp2p peer id
	Address       string  `json:"address"`
	State         string  `json:"state"` // alive suspect dead left expired removed
	Self          bool    `json:"self"`
	Load          float64 `json:"load"` // ready processes per unit of capacity
	CPUs          float64 `json:"cpus"` // processors, or the quota if there is one
	Speed         float64 `json:"speed"`
	MemTotalBytes uint64  `json:"mem_total_bytes"`
	MemFreeBytes  uint64  `json:"mem_free_bytes"`
	Guests        int     `json:"guests"`
	Away          int     `json:"away"`
	AgeSeconds    float64 `json:"age_seconds"`
	NodeWishes
	// When its certificate expires; 0: not known.
	CertificateEndUnixMS int64  `json:"certificate_end_unix_ms,omitempty"`
	Admits               bool   `json:"admits,omitempty"` // it can admit and remove nodes
	CPUModel             string `json:"cpu_model"`
	// CPULacks names the processor features because of which processes of this node cannot move
	// there. CPUAlsoHas names those because of which its processes cannot move here.
	CPULacks   []string `json:"cpu_lacks"`
	CPUAlsoHas []string `json:"cpu_also_has"`
	// CPUPortable: programs started by mosixctl run --portable can move both ways nevertheless.
	CPUPortable bool `json:"cpu_portable,omitempty"`
	// its vDSO differs: processes take the one of their home along
	OtherKernel bool `json:"other_kernel"`
}

// Processes answers GET /v1/processes[?all=1].
type Processes struct {
	Processes []Process `json:"processes"`
	Missing   []Missing `json:"missing,omitempty"` // only from mosixctl ps -A
}

// Process is one row of mosixctl ps: a process whose home is this node, or a guest of this node.
type Process struct {
	PID        id.HomePID `json:"pid"`
	Home       id.Node    `json:"home"`
	Where      id.Node    `json:"where"`
	Guest      bool       `json:"guest"` // its home is another node, and it runs here
	User       string     `json:"user"`
	Command    string     `json:"command"`
	State      string     `json:"state"`               // home moving away
	Name       string     `json:"name,omitempty"`      // as in ps -o comm
	MovingTo   id.Node    `json:"moving_to,omitempty"` // the target of a move that is under way
	CPUSeconds float64    `json:"cpu_seconds"`
	RSSBytes   uint64     `json:"rss_bytes"`
	Threads    int        `json:"threads"`
	Moves      int        `json:"moves"`
	Epoch      id.Epoch   `json:"epoch"`
	// it came home for a system call, and the balancer leaves it there for a while
	Locked bool `json:"locked"`
	Pinned bool `json:"pinned"` // locked by mosixctl lock: the balancer does not move it
	// For a process that is away, since it came to its host: forwarded system calls, their bytes,
	// and how long it waits for home, in seconds per second of CPU time.
	ForwardedCalls uint64  `json:"forwarded_calls"`
	ForwardedBytes uint64  `json:"forwarded_bytes"`
	Talk           float64 `json:"talk"`
	// Bytes per second that it wrote to its memory during the precopy of its last move from home;
	// 0: not known.
	WrittenPerSecond float64        `json:"written_per_second"`
	Refusals         image.Refusals `json:"refusals"`
	// For a process on a host that does not answer: since when, and until when it can come home if
	// the host answers again.
	SilentSinceUnixMS  int64 `json:"silent_since_unix_ms,omitempty"`
	ReturnsUntilUnixMS int64 `json:"returns_until_unix_ms,omitempty"`
	// it belongs to another user: command and evidence were removed
	Hidden bool `json:"hidden,omitempty"`
}

// MigrateRequest is the body of POST /v1/migrate.
type MigrateRequest struct {
	PID             id.HomePID `json:"pid"`
	Home            id.Node    `json:"home,omitempty"`  // empty: this node
	To              string     `json:"to"`              // a node's name, "home" or "best"
	Alone           bool       `json:"alone,omitempty"` // without the processes with which it shares memory
	AllowPrivileged bool       `json:"allow_privileged,omitempty"`
	Strategy        string     `json:"strategy,omitempty"` // "precopy" (default) or "stop-and-copy"
}

// MigrateResult answers a MigrateRequest, also if the move was refused (HTTP 409) or failed (HTTP
// 502).
type MigrateResult struct {
	PID      id.HomePID     `json:"pid"`
	Home     id.Node        `json:"home"`
	From     id.Node        `json:"from"`
	To       id.Node        `json:"to"`
	Result   string         `json:"result"` // moved refused failed
	Strategy string         `json:"strategy"`
	FreezeMS float64        `json:"freeze_ms"`
	TotalMS  float64        `json:"total_ms"`
	Bytes    uint64         `json:"bytes"`
	Rounds   int            `json:"rounds"`
	Refusals image.Refusals `json:"refusals"`
	Error    string         `json:"error,omitempty"` // why it failed
	// Where it runs now, if it came home on the way to another node but did not reach that one.
	Stopped id.Node `json:"stopped,omitempty"`
}

// Explanation answers GET /v1/explain?pid=N: everything that is known about whether PID may move.
type Explanation struct {
	Process   Process `json:"process"`
	Movable   bool    `json:"movable"`   // by an explicit command of the asking user
	Candidate bool    `json:"candidate"` // by the balancer, now
	// why not movable; if it moves only together with others, why not alone
	Refusals  image.Refusals `json:"refusals"`
	Elsewhere image.Refusals `json:"elsewhere,omitempty"` // why it cannot go to some nodes, though movable
	// the other processes that move together with it
	Family []id.HomePID   `json:"family,omitempty"`
	Unfit  image.Refusals `json:"unfit"` // why not a candidate, though movable
	// the shared memory that stays at home while it is away alone
	Anchors []Anchor `json:"anchors,omitempty"`
}

// Anchor is an area of shared memory that stays at home.
type Anchor struct {
	Name    string `json:"name"` // as in /proc/PID/maps
	Bytes   uint64 `json:"bytes"`
	Touches uint64 `json:"touches"` // how often the guest has asked home for it since it left
}

// Error is the body of every answer with a status of 400 or more that is not a MigrateResult.
type Error struct {
	Error string `json:"error"`
}
