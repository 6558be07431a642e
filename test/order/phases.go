package order

import (
	"errors"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/migrator"
	"mosix/migrator/stay"
)

// This file connects both agents to the machines of package stay. Their clock stands still here, so no lease
// ends. Package stays lets it run.

const (
	stillTime stay.Time  = time.Hour
	hostNode  id.Node    = "host"
	onlyGuest stay.Guest = 1
)

var (
	leases    = stay.Leases{Short: 10 * time.Second, Long: time.Minute}
	processID = id.Process{Home: "home", PID: leader}
)

func (y *away) newOrder() stay.Order {
	y.orders++
	return y.orders
}

func isAccepted(refusal error) bool {
	if _, ok := errors.AsType[*stay.ForbiddenError](refusal); ok {
		broken(LawStates, refusal.Error())
	}
	return refusal == nil
}

func (h *home) view() stay.View { return h.stay.View(processID, stillTime) }

// step passes on an event or an order, and reports whether it is accepted at once.
func (h *home) step(e stay.HomeEvent) bool {
	actions, err := h.stay.Step(processID, e, stillTime)
	for _, action := range actions {
		switch x := action.Task.(type) {
		case stay.Answer:
			err = x.Err
		case stay.Record:
			h.y.state = x.State
		case stay.Disconnect:
			h.link.close(1)
			h.link = nil
			h.m.Connect(nil, 0)
		case stay.Serve:
			h.link = h.y.links[len(h.y.links)-1]
			h.m.Connect(h.link, h.link.host.m.Heard())
		case stay.Examine:
			h.examines = true
		case stay.BreakOff:
			h.brokenOff = true
		case stay.TakeOver:
			h.cut = nil
			h.spawn("takeover", h.takeOver)
		case stay.KillLost:
			h.w.ended = true
		case stay.FreeMemory:
			defer h.step(stay.FreeingEnded{})
		case stay.DropCopy:
			defer h.step(stay.CopyDropped{})
		case stay.SendUnprotect:
			host := h.link.host
			h.link.send(func() { host.step(stay.Protection{}) })
		}
	}
	return isAccepted(err)
}

// isGivingUp reports whether home takes over, or is about to.
func (h *home) isGivingUp() bool {
	v := h.view()
	return v.TakeoverDue || v.Phase == stay.TakingOver
}

// examine performs Examine.
func (h *home) examine() {
	if h.y.hostOff {
		h.w.ended = !h.IsValid() // the process has lost its copy and its host
		h.step(stay.WantTakeover{Why: "its host is off"})
	}
	h.examines = false
	h.step(stay.Examined{})
}

func (h *host) phase() stay.Phase { return h.stay.View(onlyGuest).Phase }

// step passes on an event, and reports whether it is accepted.
func (h *host) step(e stay.HostEvent) bool {
	actions, err := h.stay.Step(onlyGuest, e, stillTime)
	for _, action := range actions {
		switch action.Task.(type) {
		case stay.HangUp:
			h.link.close(1)
			h.link = nil
			h.table.Connect(false)
			h.pauses = false
			h.m.Disconnected()
			h.m.Wake()
		case stay.StartCopies:
			h.protected = true
			h.m.Protect(nil)
		case stay.StopCopies:
			h.protected = false
			h.m.Unprotect()
			h.copied(0)
		case stay.CancelCopy:
			h.gaveUp = true
		case stay.SendHome:
			h.sendHome()
		}
	}
	return isAccepted(err)
}

func (h *host) disconnect() { h.step(stay.Detached{}) }

// connect is the Attach frame and its answer.
func (y *away) connect() {
	home, host := y.home, y.host
	l := &link{home: home, host: host, conn: y.newOrder()}
	if !host.step(stay.BeginAttach{}) || !home.step(stay.Attach{Conn: l.conn, Host: hostNode}) {
		broken(LawNeedless, "an attach is refused")
	}
	e := stay.Connect{Conn: l.conn}
	if home.m.Doubts(host.m.Heard()) {
		if y.popped == 0 && len(y.ring) == 0 || host.m.Heard() > 0 {
			broken(LawNeedless, "home doubts a host that knows its signals")
		}
		e.Doubt = "its host has lost count"
	}
	y.links = append(y.links, l)
	if !home.step(e) {
		return
	}
	host.link, host.told = l, false
	host.m.Attached(abi.SigBit(sigRead))
	host.step(stay.Protection{On: home.view().Protected})
	host.step(stay.Attached{})
	host.table.Connect(true)
	host.table.Resend()
	host.m.Resend()
}

// mayConnect leaves out the attaches that would wait, or be refused.
func (h *host) mayConnect() bool {
	home := h.y.home
	return h.link == nil && home != nil && !h.phase().In(stay.Frozen, stay.Sent) && !home.isGivingUp() && !home.view().Phase.In(stay.Landing, stay.Ready)
}

func (h *host) mayCopy() bool { return h.link != nil && h.m.MayCopy() && h.phase() == stay.Running }

func (h *host) startCopy() {
	if h.asksHome {
		broken(LawNeedless, "a copy delays a guest that needs its home")
	}
	if h.step(stay.CopyDue{Presses: true}) {
		h.gaveUp = false
		h.spawn("copy", func(wait waiter) {
			h.copy(wait)
			h.step(stay.CopyEnded{})
		})
	}
}

func (h *host) mayGoHome() bool {
	home := h.y.home
	return h.link != nil && home != nil && h.phase().In(stay.Running, stay.Copying) && !home.isGivingUp() && !home.view().Moving
}

func (h *host) startHomecoming() { h.step(stay.GoHome{Order: h.y.newOrder(), Effort: stay.Once}) }

// letGo ends the copy or the homecoming of a guest that has ended.
func (h *host) letGo() {
	if h.phase().In(stay.Copying, stay.Cancelling) {
		h.step(stay.CopyEnded{})
	} else {
		h.step(stay.MoveEnded{State: migrator.Stayed})
	}
}

// sendHome performs SendHome.
func (h *host) sendHome() {
	y, home, l := h.y, h.y.home, h.link
	offer := stay.Offer{Order: y.newOrder(), Host: hostNode, Epoch: 1, NeedsCopy: h.protected}
	if home == nil || l == nil || !home.step(offer) {
		h.spawn("homecoming", func(waiter) { h.step(stay.MoveEnded{State: migrator.Stayed}) })
		return
	}
	h.gaveUp, home.brokenOff = false, false
	home.cut = nil
	lost := func() bool { return h.gaveUp || home.brokenOff || y.home != home || y.host != h || y.guest == nil }
	var last *snapshot
	home.spawn("welcome", func(wait waiter) {
		wait(func() bool { return last != nil || lost() })
		if lost() || !home.land(wait, last, offer.NeedsCopy, lost) {
			home.step(stay.HomecomingFailed{Offer: offer.Order, Err: errGaveUp})
		}
	})
	h.spawn("homecoming", func(wait waiter) {
		notices := h.w.nonce%2 == 0 // the end of the connection, before the next one begins
		f := &freezer{h: h, wait: wait, quit: func() bool { return lost() || notices && h.link != l }}
		s, _, err := f.capture(false)
		if err == nil {
			h.step(stay.Froze{})
			h.step(stay.ImageLeaves{})
			last = s
		} else {
			h.gaveUp = true
		}
		wait(func() bool { return y.home != home || !home.runs("welcome") })
		h.m.Stay()
		h.asksHome = false
		if h.m.WantsHome() {
			broken(LawEnds, "a guest that stays can never ask for home again")
		}
		f.resume(0, false)
		h.step(stay.MoveEnded{State: migrator.Stayed})
	})
}

// land takes the last image s, and reports whether the process continues from it.
func (h *home) land(wait waiter, s *snapshot, partial bool, lost func() bool) bool {
	whole := !partial || h.IsValid()
	c, replaces, err := h.m.LastCut(partial)
	if err != nil || replaces && !h.commit(c, s) {
		return false
	}
	wait(always)
	if lost() {
		return false
	}
	h.step(stay.LastImage{})
	h.m.Close()
	wait(func() bool { return !h.m.IsTraced() })
	h.step(stay.ImagesStored{})
	if lost() || !h.step(stay.CommitArrived{}) {
		old := h.m
		h.open()
		h.m.Inherit(old)
		if len(h.m.Heard(0)) != len(old.Heard(0)) || len(h.m.Withheld()) != len(old.Withheld()) {
			broken(LawSignals, "a failed homecoming forgets signals")
		}
		return false
	}
	if !whole {
		broken(LawFinal, "the process comes home without the pages of its lost copy")
	}
	h.y.arrive(s, h.m.Withheld())
	return true
}
