package api

import "mosix/internal/id"

// Values of OwnerRequest.Op.
const (
	OpBlock    = "block"    // take no guests
	OpUnblock  = "unblock"  // take guests again
	OpStay     = "stay"     // the balancer sends none of this node's processes away
	OpNoStay   = "nostay"   // the balancer may send them away again
	OpExpel    = "expel"    // send all guests home, and return when they have gone
	OpBring    = "bring"    // bring all of this node's processes home, and return when they are here
	OpLock     = "lock"     // the balancer leaves process PID where it is
	OpUnlock   = "unlock"   // the balancer may move it again
	OpSetSpeed = "setspeed" // set the speed of a processor: 1 is standard, 0 as measured
	OpHere     = "here"     // the owner counts as present, whatever the agent detects
	OpGone     = "gone"     // the owner counts as away
	OpAuto     = "auto"     // the agent detects whether the owner is present
	OpShow     = "show"     // nothing changes
)

// OwnerRequest is the body of POST /v1/owner.
type OwnerRequest struct {
	Op    string     `json:"op"`
	PID   id.HomePID `json:"pid,omitempty"`   // for lock and unlock
	Speed float64    `json:"speed,omitempty"` // for setspeed
}

// OwnerState answers an OwnerRequest, and GET /v1/owner.
type OwnerState struct {
	Node    id.Node `json:"node"`
	Blocked bool    `json:"blocked"` // by command: it takes no guests
	Stay    bool    `json:"stay"`    // the balancer sends none of its processes away
	Speed   float64 `json:"speed"`   // of a processor, as used now
	Owner   string  `json:"owner"`   // here, gone or auto
	Present bool    `json:"present"` // the owner is at the machine, as detected or by command
	Why     string  `json:"why"`     // why Present has its value
	Guests  int     `json:"guests"`  // here now
	Away    int     `json:"away"`    // processes of this node on other nodes
	Moved   int     `json:"moved"`   // by this expel or bring
	Left    []Left  `json:"left"`    // processes that expel or bring could not move
	TookMS  float64 `json:"took_ms"`
}

// Left is a process that could not be moved.
type Left struct {
	PID  id.HomePID `json:"pid"`
	Home id.Node    `json:"home"`
	Why  string     `json:"why"`
}

// Kinds of events.
const (
	EventDecision = "decision" // the balancer decided on a move, or has a new reason for no move
	EventMove     = "move"     // one of this node's processes moved, or did not
	EventGuest    = "guest"    // a guest arrived or left
	EventHost     = "host"     // a node with processes of this one does not answer, or answers again
	EventOwner    = "owner"    // commands such as block and expel, and the return of the owner
)

// Events answers GET /v1/events?since=N: what happened after event N, oldest first. An agent remembers at least the last 1000.
type Events struct {
	Events []Event `json:"events"`
}

// Event is something that happened on this node.
type Event struct {
	Seq    uint64          `json:"seq"`
	UnixMS int64           `json:"unix_ms"`
	Kind   string          `json:"kind"`
	Node   id.Node         `json:"node,omitempty"` // where it happened; only with -A or --node
	PID    id.HomePID      `json:"pid,omitempty"`
	Home   id.Node         `json:"home,omitempty"`
	To     id.Node         `json:"to,omitempty"`
	Text   string          `json:"text"` // in words, with numbers
	Inputs *DecisionInputs `json:"inputs,omitempty"`
}

// DecisionInputs has the inputs of a decision of the balancer.
type DecisionInputs struct {
	Policy    string         `json:"policy"`
	Mean      float64        `json:"mean"` // load as the node itself sees it: it rises slowly
	Load      float64        `json:"load"` // measured load, with processes that are about to arrive
	MemFree   uint64         `json:"mem_free_bytes"`
	Processes []ProcessInput `json:"processes"`
	Nodes     []NodeInput    `json:"nodes"`
	Pending   int            `json:"pending"` // moves under way
}

// ProcessInput is a candidate as the policy saw it.
type ProcessInput struct {
	PID        id.HomePID `json:"pid"`
	Home       id.Node    `json:"home"`
	CPUSeconds float64    `json:"cpu_seconds"`
	Ready      float64    `json:"ready"` // tasks that were ready on average over the last period
	Bytes      uint64     `json:"bytes"`
	// seconds that it would wait for home per second of CPU time, if it were away
	Talk      float64 `json:"talk"`
	Unmovable string  `json:"unmovable,omitempty"`
}

// NodeInput is another node as the policy saw it.
type NodeInput struct {
	Name       id.Node `json:"name"`
	Exported   float64 `json:"exported"`
	Load       float64 `json:"load"`
	AgeSeconds float64 `json:"age_seconds"`
	Unfit      string  `json:"unfit,omitempty"`
}

// WhyNot answers GET /v1/why-not?pid=N: why the balancer does not move a process now, or that it would.
type WhyNot struct {
	Explanation
	Policy string  `json:"policy"`
	Would  bool    `json:"would"` // it would move it now
	To     id.Node `json:"to,omitempty"`
	Why    string  `json:"why"` // in words, with numbers
	// where it was placed when it had just started, and why; empty if it was not considered
	Began  string          `json:"began,omitempty"`
	Inputs *DecisionInputs `json:"inputs,omitempty"`
}

// PlaceRequest is the body of POST /v1/place. It asks for a node for a process that is about to
// call execve.
type PlaceRequest struct {
	PID     id.HomePID `json:"pid"`
	Program string     `json:"program"`          // path of its file
	Select  string     `json:"select,omitempty"` // a condition for the node, kept for as long as the process lives
	// expressions: the node with the lowest value is the best
	Order string `json:"order,omitempty"`
}

// Placement answers a PlaceRequest.
type Placement struct {
	Home id.Node `json:"home"`
	To   id.Node `json:"to,omitempty"` // empty: it starts at home
	Why  string  `json:"why"`
}
