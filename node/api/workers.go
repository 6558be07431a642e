package api

import (
	"fmt"
	"math"
)

// Workers is the output of mosixctl nproc --json.
type Workers struct {
	Workers int    `json:"workers"`           // how many workers the user can keep busy now
	Local   int    `json:"local"`             // the processors of this node
	Warning string `json:"warning,omitempty"` // why no other node counts
}

// Widen says that a node runs too few workers to use the idle processors of other nodes.
type Widen struct {
	Workers int    `json:"workers"` // how many to start in place of those that run
	Text    string `json:"text"`    // the reason and the command, for people
}

// Runnable returns the number of threads that run on n, or wait for its processors.
func (n Node) Runnable() float64 { return n.Load * n.CPUs * n.Speed }

// Overloaded reports whether threads of n wait for a processor.
func (n Node) Overloaded() bool { return n.Runnable() > max(n.CPUs, 1)+0.5 }

// FreeBeside returns the number of n's processors that so many runnable threads leave free.
func (n Node) FreeBeside(runnable float64) int {
	return max(int(math.Ceil(n.CPUs)-math.Floor(runnable+0.25)), 0)
}

// CanHost reports whether n takes further processes of the answering node. portable says that they
// were started by mosixctl run --portable.
func (n Node) CanHost(portable bool) bool {
	fits := len(n.CPULacks) == 0 || portable && n.CPUPortable
	return !n.Self && n.State == NodeAlive && !n.TakesNoGuests && !n.Unreachable && fits
}

// Self returns the row of the answering node.
func (s Status) Self() Node {
	for _, n := range s.Nodes {
		if n.Self {
			return n
		}
	}
	return Node{}
}

// FreeElsewhere returns the number of free processors on the nodes that can host.
func (s Status) FreeElsewhere(portable bool) (free int) {
	for _, n := range s.Nodes {
		if n.CanHost(portable) {
			free += n.FreeBeside(n.Runnable())
		}
	}
	return free
}

// AdviseWidth returns advice if the answering node is just full with its own work, and other nodes
// are idle. Otherwise it returns nil.
func (s Status) AdviseWidth() *Widen {
	home := s.Self()
	local := home.FreeBeside(0)
	idle := s.FreeElsewhere(false)
	justFull := local > 0 && home.FreeBeside(home.Runnable()) <= local/8 && !home.Overloaded()
	if !justFull || idle == 0 || home.Stay || home.Away > 0 || home.Guests > 0 || s.Limit != nil {
		return nil
	}
	const text = "%s is just full: no process waits for a processor, so a move gains nothing. " +
		"To use the idle nodes, start %d workers in place of %d: mosixctl run --wide -- COMMAND"
	return &Widen{Workers: local + idle, Text: fmt.Sprintf(text, home.Name, local+idle, local)}
}
