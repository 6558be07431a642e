package home

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/migrator/stay"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/history"
	"mosix/node/metrics"
)

// This file tells users about hosts that do not answer, and ends the processes that are lost with them.

const (
	hostsEvery = time.Second
	sweepEvery = 10 // number of host checks between two calls of sweep
)

// outage says that the host of a process does not answer.
type outage struct {
	pid    id.HomePID
	host   id.Node
	since  time.Time
	until  time.Time // deadline for the process to come home
	resume bool      // continue at home after the deadline: the guest is not known to have run
}

func (o *outage) Error() string {
	return fmt.Sprintf("%s has not answered since %s. %s", o.host, clockTime(o.since), o.fate(fmt.Sprintf("Process %d", o.pid), "it is"))
}

// fate describes what will happen to processes on a silent host. The first argument names the
// processes, and the second is "it is" or "they are".
func (o *outage) fate(who, are string) string {
	if o.resume {
		return fmt.Sprintf("%s will continue here at %s unless %s answers before.", who, clockTime(o.until), o.host)
	}
	return fmt.Sprintf("%s can come home until %s if %s answers again; after that %s killed.", who, clockTime(o.until), o.host, are)
}

// clockTime returns the time of day, with the date if that is not today.
func clockTime(t time.Time) string {
	if now := time.Now(); t.YearDay() != now.YearDay() || t.Year() != now.Year() {
		return t.Format(time.DateTime)
	}
	return t.Format(time.TimeOnly)
}

func outageOf(p id.Process, o *stay.Outage) *outage {
	return &outage{pid: p.PID, host: o.Host, since: timeOf(o.Since), until: timeOf(o.Until), resume: o.Resumes}
}

// outages lists the processes on silent hosts, grouped by host and sorted by PID.
func (h *Home) outages() map[id.Node][]*outage {
	out := map[id.Node][]*outage{}
	for _, a := range h.aways() {
		o := a.view().Outage
		if o != nil {
			out[o.Host] = append(out[o.Host], outageOf(a.r.id, o))
		}
	}
	for _, os := range out {
		slices.SortFunc(os, func(a, b *outage) int { return int(a.pid - b.pid) })
	}
	return out
}

// Warnings says which hosts do not answer, and what that means for their processes.
func (h *Home) Warnings() (ws []api.Warning) {
	out := h.outages()
	for _, host := range slices.Sorted(maps.Keys(out)) {
		ws = append(ws, api.Warning{What: api.WarnHostSilent, Node: host, Text: sayOutage(out[host])})
	}
	return ws
}

// Silent returns how many processes are on hosts that do not answer.
func (h *Home) Silent() (count int) {
	for _, os := range h.outages() {
		count += len(os)
	}
	return count
}

// WatchHosts reports when a host with processes of this node falls silent, and when it answers
// again. It also removes the records of processes that have ended.
func (h *Home) WatchHosts() {
	news := stay.NewNews()
	isAlive := func(host id.Node) bool { return h.Member(host) == peer.Alive }
	for looks := 1; h.sleep(hostsEvery, nil); looks++ {
		if looks%sweepEvery == 0 {
			h.sweep()
		}
		h.noteSleep()
		h.tendCopies()
		out := h.outages()
		silent, answering := news.Look(slices.Sorted(maps.Keys(out)), isAlive, uptime())
		for _, host := range silent {
			h.hostEvent(host, sayOutage(out[host]))
		}
		for _, host := range answering {
			h.hostEvent(host, fmt.Sprintf("%s answers again", host))
		}
	}
}

func (h *Home) hostEvent(host id.Node, text string) {
	h.Log.Warn(text, "host", host)
	h.Event(api.Event{Kind: api.EventHost, To: host, Text: text})
}

// sayOutage describes what happens to the processes on a silent host.
func sayOutage(os []*outage) string {
	o := *os[0]
	for _, x := range os { // use the latest since and until of all processes
		if x.until.After(o.until) {
			o.until, o.resume = x.until, x.resume
		}
		if x.since.After(o.since) {
			o.since = x.since
		}
	}
	who, are := "Process "+listPIDs(os), "it is"
	if len(os) > 1 {
		who, are = fmt.Sprintf("%d processes of this node (%s)", len(os), listPIDs(os)), "they are"
	}
	return fmt.Sprintf("%s has not answered since %s. %s", o.host, clockTime(o.since), o.fate(who, are))
}

func listPIDs(os []*outage) string {
	const most = 20
	var words []string
	for _, o := range os[:min(len(os), most)] {
		words = append(words, strconv.Itoa(int(o.pid)))
	}
	if len(os) > most {
		words = append(words, fmt.Sprintf("and %d more", len(os)-most))
	}
	return strings.Join(words, ", ")
}

// killLost kills a process whose guest was killed at the end of its lease, or is missing on its
// host. It records the loss as a move with the cause "lost".
func (a *away) killLost(x stay.KillLost) {
	h := a.h
	why := fmt.Sprintf("%s has not answered since %s, for longer than the lease: the process was killed", a.where, clockTime(timeOf(x.Heard)))
	if x.Denied {
		why = fmt.Sprintf("%s no longer has the process (was it restarted?): the process was killed", a.where)
	}
	h.Log.Error("a process was killed: its host was lost", "process", a.r.id, "host", a.where, "why", why)
	a.shadow().TellUser(fmt.Sprintf("mosix: process %d is lost, because it had no copy: %s", a.r.id.PID, why))
	a.exit.Store(&history.Ending{Known: true, Status: abi.SIGKILL, Lost: why})
	h.moved(a.r, api.Move{PID: a.r.id.PID, Home: h.Node, From: a.where, To: h.Node, Cause: api.CauseLost, Epoch: a.epoch, Result: api.ResultFailed, Error: why}, metrics.Home, ferry.Stats{})
	_ = kern.Kill(int(a.r.id.PID), abi.SIGKILL) // after the record: a queue asks for it when its job ends
	a.noteEnded()
}

// MarkSilence adds the outage to the process's row for mosixctl ps, if the host does not answer.
func (s *State) MarkSilence(row *api.Process) {
	if s.view.Outage != nil {
		o := outageOf(s.Process, s.view.Outage)
		row.SilentSinceUnixMS, row.ReturnsUntilUnixMS = o.since.UnixMilli(), o.until.UnixMilli()
		row.Refusals = image.Refusals{{What: api.WarnHostSilent, Why: o.Error()}}
	}
}
