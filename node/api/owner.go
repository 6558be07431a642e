package api

import (
	"time"

	"mosix/internal/id"
)

// Values of OwnerRequest.Op.
const (
	OpBlock    = "block"    // take no guests
	OpPause    = "pause"    // send all guests home, and take none for a time
	OpUnblock  = "unblock"  // take guests again
	OpStay     = "stay"     // the balancer sends none of this node's processes away
	OpNoStay   = "nostay"   // the balancer may send this node's processes away again
	OpExpel    = "expel"    // send all guests home, and return when they have gone
	OpBring    = "bring"    // bring all of this node's processes home, and return when they are here
	OpEvacuate = "evacuate" // OpBlock, OpExpel and OpBring; also OpStay, until OpUnblock
	OpLock     = "lock"     // the balancer leaves process PID and its later children where they are
	OpUnlock   = "unlock"   // the balancer may move process PID again
	OpProtect  = "protect"  // set the protection of process PID and its children, from their next move on
	OpSetSpeed = "setspeed" // set the processor speed: 1 is standard, 0 selects the measured speed
	OpHere     = "here"     // the owner counts as present, whatever the agent detects
	OpGone     = "gone"     // the owner counts as away
	OpAuto     = "auto"     // the agent detects whether the owner is present
	OpShow     = "show"     // only report the state
)

// Words for a node that takes no guests for a time, in refusals and in mosixctl status.
const (
	OffHours = "off-hours" // it is outside its guest_hours
	Paused   = "paused"    // mosixctl block --for is in effect
)

// LongestPause is the upper bound of OwnerRequest.ForMS.
const LongestPause = 24 * time.Hour

// Minute formats the time at which a node takes guests again, rounded up to a minute.
func Minute(t time.Time) string { return t.Add(time.Minute - 1).Format("Mon 2 Jan 15:04 MST") }

// OwnerRequest is the body of POST /v1/owner.
type OwnerRequest struct {
	Op    string     `json:"op"`
	PID   id.HomePID `json:"pid,omitempty"`    // the process for OpLock, OpUnlock and OpProtect
	Speed float64    `json:"speed,omitempty"`  // the new speed for OpSetSpeed
	Run   bool       `json:"run,omitempty"`    // the OpLock comes from mosixctl run --stay
	ForMS int64      `json:"for_ms,omitempty"` // how long an OpPause lasts
	// Protect is on, strict or off, for OpProtect.
	Protect string `json:"protect,omitempty"`
}

// OwnerState answers an OwnerRequest, and GET /v1/owner.
type OwnerState struct {
	Node       id.Node `json:"node"`
	Blocked    bool    `json:"blocked"`              // mosixctl block is in effect: the node takes no guests
	Stay       bool    `json:"stay"`                 // the balancer sends none of the node's processes away
	Speed      float64 `json:"speed"`                // processor speed in effect
	Owner      string  `json:"owner"`                // presence mode: OpHere, OpGone or OpAuto
	Present    bool    `json:"present"`              // the owner is at the machine, as detected or declared
	Why        string  `json:"why"`                  // why the owner counts as present or absent
	OnBattery  bool    `json:"on_battery,omitempty"` // the machine runs on battery, so it takes no guests
	Guests     int     `json:"guests"`               // number of guests on this node
	Away       int     `json:"away"`                 // processes of this node on other nodes
	Moved      int     `json:"moved"`                // processes moved by this OpExpel, OpBring or OpEvacuate
	Left       []Left  `json:"left"`                 // processes that the command could not move
	TookMS     float64 `json:"took_ms"`
	GuestHours string  `json:"guest_hours,omitempty"` // the key guest_hours
	// Recess says why the node takes no guests until OpensUnixMS: guest_hours, or mosixctl block --for.
	Recess      string `json:"recess,omitempty"`
	OpensUnixMS int64  `json:"opens_unix_ms,omitempty"`
	// Jobs answers OpEvacuate. It lists what a reboot would end: the processes of this node that have
	// moved or have computed for a while.
	Jobs      []Process    `json:"jobs,omitzero"`
	Unsavable []id.HomePID `json:"unsavable,omitempty"` // those of them that a checkpoint would refuse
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
	EventMove     = "move"     // a move of one of this node's processes succeeded or failed
	EventHost     = "host"     // a host of this node's processes went silent, or answers again
	EventOwner    = "owner"    // commands such as block and expel, and the return of the owner
	EventPower    = "power"    // the machine sleeps, wakes up, shuts down, or changes to or from its battery
	EventWrite    = "write"    // a process has ended before it got the error of a write
	EventRehome   = "rehome"   // a job leaves or arrives for good, or such a job ends
	EventTakeover = "takeover" // a process has lost its host, and continues at home from its copy
)

// Events answers GET /v1/events?since=N: the events after event N, oldest first. An agent keeps at
// least the last 1000 events.
type Events struct {
	Events []Event `json:"events"`
}

// Event is something that happened on this node.
type Event struct {
	Seq    uint64          `json:"seq"`
	UnixMS int64           `json:"unix_ms"`
	Kind   string          `json:"kind"`
	Node   id.Node         `json:"node,omitempty"` // node of the event; set by mosixctl events
	PID    id.HomePID      `json:"pid,omitempty"`
	Home   id.Node         `json:"home,omitempty"`
	To     id.Node         `json:"to,omitempty"`
	Text   string          `json:"text"` // description, with the relevant figures
	Inputs *DecisionInputs `json:"inputs,omitempty"`
	// Summary is a sentence without the arithmetic of Text. It is empty if Text has none.
	Summary string `json:"summary,omitempty"`

	// The agent appends Private to Text if root or the user UID asks.
	Private string `json:"-"`
	UID     uint32 `json:"-"`
}

// DecisionInputs holds the inputs of a decision of the balancer.
type DecisionInputs struct {
	Policy    string         `json:"policy"`
	Mean      float64        `json:"mean"` // load average for the node's own decisions; rises slowly
	Load      float64        `json:"load"` // measured load, including incoming processes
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
	Ready      float64    `json:"ready"` // average number of ready tasks in the last period
	Bytes      uint64     `json:"bytes"`
	// Talk is the seconds that the process would wait for home per CPU second if it were away.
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

// WhyNot answers GET /v1/why-not?pid=N. It says whether the balancer would move the process now,
// and why.
type WhyNot struct {
	Explanation
	Policy string  `json:"policy"`
	Would  bool    `json:"would"` // the balancer would move the process now
	To     id.Node `json:"to,omitempty"`
	Why    string  `json:"why"` // the reason, with the relevant figures
	// Protection says what copies of the process would cost on the node where they cost least.
	Protection string `json:"protection,omitempty"`
	// Limit is set if the limit of its home, or its protection, holds the process back.
	Limit *Advice `json:"limit,omitempty"`
	// Widen is set if the process stays only because its home runs too few workers.
	Widen *Widen `json:"widen,omitempty"`
	// Closed has the other nodes that take no guests until a known time.
	Closed map[id.Node]NodeWishes `json:"closed,omitempty"`
	// Began says where the balancer placed the process just after its start, and why. It is empty
	// if the process was not considered for placement.
	Began  string          `json:"began,omitempty"`
	Inputs *DecisionInputs `json:"inputs,omitempty"`
}

// PlaceRequest is the body of POST /v1/place. It asks for a node for a process that is about to
// call execve.
type PlaceRequest struct {
	PID     id.HomePID `json:"pid"`
	Program string     `json:"program"` // path of the executable
	// Args are the first words of the command, in which rules find the name of a script.
	Args []string `json:"args,omitempty"`
	// Select is a condition that the node must meet. Children inherit it.
	Select string `json:"select,omitempty"`
	// Order holds the expressions that rank the nodes. The node with the lowest value is the best.
	Order string `json:"order,omitempty"`
	// ForChildren means that the process needs no node: the agent only keeps Select.
	ForChildren bool `json:"for_children,omitempty"`
	// On is another node that the user has chosen. The children of the process follow it there.
	On string `json:"on,omitempty"`
}

// Placement answers a PlaceRequest.
type Placement struct {
	Home id.Node `json:"home"`
	To   id.Node `json:"to,omitempty"` // chosen node; empty if the process starts at home
	Why  string  `json:"why"`
}
