package stays

import (
	"cmp"
	"time"

	"mosix/migrator/stay"
)

// This file has the laws about home's memory, and about turns.

const (
	headroom    = 16 << 20
	promiseTime = 3 * time.Second // until the free memory shows a return
	freeingTime = 5 * time.Second
)

type memoryFacts struct {
	freesOnConnect bool
	owesMemory     bool // FreeMemory must follow
	hasOwed        bool // since this agent has started
	freesFirst     bool // ahead of Serve
	awaitsContinue bool
	freeing        bool
	freeingBegan   stay.Time // 0: the shadow has not got the calls
	freesAll       bool
	hidden         bool // or freed
	freed          bool
	mixed          bool // with the pages of a homecoming

	promise      *promise
	lacksMemory  bool // for a takeover
	warned       bool
	refusedUntil stay.Time
	mustEnd      bool // in this step, by the fatal signal of a refused offer

	copyWaitsUntil stay.Time
	mustWarnOfCopy bool // in this step

	wantsTurn bool
	hasTurn   bool
	uncharged bool
}

// promise is memory that a return uses, but that looks free.
type promise struct {
	bytes uint64
	until stay.Time // 0: the return is under way
}

func (h *home) hasRoom(n stay.Need) bool {
	return h.promised()+n.Bytes+headroom <= n.Free || n.Bytes == 0
}

func (h *home) promised() (bytes uint64) {
	for _, p := range h.promises {
		if p.until == 0 || h.w.now < p.until {
			bytes += p.bytes
		}
	}
	return bytes
}

func (h *home) promiseMemory(n stay.Need) *promise {
	p := &promise{bytes: n.Bytes}
	h.promises = append(h.promises, p)
	return p
}

func (a *away) endPromise() {
	if a.promise != nil {
		a.promise.until = a.w.now + promiseTime
		a.promise = nil
	}
}

// regrow keeps the promise of a takeover for a while after the stay.
func (a *away) regrow() {
	h, kept := a.h, a.promise
	a.promise = nil
	h.regrows[a.p] = true
	h.after(a.w.span(), func() {
		kept.until = a.w.now + promiseTime
		h.regrows[a.p] = false
		h.note(a.p, stay.Regrown{})
	})
}

func (a *away) awaitsFreeing() bool {
	return a.freeing && (a.freeingBegan == 0 || a.w.now < a.freeingBegan+freeingTime)
}

func (a *away) mayFree() bool { return a.isPlainlyAway() && !a.freeing && !a.mixed }

func (a *away) beginFreeing(all bool) {
	a.freeing, a.freesAll = true, all
	a.freeingBegan = 0
}

func (a *away) noteConnect(e stay.Connect) {
	if a.freesOnConnect {
		a.owesMemory = !a.mixed && !a.freed && !(a.protected && a.hidden)
		a.freesFirst = a.owesMemory && !e.Stopped
		a.awaitsContinue = e.Stopped
		a.hasOwed = true
	}
	a.freesOnConnect = false
}

// noteMemoryEvent reports whether the machine must accept the event.
func (a *away) noteMemoryEvent(event stay.HomeEvent) bool {
	switch e := event.(type) {
	case stay.HidePages:
		if !a.mayFree() || !a.protected || a.hidden {
			return false
		}
		a.beginFreeing(false)
		a.owesMemory = false
	case stay.DropPages:
		if !a.mayFree() || !a.hidden {
			return false
		}
		a.beginFreeing(a.freed)
	case stay.CopyGrows:
		if !a.h.hasRoom(e.Need) {
			if e.DiskFull {
				a.mustWarnOfCopy = a.w.now >= a.copyWaitsUntil
				a.copyWaitsUntil = a.w.now + 2*recallAgain
			}
			return false
		}
		a.copyWaitsUntil = 0
		a.h.promiseMemory(e.Need).until = a.w.now + promiseTime
	case stay.Continued, stay.ShadowIdle:
		a.awaitsContinue = false
	case stay.FreeingBegan:
		a.freeingBegan = cmp.Or(a.freeingBegan, a.w.now)
		a.h.expect(freeingTime, func() bool { return a.over || a.arrival == nil || !a.arrival.waitsInVain() }, "no timer answers an offer")
	case stay.FreeingEnded:
		if a.freeing {
			a.hidden, a.freed = true, a.freesAll
			a.mustLook = true
		}
		a.freeing = false
	case stay.FreeingFailed:
		a.freeing = false
		a.owesMemory = a.owesMemory || a.dropped
	}
	a.owesMemory = a.owesMemory && !a.freed && !(a.protected && a.hidden)
	return true
}

func (a *away) checkRoomTask(task stay.HomeTask) {
	switch x := task.(type) {
	case stay.FreeMemory:
		require(a.mayFree() && x.Hide == a.protected, LawImage, "the shadow frees memory that the process needs")
		require(!a.awaitsContinue && !a.freed && (a.owesMemory || a.hasOwed || a.dropped), LawNeedless, "the shadow frees memory at the wrong time")
		a.beginFreeing(!x.Hide)
		a.owesMemory = false
	case stay.WarnShortage:
		if x.Copy {
			require(a.mustWarnOfCopy, LawNeedless, "home warns that a copy waits")
			a.mustWarnOfCopy = false
			return
		}
		require(!a.warned && !a.h.hasRoom(a.seen.Need), LawNeedless, "home warns of a shortage")
		a.warned = true
	case stay.SendTurn:
		require(a.wantsTurn && x.Conn == a.serving, LawRoom, "a guest gets a turn without a request")
		for _, other := range a.h.aways {
			require(other.arrival == nil || !other.arrival.evicts || other.endKnown || other.restoring, LawRoom, "a copy begins beside an eviction")
		}
		a.wantsTurn, a.hasTurn = false, true
	case stay.ChargeCopy:
		require(a.hasTurn || !x.Relaxed, LawRoom, "a turn outlasts its copy")
		a.uncharged = false
		if x.Last {
			a.wantsTurn, a.hasTurn = false, false
		}
	}
}

func (h *home) checkTurns() {
	for _, p := range h.w.processes[2:] {
		a := h.aways[p]
		require(a == nil || !a.wantsTurn || a.hasTurn || h.turnAlarm, LawDeadline, "no timer serves a request for a turn")
	}
}
