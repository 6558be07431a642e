package node

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"mosix/balancer"
	"mosix/node/api"
	"mosix/node/history"
)

// events keeps the recent events of this node, for mosixctl events.
type events struct {
	list []api.Event
	last uint64
	// told has the time when each reason for "no move" was last recorded. Numbers in the keys are
	// replaced by 0.
	told map[string]time.Time
}

const (
	mostEvents = 2000
	// repeatAfter is the minimum interval between two events with the same reason for "no move".
	// Several reasons can alternate each second.
	repeatAfter = 5 * time.Minute
	mostReasons = 200
)

// event records e. The caller must not hold Node.mu.
func (n *Node) event(e api.Event) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.events.last++
	e.Seq, e.UnixMS = n.events.last, time.Now().UnixMilli()
	n.events.list = append(n.events.list, e)
	if len(n.events.list) > mostEvents {
		n.events.list = slices.Clone(n.events.list[mostEvents/2:])
	}
}

var numbers = regexp.MustCompile(`[0-9]+(\.[0-9]+)?@?`)

// repeatsLocked reports whether the same reason for "no move" was recorded within repeatAfter. It
// ignores numbers in the reason, except PIDs such as 4711@n1.
func (e *events) repeatsLocked(why string, now time.Time) bool {
	why = numbers.ReplaceAllStringFunc(why, func(s string) string {
		if strings.HasSuffix(s, "@") {
			return s
		}
		return "0"
	})
	if last, ok := e.told[why]; ok && now.Sub(last) < repeatAfter {
		return true
	}
	if e.told == nil || len(e.told) >= mostReasons {
		e.told = map[string]time.Time{}
	}
	e.told[why] = now
	return false
}

// logDecisions records the decision d as events. It skips a "no move" whose reason was recorded
// recently.
func (n *Node) logDecisions(v balancer.View, d balancer.Decision) {
	n.mu.Lock()
	same := len(d.Moves) == 0 && n.events.repeatsLocked(d.Why, time.Now())
	n.mu.Unlock()
	if same {
		return
	}
	in := n.inputs(v)
	for _, m := range d.Moves {
		n.logDecision(m, in)
	}
	if len(d.Moves) == 0 {
		n.event(api.Event{Kind: api.EventDecision, Text: "no move: " + d.Why, Summary: history.NoMove(d.Why), Inputs: in})
	}
}

// logDecision records the decision to send a process away.
func (n *Node) logDecision(m balancer.Move, in *api.DecisionInputs) {
	n.event(api.Event{Kind: api.EventDecision, PID: m.Process.PID, Home: m.Process.Home, To: m.To, Text: fmt.Sprintf("move %s to %s: %s", m.Process, m.To, m.Reason),
		Summary: history.Decision(m.Process, m.To, m.Reason), Inputs: in})
}

// inputs returns the inputs of the policy, for mosixctl events and why-not.
func (n *Node) inputs(v balancer.View) *api.DecisionInputs {
	in := &api.DecisionInputs{Policy: n.balance.policy.Name(), Mean: v.Self.Mean, Load: v.Self.True, MemFree: v.Self.MemFree, Processes: []api.ProcessInput{}, Nodes: []api.NodeInput{}}
	for _, c := range v.Processes {
		in.Processes = append(in.Processes, api.ProcessInput{PID: c.Process.PID, Home: c.Process.Home, CPUSeconds: c.CPU.Seconds(), Ready: c.ReadyLast, Bytes: c.Bytes, Talk: c.Talk, Unmovable: c.Unmovable})
	}
	for _, x := range v.Nodes {
		in.Nodes = append(in.Nodes, api.NodeInput{Name: x.Name, Exported: x.Exported, Load: x.Load, AgeSeconds: x.Age.Seconds(), Unfit: x.Unfit})
	}
	for _, a := range v.Attempts {
		if a.Outcome == balancer.Pending {
			in.Pending++
		}
	}
	return in
}
