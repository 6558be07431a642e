package stays

import (
	"slices"
	"time"

	"mosix/internal/id"
	"mosix/migrator/stay"
)

// gatherTime is how long an outage lasts before users are told.
const gatherTime = 2500 * time.Millisecond

// reports is what users have been told about one host.
type reports struct {
	outageAt stay.Time // the start of the present outage, or 0
	silentAt stay.Time // the last report, if it says that the host is silent; otherwise 0
}

// watchHosts asks for the news each second.
func (h *home) watchHosts(r *routine) {
	w, news := h.w, stay.NewNews()
	var told [len(w.hosts)]reports
	for {
		r.sleep(time.Second)
		var outages, alive []id.Node
		for _, p := range w.processes {
			o := h.m.View(p.id, w.now).Outage
			if o != nil {
				outages = append(outages, o.Host)
			}
		}
		for _, x := range w.hosts {
			if x.seemsAlive() && !w.fails() { // gossip can be slower than an attach
				alive = append(alive, x.name)
			}
		}
		silent, answering := news.Look(outages, func(n id.Node) bool { return slices.Contains(alive, n) }, w.now)
		for i, x := range w.hosts {
			told[i].checkSilent(slices.Contains(silent, x.name), slices.Contains(outages, x.name), w.now)
			told[i].checkAnswering(slices.Contains(answering, x.name), slices.Contains(alive, x.name))
		}
	}
}

func (r *reports) checkSilent(reported, outage bool, now stay.Time) {
	if !outage {
		r.outageAt = 0
	} else if r.outageAt == 0 {
		r.outageAt = now
	}
	due := r.silentAt < r.outageAt && now > r.outageAt+gatherTime
	require(reported == due, LawView, "the event that a host is silent is missing, or needless")
	if reported {
		r.silentAt = now
	}
}

func (r *reports) checkAnswering(reported, alive bool) {
	due := r.silentAt != 0 && r.outageAt == 0 && alive
	require(reported == due, LawView, "the event that a host answers again is missing, or needless")
	if reported {
		r.silentAt = 0
	}
}
