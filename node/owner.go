package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/owner"
	"mosix/internal/power"
	"mosix/internal/procfs"
	"mosix/internal/replace"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/sampler"
)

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

const (
	wishesFile = "wishes.json"
	// ownerLooks is how often watchOwner checks whether the owner has left. The owner's return is
	// signalled on Node.owner.
	ownerLooks = time.Second
	// yieldTime is how long protected guests may send their last changes after the owner's return.
	yieldTime = 8 * time.Second
	// expelAgain is the pause after a guest could not leave.
	expelAgain = 5 * time.Second
)

// openOwner reads the saved settings of the owner. If the file exists but cannot be read, the node
// takes no guests and keeps its processes, because the owner may have ordered that.
func (n *Node) openOwner() {
	n.own.Owner, n.zoneFile.Path = api.OpAuto, owner.ZoneFile
	n.lookAtZone()
	notice := func() { poke(n.owner) }
	n.machine = owner.Machine{Sessions: &owner.Logind{Log: n.log, Notice: notice},
		Devices: &owner.Devices{Dir: "/dev/input", Sys: "/sys/class/input", Notice: notice}}
	path := filepath.Join(n.conf.StateDir, wishesFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var w wishes
	if err == nil {
		err = json.Unmarshal(b, &w)
	}
	if err != nil {
		n.log.Error("cannot read the saved settings of the owner: no process comes or leaves until mosixctl unblock and nostay", "file", path, "err", err)
		w = wishes{Blocked: true, Stay: true}
	}
	if n.own.wishes = w; w.Owner == "" {
		n.own.Owner = api.OpAuto
	}
}

// order applies change to the owner's settings and saves them. change runs with Node.mu held.
func (n *Node) order(change func(*wishes)) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	w := n.own.wishes
	change(&w)
	b, err := json.Marshal(w)
	if err != nil {
		return err
	}
	if err := replace.File(filepath.Join(n.conf.StateDir, wishesFile), append(b, '\n'), 0o600); err != nil {
		return fmt.Errorf("save the settings of the owner: %w", err)
	}
	n.own.wishes = w
	return nil
}

// closed returns why this node takes no guests, as a code and as text. Both are "" if it takes
// guests.
func (n *Node) closed() (what, why string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch r := n.recessLocked(); {
	case n.closing || n.supply.halt == power.Shutdown:
		return "shutting-down", "it is shutting down"
	case n.leaving > 0:
		return "shutting-down", "it is leaving the cluster"
	case n.supply.halt == power.Sleep:
		return "asleep", "it is going to sleep"
	case n.own.Blocked:
		return "blocked", "it is blocked (mosixctl block)"
	case r.what != "":
		return r.what, r.why
	case n.own.present:
		return "owner", "its owner is at the machine"
	case n.supply.battery:
		return "battery", "it runs on battery"
	case isHomeOnly():
		return oldKernel, "its kernel lacks " + feature.SeccompWaitKillable.Name + ", which came with Linux 5.19, or lets not even root make user namespaces"
	}
	return "", ""
}

// Owner implements control.Backend.
func (n *Node) Owner(ctx context.Context, asker control.Asker, req api.OwnerRequest) (api.OwnerState, error) {
	t0 := time.Now()
	var moved int
	var left []api.Left
	var err error
	switch req.Op {
	case api.OpShow:
	case api.OpPause:
		err = n.pauseGuests(ctx, asker, time.Duration(req.ForMS)*time.Millisecond)
	case api.OpUnblock:
		err = n.unblock(ctx, asker)
	case api.OpBlock, api.OpStay, api.OpNoStay:
		err = n.order(func(w *wishes) { w.apply(req.Op) })
	case api.OpEvacuate:
		moved, left, err = n.evacuate(ctx)
	case api.OpHere, api.OpGone, api.OpAuto:
		err = n.order(func(w *wishes) { w.Owner = req.Op })
	case api.OpSetSpeed:
		err = n.setSpeed(req.Speed)
	case api.OpLock, api.OpUnlock, api.OpProtect:
		err = n.pin(asker, req)
	case api.OpExpel:
		moved, left = n.expel(ctx, api.CauseCommand, "")
	case api.OpBring:
		patient, cancel := n.flow.patient(ctx, time.Minute, looksFlow, nil)
		moved, left = n.bring(patient, api.CauseCommand, "")
		cancel()
	default:
		err = fmt.Errorf("op %q: %w", req.Op, control.ErrInvalid)
	}
	if err != nil {
		return api.OwnerState{}, err
	}
	if req.Op != api.OpShow {
		text := "by command: " + req.Op
		switch {
		case req.Op == api.OpProtect:
			text += fmt.Sprintf(" %s for %d", req.Protect, req.PID)
		case req.PID != 0:
			text += fmt.Sprintf(" %d", req.PID)
		case req.Op == api.OpPause:
			text = fmt.Sprintf("by command: block --for %v", time.Duration(req.ForMS)*time.Millisecond)
		case req.Op == api.OpSetSpeed:
			text += fmt.Sprintf(" %g", req.Speed)
		case moved+len(left) > 0:
			text += fmt.Sprintf(", %d moved, %d left, in %.1f s", moved, len(left), time.Since(t0).Seconds())
		}
		n.event(api.Event{Kind: api.EventOwner, PID: req.PID, Text: text})
		if req.PID == 0 {
			n.lookForOwner()
		}
	}
	st := n.ownerState()
	st.Moved, st.Left, st.TookMS = moved, left, api.Milliseconds(time.Since(t0))
	if req.Op == api.OpEvacuate {
		st.Jobs = n.jobs(asker)
		st.Unsavable = n.unsavable(ctx, asker, st.Jobs)
	}
	return st, nil
}

func (n *Node) ownerState() api.OwnerState {
	_, speed := n.balance.capacity()
	guests, away := len(n.host.Guests()), n.home.Away("")
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.recessLocked()
	return api.OwnerState{Node: n.name, Blocked: n.own.Blocked, Stay: n.own.Stay, Speed: speed, Owner: n.own.Owner, Present: n.own.present, Why: n.own.why, OnBattery: n.supply.battery, Guests: guests, Away: away,
		GuestHours: n.current().GuestHours.String(), Recess: r.why, OpensUnixMS: r.until}
}

func (n *Node) setSpeed(v float64) error {
	if err := sampler.SetSpeed(n.conf.StateDir, v); err != nil {
		return fmt.Errorf("%w: %w", err, control.ErrInvalid)
	}
	if v == 0 {
		var err error
		if v, err = sampler.Speed(n.conf.StateDir); err != nil {
			n.log.Warn("cannot save the speed of this node", "err", err)
		}
	}
	n.balance.sampler.SetSpeed(v)
	n.balance.sample()
	return nil
}

// watchSpeed measures the processor's speed again, at growing intervals. The machine may have been
// busy during the first measurement.
func (n *Node) watchSpeed() {
	m := sampler.Speedometer{Dir: n.conf.StateDir, Measure: sampler.Recalibrate}
	for pause := 5 * time.Second; ; pause = min(3*pause, 6*time.Hour) {
		select {
		case <-n.ctx.Done():
			return
		case <-time.After(pause):
		}
		v, err := m.Again()
		if err != nil {
			n.log.Debug("cannot save the speed of this node", "err", err)
		}
		if _, used := n.balance.capacity(); v != used {
			n.log.Info("the speed of this node was measured again", "speed", v, "before", used)
			n.balance.sampler.SetSpeed(v)
		}
	}
}

// pin locks a process, so that the balancer does not move it, unlocks it, or sets its protection.
func (n *Node) pin(asker control.Asker, req api.OwnerRequest) error {
	pid := req.PID
	p, err := n.locate(pid)
	if err != nil {
		return err
	}
	st, err := procfs.Default.Status(int(pid))
	if err != nil {
		return fmt.Errorf("process %d: %w", pid, control.ErrNoProcess)
	}
	if !asker.Root() && procfs.Default.User(&st) != asker.UID {
		return fmt.Errorf("process %d belongs to another user: %w; ask that user, or root", pid, control.ErrForbidden)
	}
	switch {
	case req.Op == api.OpUnlock:
		return n.locks.Unlock(p)
	case req.Op == api.OpProtect:
		return n.locks.Protect(p, config.Protect(req.Protect))
	case req.Run:
		return n.locks.LockRun(p)
	}
	return n.locks.Lock(p)
}

func (n *Node) isLocked(p id.Process) bool { return n.locks.Of(p).Locked() }

// watchLocks keeps the saved locks up to date, until the agent ends.
func (n *Node) watchLocks() {
	for failed := false; n.ctx.Err() == nil; {
		select {
		case <-n.ctx.Done():
		case <-n.tick.After(time.Second):
		}
		err := n.locks.Sweep()
		if err != nil && !failed {
			n.log.Error("cannot save the locks of processes", "err", err)
		}
		failed = err != nil
	}
}

// eviction returns why guests must stop and leave now, as the cause of their moves and as text. Both
// are "" if they may stay.
func (n *Node) eviction() (cause, why string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch r := n.recessLocked(); {
	case n.own.present:
		return api.CauseOwner, "the owner is back"
	case r.what == api.Paused:
		return api.CauseOwner, "the node is paused"
	case r.what == api.OffHours:
		return api.CauseHours, "the guest_hours are over"
	}
	return "", ""
}

// watchOwner sends guests home when the owner comes back to the machine, and during a recess.
func (n *Node) watchOwner() {
	poke(n.owner) // the first look starts the watch of the sessions
	var back comeback
	for idle := false; ; {
		select {
		case <-n.ctx.Done():
			return
		case <-n.owner:
		case <-n.tick.After(ownerLooks):
		}
		n.lookAtZone()
		n.lookForOwner()
		cause, why := n.eviction()
		if cause == "" && idle {
			idle = false
			n.host.Idle(false) // restore the CPU share of guests that could not leave
		}
		n.mu.Lock()
		closing := n.closing
		n.mu.Unlock()
		if cause == "" || closing || len(n.host.Guests()) == 0 {
			back.end(n.met.OwnerReturned)
			continue
		}
		t0 := time.Now()
		idle = true
		n.host.Idle(true)
		ctx, cancel := context.WithTimeout(n.ctx, yieldTime)
		moved, left := n.yield(ctx, cause)
		cancel()
		runtime.GC() // the buffers of moves leave their pools only in the second collection
		debug.FreeOSMemory()
		if cause == api.CauseOwner {
			back.add(t0, time.Now(), moved, len(left), n.met.OwnerReturned)
		}
		n.event(api.Event{Kind: api.EventOwner, Text: fmt.Sprintf("%s: %d guests went in %.2f s, %d are left", why, moved, time.Since(t0).Seconds(), len(left))})
		n.log.Info(why+": guests were sent home", "went", moved, "left", len(left), "took", time.Since(t0))
		if len(left) > 0 { // their homes may be out of reach: wait before the next try
			select {
			case <-n.ctx.Done():
			case <-time.After(expelAgain):
			}
		}
	}
}

// comeback adds up the attempts to send guests home after one return of the owner.
type comeback struct {
	since      time.Time // start of the first attempt; zero: nothing to report
	took       time.Duration
	went, left int
}

// add records one attempt with its start and end times. When no guest is left, it calls report with
// the totals.
func (c *comeback) add(began, ended time.Time, went, left int, report func(went, left int, took time.Duration)) {
	if c.since.IsZero() {
		c.since = began
	}
	c.took, c.went, c.left = ended.Sub(c.since), c.went+went, left
	if left == 0 {
		c.end(report)
	}
}

// end calls report with the totals if an attempt was recorded, and resets c.
func (c *comeback) end(report func(went, left int, took time.Duration)) {
	if !c.since.IsZero() {
		report(c.went, c.left, c.took)
	}
	*c = comeback{}
}

// lookForOwner checks whether the owner is at the machine and whether there is a recess, and records changes.
func (n *Node) lookForOwner() {
	yes, why := false, ""
	if conf := n.current(); conf.Owner == "auto" {
		n.watched.Do(func() { n.spawn(func() { n.machine.Sessions.Watch(n.ctx) }) })
		yes, why = n.machine.Present(time.Now(), time.Duration(conf.OwnerIdle))
	}
	n.mu.Lock()
	switch n.own.Owner {
	case api.OpHere:
		yes, why = true, "by command"
	case api.OpGone:
		yes, why = false, "by command"
	}
	was := n.own.present
	n.own.present, n.own.why = yes, why
	now := n.wallClockLocked()
	n.own.RootPause.settle(now)
	n.own.UserPause.settle(now)
	before, r := n.own.announced, n.recessLocked()
	n.own.announced = r
	n.mu.Unlock()
	n.announce(before, r)
	if yes != was || r != before {
		poke(n.owner) // watchOwner sends the guests home
	}
	switch {
	case yes && !was:
		n.event(api.Event{Kind: api.EventOwner, Text: "somebody is at the machine: " + why})
	case was && !yes:
		n.event(api.Event{Kind: api.EventOwner, Text: "nobody is at the machine any more"})
	}
}

// WhyNot implements control.Backend.
func (n *Node) WhyNot(ctx context.Context, asker control.Asker, pid id.HomePID) (control.WhyNot, error) {
	e, err := n.Explain(ctx, asker, pid, "")
	if err != nil {
		return control.WhyNot{}, err
	}
	p, err := n.locate(pid)
	if err != nil {
		return control.WhyNot{}, err
	}
	v := n.balance.view()
	w := control.WhyNot{Explanation: e, Policy: n.balance.policy().Name(), Inputs: n.inputs(v)}
	m, would, why := balancer.WhyNot(n.balance.policy(), v, p, now(), n.balance.random())
	if !asker.Root() {
		w.Inputs = nil
	}
	w.Would, w.To, w.Why = would, m.To, why
	if s, _ := n.home.State(p); s.Where != "" {
		w.Why = fmt.Sprintf("%s stays: %s", p, n.balance.standing(p, s).Held())
	}
	w.Protection, w.Closed = protectionPrice(v, p), n.recesses()
	w.Limit = n.balance.advice(v, p, e.Candidate)
	n.balance.births.with(func(k *agent.Births) { w.Began = k.PlacementOf(p) })
	return w, nil
}
