package node

import (
	"fmt"
	"time"

	"mosix/balancer"
	"mosix/node/api"
	"mosix/node/history"
)

// This file records the decisions of the balancer as events.

// logDecisions records the decision d as events. It skips a "no move" whose reason was recorded
// recently.
func (b *balance) logDecisions(v balancer.View, d balancer.Decision) {
	if len(d.Moves) == 0 && b.events.Repeats(d.Why, time.Now()) {
		return
	}
	in := b.inputs(v)
	for _, m := range d.Moves {
		b.logDecision(m, in)
	}
	if len(d.Moves) == 0 {
		b.event(api.Event{Kind: api.EventDecision, Text: "no move: " + d.Why, Summary: history.NoMove(d.Why), Inputs: in})
	}
}

// logDecision records the decision to send a process away.
func (b *balance) logDecision(m balancer.Move, in *api.DecisionInputs) {
	b.event(api.Event{Kind: api.EventDecision, PID: m.Process.PID, Home: m.Process.Home, To: m.To, Text: fmt.Sprintf("move %s to %s: %s", m.Process, m.To, m.Reason),
		Summary: history.Decision(m.Process, m.To, m.Reason), Inputs: in})
}

// inputs returns the inputs of the policy, for mosixctl events and why-not.
func (b *balance) inputs(v balancer.View) *api.DecisionInputs {
	in := &api.DecisionInputs{Policy: b.policy().Name(), Mean: v.Self.Mean, Load: v.Self.True, MemFree: v.Self.MemFree, Processes: []api.ProcessInput{}, Nodes: []api.NodeInput{}}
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
