package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"mosix/internal/feature"
	"mosix/internal/owner"
	"mosix/internal/power"
	"mosix/internal/replace"
	"mosix/node/api"
)

// presence knows whether this machine is free for guests. It follows the owner, the owner's
// settings, the power supply and the end of the agent. It moves no process: evacuator does.
type presence struct {
	*base

	changed   chan struct{} // gets a value when the owner may have come or gone
	gossipNow chan struct{} // makes gossip send the entry of this node
	machine   owner.Machine // watched from the first time that owner is "auto"
	watched   sync.Once     // starts the watch of machine.Sessions
	zoneFile  owner.Zone

	mu      sync.Mutex
	own     ownership
	supply  supply
	closing bool // the agent shuts down
	leaving int  // number of requests to leave the cluster that run, or have succeeded
}

// wishes are the settings of this machine's owner. They are saved in wishesFile, so they survive a
// restart of the agent.
type wishes struct {
	Blocked bool   `json:"blocked"`
	Stay    bool   `json:"stay"`
	Owner   string `json:"owner"` // api.OpHere, api.OpGone or api.OpAuto
	// Evacuated says that only mosixctl evacuate has set Stay, so mosixctl unblock ends it.
	Evacuated bool `json:"evacuated,omitempty"`
	// RootPause and UserPause come from mosixctl block --for. They are separate, so that the person at
	// the machine cannot shorten or end the administrator's.
	RootPause timeOff `json:"root_pause,omitzero"`
	UserPause timeOff `json:"user_pause,omitzero"`
}

// apply changes w as root's command op demands.
func (w *wishes) apply(op string) {
	switch op {
	case api.OpBlock:
		w.Blocked = true
	case api.OpUnblock:
		w.Blocked, w.Stay, w.Evacuated = false, w.Stay && !w.Evacuated, false
		w.RootPause, w.UserPause = timeOff{}, timeOff{}
	case api.OpStay, api.OpNoStay:
		w.Stay, w.Evacuated = op == api.OpStay, false
	case api.OpEvacuate:
		w.Blocked, w.Stay, w.Evacuated = true, true, w.Evacuated || !w.Stay
	}
}

// ownership holds the settings of the node's owner, and whether the owner is at the machine.
type ownership struct {
	wishes
	present   bool
	why       string
	zone      *time.Location // of the machine
	announced recess         // as the last event has described it
}

const wishesFile = "wishes.json"

// open reads the saved settings of the owner. If the file exists but cannot be read, the node
// takes no guests and keeps its processes, because the owner may have ordered that.
func (p *presence) open() {
	p.own.Owner, p.zoneFile.Path = api.OpAuto, owner.ZoneFile
	p.lookAtZone()
	notice := func() { poke(p.changed) }
	p.machine = owner.Machine{Sessions: &owner.Logind{Log: p.log, Notice: notice},
		Devices: &owner.Devices{Dir: "/dev/input", Sys: "/sys/class/input", Notice: notice}}
	path := filepath.Join(p.conf.StateDir, wishesFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var w wishes
	if err == nil {
		err = json.Unmarshal(b, &w)
	}
	if err != nil {
		p.log.Error("cannot read the saved settings of the owner: no process comes or leaves until mosixctl unblock and nostay", "file", path, "err", err)
		w = wishes{Blocked: true, Stay: true}
	}
	p.own.wishes = w
	if w.Owner == "" {
		p.own.Owner = api.OpAuto
	}
}

// order applies change to the owner's settings and saves them. change runs with presence.mu held.
func (p *presence) order(change func(*wishes)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.own.wishes
	change(&w)
	b, err := json.Marshal(w)
	if err != nil {
		return err
	}
	if err := replace.File(filepath.Join(p.conf.StateDir, wishesFile), append(b, '\n'), 0o600); err != nil {
		return fmt.Errorf("save the settings of the owner: %w", err)
	}
	p.own.wishes = w
	return nil
}

// closed returns why this node takes no guests, as a code and as text. Both are "" if it takes
// guests.
func (p *presence) closed() (what, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := p.recessLocked(); {
	case p.closing || p.supply.halt == power.Shutdown:
		return "shutting-down", "it is shutting down"
	case p.leaving > 0:
		return "shutting-down", "it is leaving the cluster"
	case p.supply.halt == power.Sleep:
		return "asleep", "it is going to sleep"
	case p.own.Blocked:
		return "blocked", "it is blocked (mosixctl block)"
	case r.what != "":
		return r.what, r.why
	case p.own.present:
		return "owner", "its owner is at the machine"
	case p.supply.battery:
		return "battery", "it runs on battery"
	case isHomeOnly():
		return oldKernel, "its kernel lacks " + feature.SeccompWaitKillable.Name + ", which came with Linux 5.19, or lets not even root make user namespaces"
	}
	return "", ""
}

// eviction returns why guests must stop and leave now, as the cause of their moves and as text. Both
// are "" if they may stay.
func (p *presence) eviction() (cause, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch r := p.recessLocked(); {
	case p.own.present:
		return api.CauseOwner, "the owner is back"
	case r.what == api.Paused:
		return api.CauseOwner, "the node is paused"
	case r.what == api.OffHours:
		return api.CauseHours, "the guest_hours are over"
	}
	return "", ""
}

// lookForOwner checks whether the owner is at the machine and whether there is a recess, and records changes.
func (p *presence) lookForOwner() {
	yes, why := false, ""
	if conf := p.current(); conf.Owner == "auto" {
		p.watched.Do(func() { p.spawn(func() { p.machine.Sessions.Watch(p.ctx) }) })
		yes, why = p.machine.Present(time.Now(), time.Duration(conf.OwnerIdle))
	}
	p.mu.Lock()
	switch p.own.Owner {
	case api.OpHere:
		yes, why = true, "by command"
	case api.OpGone:
		yes, why = false, "by command"
	}
	was := p.own.present
	p.own.present, p.own.why = yes, why
	now := p.wallClockLocked()
	p.own.RootPause.settle(now)
	p.own.UserPause.settle(now)
	before, r := p.own.announced, p.recessLocked()
	p.own.announced = r
	p.mu.Unlock()
	p.announce(before, r)
	if yes != was || r != before {
		poke(p.changed) // watchOwner sends the guests home
	}
	switch {
	case yes && !was:
		p.event(api.Event{Kind: api.EventOwner, Text: "somebody is at the machine: " + why})
	case was && !yes:
		p.event(api.Event{Kind: api.EventOwner, Text: "nobody is at the machine any more"})
	}
}

// state returns the fields of api.OwnerState that describe the owner and the machine.
func (p *presence) state() api.OwnerState {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.recessLocked()
	return api.OwnerState{Node: p.name, Blocked: p.own.Blocked, Stay: p.own.Stay, Owner: p.own.Owner,
		Present: p.own.present, Why: p.own.why, OnBattery: p.supply.battery,
		GuestHours: p.current().GuestHours.String(), Recess: r.why, OpensUnixMS: r.until}
}

// keepsProcesses reports what keeps all processes at home: mosixctl stay, or a coming sleep or shutdown.
func (p *presence) keepsProcesses() (stay, halting bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.own.Stay, p.supply.halt != power.None
}

// beginShutdown closes the node until the agent ends.
func (p *presence) beginShutdown() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closing = true
}

func (p *presence) isShuttingDown() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closing
}

// isClosing reports whether shutdown has begun, or the node is leaving the cluster.
func (p *presence) isClosing() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closing || p.leaving > 0
}

func (p *presence) addLeaving(requests int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leaving += requests
}
