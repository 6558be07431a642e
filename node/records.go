package node

import (
	"context"
	"time"

	"mosix/balancer/agent"
	"mosix/balancer/load"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/gains"
	"mosix/node/records"
)

// This file feeds package records with samples, and serves its content.

var (
	_ control.Past     = (*Node)(nil)
	_ control.Trending = (*Node)(nil)
)

// saveEvery is how much of the past a crash may lose.
const saveEvery = 30 * time.Second

func (n *Node) event(e api.Event) { n.events.Add(e) }

// keepPast notices ends once per period, and saves the past, until the agent ends.
func (n *Node) keepPast() {
	for saved := time.Now(); ; {
		n.past.NoticeEnds()
		if time.Since(saved) > saveEvery {
			n.past.Save()
			saved = time.Now()
		}
		select {
		case <-n.ctx.Done():
			return
		case <-n.tick.After(time.Duration(n.conf.Period)):
		}
	}
}

// sampleGains passes the latest loads of this node and of its hosts to n.past.
func (n *Node) sampleGains() {
	b := &n.balance
	b.mu.Lock()
	h, speed := gains.Home{CPUs: b.snap.CPUs, Ready: b.snap.Ready}, b.snap.Speed
	var own []load.Process
	for _, p := range b.snap.Processes {
		if _, guest := b.guests[p.PID]; guest {
			h.Ready = max(h.Ready-p.ReadyTasks, 0)
		} else {
			own = append(own, p)
		}
	}
	b.mu.Unlock()
	if h.CPUs <= 0 || speed <= 0 { // no sample has succeeded yet
		return
	}
	hosts := map[id.Node]records.Pace{}
	if n.home.Away("") > 0 {
		for _, x := range n.peer.View() {
			if c := agent.Known(&x, "").Capacity(); c.Speed > 0 {
				hosts[x.Node] = records.Pace{Speed: c.Speed / speed, Crowd: c.Slowdown(float64(x.UpperMilli)/1000) * c.Speed}
			}
		}
	}
	n.past.Sample(h, hosts, own)
}

// sampleTrend passes the latest load of this node to n.trend.
func (n *Node) sampleTrend() {
	b := &n.balance
	b.mu.Lock()
	ready, cpus := b.snap.Ready, b.snap.CPUs
	b.mu.Unlock()
	if cpus > 0 { // a sample has succeeded
		n.trend.Add(now(), ready/cpus)
	}
}

// Events implements control.Backend.
func (n *Node) Events(_ context.Context, asker control.Asker, since uint64) (api.Events, error) {
	return n.events.Since(asker, since), nil
}

// Gains implements control.Past.
func (n *Node) Gains() api.Gains { return n.past.Gains(n.name) }

// History implements control.Past.
func (n *Node) History(pid id.HomePID) (control.History, error) { return n.past.History(pid) }

// EndedJobs implements control.Past.
func (n *Node) EndedJobs(pid id.HomePID) []control.History { return n.past.EndedJobs(pid) }

// Trend implements control.Trending.
func (n *Node) Trend() api.Trend {
	cpus, _ := n.balance.capacity()
	return n.trend.Report(n.name, cpus)
}
