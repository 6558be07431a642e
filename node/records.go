package node

import (
	"context"
	"time"

	"mosix/balancer/agent"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/home"
	"mosix/node/records"
)

// This file feeds package records with samples, and serves its content.

// recorder keeps the past of this node, and answers the commands that show it.
type recorder struct {
	*base
	home    *home.Home
	past    *records.Past
	cluster *cluster
	balance *balance

	trend records.Trend
}

// saveEvery is how much of the past a crash may lose.
const saveEvery = 30 * time.Second

// keepPast notices ends once per period, and saves the past, until the agent ends.
func (r *recorder) keepPast() {
	for saved := time.Now(); ; {
		r.past.NoticeEnds()
		if time.Since(saved) > saveEvery {
			r.past.Save()
			saved = time.Now()
		}
		select {
		case <-r.ctx.Done():
			return
		case <-r.tick.After(time.Duration(r.conf.Period)):
		}
	}
}

// sampleGains passes the latest loads of this node and of its hosts to r.past.
func (r *recorder) sampleGains() {
	h, speed, own := r.balance.ownLoad()
	if h.CPUs <= 0 || speed <= 0 { // no sample has succeeded yet
		return
	}
	hosts := map[id.Node]records.Pace{}
	if r.home.Away("") > 0 {
		for _, x := range r.cluster.peer.View() {
			if c := agent.Known(&x, "").Capacity(); c.Speed > 0 {
				hosts[x.Node] = records.Pace{Speed: c.Speed / speed, Crowd: c.Slowdown(float64(x.UpperMilli)/1000) * c.Speed}
			}
		}
	}
	r.past.Sample(h, hosts, own)
}

// sampleTrend passes the latest load of this node to r.trend.
func (r *recorder) sampleTrend() {
	ready, cpus := r.balance.wholeLoad()
	if cpus > 0 { // a sample has succeeded
		r.trend.Add(now(), ready/cpus)
	}
}

// Events implements control.Backend.
func (r *recorder) Events(_ context.Context, asker control.Asker, since uint64) (api.Events, error) {
	return r.events.Since(asker, since), nil
}

// Gains implements control.Past.
func (r *recorder) Gains() api.Gains { return r.past.Gains(r.name) }

// History implements control.Past.
func (r *recorder) History(pid id.HomePID) (control.History, error) { return r.past.History(pid) }

// EndedJobs implements control.Past.
func (r *recorder) EndedJobs(pid id.HomePID) []control.History { return r.past.EndedJobs(pid) }

// Trend implements control.Trending.
func (r *recorder) Trend() api.Trend {
	cpus, _ := r.balance.capacity()
	return r.trend.Report(r.name, cpus)
}
