package stays

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"mosix/migrator"
	"mosix/migrator/stay"
)

// homeFacts is what home's machine has been told, or has done, apart from single stays.
type homeFacts struct {
	voices    map[*host]stay.Time // the last frame of each
	reserved  map[*process]stay.Reserve
	regrows   map[*process]bool
	promises  []*promise
	turnAlarm bool
}

// facts is the same for one stay.
type facts struct {
	silenceFacts
	memoryFacts
	attaching stay.Conn
	serving   stay.Conn
	sentKill  bool
	keptGuest bool // this step has ended a connection without Kill
	recalls   []*recall

	arrival    *arrival
	landed     bool      // its last image has arrived
	failedAt   stay.Time // of the last homecoming
	dismissed  bool      // a takeover has begun
	rebuilding bool      // TakeOver is under way
	restoring  bool
	ending     bool // home kills it
	endKnown   bool

	protected bool
	unwanted  bool // the copy is lost, and DropCopy is due
	dropping  bool
	dropped   bool
	mustCall  bool      // in this step
	toldOn    stay.Conn // has got SendUnprotect
}

// isFree reports whether the guest may run, and no move or takeover has the process.
func (a *away) isFree() bool { return a.mayRun() && a.arrival == nil && a.h.reserved[a.p].Order == 0 }

func (a *away) mayRun() bool { return !a.over && !a.dismissed && !a.restoring && !a.ending }

func (a *away) hasRun() bool { return a.record.State == stay.StateAway }

// isPlainlyAway reports whether home only makes the calls of the guest.
func (a *away) isPlainlyAway() bool { return a.hasRun() && a.mayRun() && a.arrival == nil }

// relatives includes a itself.
func (a *away) relatives() (all []*away) {
	for _, s := range a.family {
		if x := a.h.aways[s.p]; x != nil && x.shadow == s {
			all = append(all, x)
		}
	}
	return all
}

// checkLease follows each change of a lease, on either side.
func (s *shadow) checkLease() {
	require(!s.guest.lives() || s.guest.deadline+migrator.Margin <= s.record.LeaseEnd, LawLease, "the keeper waits longer than home")
}

// checkEvent notes an event, before its actions. ok says that the machine has accepted it.
func (a *away) checkEvent(event stay.HomeEvent, ok bool) {
	want := true
	switch e := event.(type) {
	case stay.Park:
		a.open()
	case stay.Adopt:
		a.open()
		a.dismissed, a.doomed = e.Taking, e.Taking
	case stay.Attach:
		if a.landed && e.Host == a.host.name && e.Epoch == a.epoch {
			a.arrival.outdated = true
		}
	case stay.Connect:
		want = e.Conn == a.attaching && e.Doubt == ""
		a.doomed = a.doomed || e.Conn == a.attaching && e.Doubt != "" && a.protected
		if want {
			a.noteConnect(e)
		}
	case stay.Heard:
		a.h.voices[a.host] = a.w.now
		want = e.Conn == a.serving
		if want {
			a.hear()
		}
	case stay.Renew:
		want = e.Conn == a.serving
	case stay.Urged:
		a.awaitAnswer()
	case stay.Examined:
		a.noteExamined(e)
	case stay.Inquired:
		a.noteInquired(e)
	case stay.WantTakeover:
		a.doomed = a.doomed || a.protected
		a.mustLook = a.protected
	case stay.TakeoverFailed:
		a.rebuilding = false
		a.retryAt = a.w.now + time.Second
		a.endPromise()
		a.expectLook(time.Second, func() bool { return true })
	case stay.Unpark:
		want = !a.hasRun()
		a.restoring = want
	case stay.Rebuilt:
		a.restoring = true
	case stay.LastImage:
		a.landed, a.attaching = true, 0
	case stay.CommitArrived:
		want = !a.arrival.outdated
		for _, x := range a.arrival.members {
			x.restoring, x.claimed = want, want
		}
	case stay.HomecomingFailed:
		if a.arrival != nil && a.arrival.Order == e.Offer {
			a.arrival.noteFailure()
		}
	case stay.ShadowEnded:
		a.endKnown = true
		a.p.endTold = true
	default:
		want = a.noteCopyEvent(event) && a.noteMemoryEvent(event)
	}
	if ok != want {
		panic(&Violation{LawAnswer, fmt.Sprintf("home accepts %T: %v", event, ok)})
	}
}

func (a *away) open() {
	a.heard = a.w.now
	a.protected = a.hasCopy
	a.freesOnConnect = !a.hasRun()
	a.forgetDenials()
}

// noteCopyEvent reports whether the machine must accept the event.
func (a *away) noteCopyEvent(event stay.HomeEvent) bool {
	switch e := event.(type) {
	case stay.CopyArrives:
		return e.Conn == a.serving && a.protected && a.isPlainlyAway()
	case stay.WriteFailed:
		return !a.p.ended && a.noteCopyEvent(stay.CopyLost{})
	case stay.CopyLost:
		a.unwanted = a.unwanted || a.protected
		a.doomed = a.doomed && !a.protected
		a.protected = false
	case stay.CopyDropped:
		a.dropping, a.dropped = false, true
		a.owesMemory = !a.mixed
		a.mustCall = !a.p.ended
	case stay.WantTurn:
		a.wantsTurn = a.wantsTurn || e.Conn == a.serving
		return e.Conn == a.serving
	case stay.CopyFrame:
		a.uncharged = true
	}
	return true
}

// checkTask checks and notes a task, before the driver gets it.
func (a *away) checkTask(task stay.HomeTask) {
	switch x := task.(type) {
	case stay.Record:
		require(x.LeaseEnd <= a.w.now+a.w.leases.Long+migrator.Margin, LawDeadline, "home records too long a lease")
		require(x.LeaseEnd >= a.record.LeaseEnd || a.landed || a.denied, LawLease, "home shortens a lease by itself")
	case stay.Serve:
		require(a.mayRun() && !a.landed && a.serving == 0, LawAlone, "home serves a guest that must not run, or serves it twice")
		require(!a.freesFirst || !a.mayFree(), LawRoom, "calls begin before the shadow frees its memory")
		a.freesFirst = false
		a.serving, a.attaching = x.Conn, 0
		for _, s := range a.relatives() {
			s.spoiled = true
		}
	case stay.Disconnect:
		require(x.Conn == a.serving, LawNeedless, "home ends another connection")
		a.serving, a.sentKill = 0, x.Kill
		a.keptGuest = !x.Kill
		a.wantsTurn, a.hasTurn = false, false
	case stay.SendRecall:
		a.checkRecallFrame(x)
	case stay.SendUnprotect:
		require(!a.hasCopy, LawImage, "the host ends its copies while home relies on them")
		a.toldOn = x.Conn
	case stay.DropCopy:
		require(a.mustDropCopy(), LawImage, "home drops a copy that it needs")
		a.protected, a.unwanted, a.dropping = false, false, true
	case stay.CallHome:
		require(a.mustCall && x.Why != "", LawView, "home calls a process home without a cause")
		a.mustCall = false
	case stay.BreakOff:
		cause := x.Gentle && a.isInterrupted() || !x.Gentle && a.needsTakeover()
		require(cause && a.arrival != nil && !a.landed && x.Offer == a.arrival.Order, LawNeedless, "home breaks a homecoming off")
		a.arrival.brokenOff = true
	case stay.Close:
		require(a.serving == 0 && x.Ended == a.endKnown || a.restoring, LawAnswer, "a stay ends in the wrong way")
		require(!a.landed || a.restoring, LawSettles, "a member leaves a family that waits for Commit")
		require(!a.keptGuest, LawSettles, "the host is not told of the end")
		a.attaching = 0
		a.endPromise()
	default:
		a.checkRescue(task)
		a.checkRoomTask(task)
	}
}

func (a *away) isInterrupted() bool {
	return slices.ContainsFunc(a.recalls, func(r *recall) bool { return r.interrupted })
}

func (a *away) mustDropCopy() bool { return a.unwanted && a.isFree() }

// checkOutcome checks that the actions of an event have left nothing undone.
func (a *away) checkOutcome(event stay.HomeEvent) {
	switch e := event.(type) {
	case stay.Heard:
		a.checkView()
		return
	case stay.Park, stay.LeasesShortened:
		require(a.record.LeaseEnd == a.w.now+a.w.leases.Short+migrator.Margin, LawDeadline, "home does not record the short lease")
	case stay.ImagesStored:
		require(a.record.State == stay.StateReturning, LawNeedless, "the next agent would not use the last image")
	case stay.Disconnected:
		require(a.serving != e.Conn, LawSettles, "home keeps a connection that has ended")
		require(!a.keptGuest || a.isRebuilt() || a.lookedAt == a.w.now, LawDeadline, "home does not look for the host")
	case stay.Examined:
		a.checkExamined(e)
	case stay.Tick, stay.Urged, stay.Adopt, stay.Recall, stay.CopyDropped, stay.FreeingFailed, stay.TakeoverFailed:
		require(!a.isInDoubt() || a.lookedAt == a.w.now, LawDeadline, "home does not look for the host")
	}
	a.checkView()
	require(!a.mustDropCopy(), LawRoom, "home keeps a copy that is lost")
	require(!a.dropped || a.serving == 0 || a.toldOn == a.serving, LawSettles, "the host does not learn that the copy is gone")
	require(!a.mustCall, LawView, "a process stays away although its copy is gone")
	require(!a.mustWarnOfCopy, LawView, "the user does not learn that a copy waits")
	require(!a.mustEnd, LawDeadline, "a fatal signal waits for memory")
	require(!a.uncharged, LawRoom, "a frame of a copy is not charged")
	require(a.pursuesRecalls(), LawDeadline, "a recall waits in vain")
	if m := a.arrival; m != nil {
		require(!m.waitsInVain(), LawDeadline, "an offer waits in vain")
		require(m.brokenOff || a.landed || !a.isInterrupted(), LawAnswer, "an interrupted homecoming goes on")
	}
}

// checkFamily follows each event of a member, also its last one.
func (a *away) checkFamily() {
	for _, x := range a.relatives() {
		require(!x.spoiled || x.hasRun(), LawImage, "the next agent would continue from an old image")
		require(!x.mustLook || !x.isInDoubt() || x.lookedAt == a.w.now, LawDeadline, "home does not look again when it is free to act")
		x.mustLook = false
		require(!x.endKnown || x.landed, LawSettles, "a stay outlasts its process")
		require(x.serving == 0 || x.mayRun() && !x.landed, LawLease, "home still serves a guest that must not run")
		require(x.mayRun() && !x.sentKill || !x.mayRun() && !x.keptGuest, LawLease, "Kill is missing, or needless")
		x.keptGuest = false
	}
}

func (a *away) checkView() {
	v := a.h.m.View(a.p.id, a.w.now)
	require(v.Protected == a.protected && (v.WhyNoCopy == "") == a.protected, LawView, "the protection is wrong")
	require(v.TakesCopies == (a.protected && a.isPlainlyAway()), LawView, "the user of the store is wrong")
	require(v.Moving == a.h.isMoving(a.p), LawView, "the move is wrong")
	require(v.Heard == a.heard && v.TakeoverDue == a.needsTakeover(), LawView, "the silence is wrong")
	require((v.Outage != nil) == a.hasOutage(), LawView, "the outage is wrong")
	require(len(a.h.m.Family(a.p.id)) == len(a.relatives()), LawView, "the family is wrong")
	if o := v.Outage; o != nil && a.mayRun() {
		until := a.record.LeaseEnd
		if a.hasRun() {
			until -= migrator.Margin
		}
		require(o.Resumes != a.hasRun() && o.Until == until && o.Since == a.heard, LawView, "the end of the outage is wrong")
	}
	forTakeover := a.lacksMemory && a.needsTakeover()
	forReturn := forTakeover || a.w.now < a.refusedUntil
	require((v.Shortage != nil) == (forReturn || a.w.now < a.copyWaitsUntil), LawView, "the shortage is wrong")
	require(v.Shortage == nil || v.Shortage.Takeover == forTakeover && v.Shortage.Copy != forReturn, LawView, "the kind of shortage is wrong")
}

// checkAttach checks the answer to an Attach of the time began.
func (a *away) checkAttach(x stay.Answer, began stay.Time) {
	switch {
	case !a.mayRun() || a.endKnown && !a.landed:
		require(x.Err == stay.ErrDismissed, LawLease, "a guest that must not run is not dismissed")
	case a.landed:
		require(x.Err == stay.ErrMoving && a.w.now >= began+silentAnyway, LawAlone, "an attach does not wait for the homecoming")
	default:
		lease := a.w.leases.Short
		if a.hasRun() {
			lease = a.w.leases.Long
		}
		require(x.Err == nil, LawNeedless, "home refuses an attach")
		require(x.Lease == lease && x.Short != a.hasRun() && x.Protected == a.protected, LawAnswer, "an attach gets a false answer")
		a.attaching = x.Order
		a.hear()
		a.forgetDenials()
	}
}

func (a *away) checkLongLease(x stay.Answer, conn stay.Conn) {
	require((x.Err == nil) == (conn == a.attaching), LawLease, "the long lease goes to the wrong connection")
	if x.Err != nil {
		return
	}
	a.hear()
	a.forgetDenials()
	for _, r := range a.relatives() {
		require(slices.Contains(x.Members, r.p.id) == (r != a && r.mayRun() && !r.landed), LawLease, "the long lease goes to the wrong relatives")
	}
}

// judge notes an Offer, and returns the check of its answer.
func (m *arrival) judge() func(stay.Answer) {
	a := m.members[0]
	refused := func(x stay.Answer) { require(x.Err != nil, LawAlone, "home accepts a homecoming that cannot succeed") }
	for _, x := range m.members {
		if !x.isFree() || x.doomed && x.protected || x.dropping || m.NeedsCopy && !x.protected || m.Freezer {
			return refused
		}
	}
	a.refusedUntil = 0
	if a.protected {
		m.overdraws = !a.h.hasRoom(m.Need)
		urgent := m.Need.Urgent && (m.ForCall || m.ForOwner)
		if m.overdraws && (!urgent || m.Need.Fatal != 0) {
			a.noteFailure()
			a.mustEnd = urgent
			if !m.Optional && !urgent {
				a.refusedUntil = a.w.now + 2*recallAgain
			}
			return func(x stay.Answer) {
				require(errors.As(x.Err, new(*stay.Shortage)), LawRoom, "a homecoming does not wait for memory")
			}
		}
		a.promise = a.h.promiseMemory(m.Need)
	}
	m.evicts = m.ForOwner && a.protected
	for _, x := range m.members {
		x.arrival = m
		x.forgetDenials()
	}
	return m.checkAnswer
}

func (m *arrival) waitsInVain() bool {
	return !m.accepted && !slices.ContainsFunc(m.members, (*away).awaitsFreeing)
}

func (m *arrival) checkAnswer(x stay.Answer) {
	a := m.members[0]
	ended := slices.ContainsFunc(m.members, func(a *away) bool { return a.endKnown })
	require(ended || !slices.ContainsFunc(m.members, (*away).awaitsFreeing), LawAlone, "an offer does not wait while memory is freed")
	if ended || a.protected && a.freeing {
		require(x.Err != nil, LawAlone, "home accepts a homecoming into a shadow that is not ready")
		m.noteFailure()
		return
	}
	require(x.Err == nil, LawNeedless, "home refuses a homecoming")
	require(x.Protected == a.protected, LawImage, "a homecoming has the wrong base")
	require(x.Overdraws == m.overdraws, LawRoom, "a homecoming endangers other processes")
	m.accepted = true
	for _, a := range m.members {
		hasOldPages := !a.protected && !a.freed
		require(slices.Contains(x.Members, a.p.id) == hasOldPages, LawImage, "the wrong pages are emptied")
		a.spoiled = true
		a.freesOnConnect, a.owesMemory = false, false
		if hasOldPages {
			a.mixed, a.freeing = true, false
		}
	}
}

func (m *arrival) noteFailure() {
	for _, a := range m.members {
		a.freesOnConnect = a.freesOnConnect || !a.hasRun()
		a.arrival, a.landed = nil, false
		a.mustLook = true
		a.endPromise()
		a.noteFailure()
	}
}

func (a *away) noteFailure() {
	a.failedAt = a.w.now
	for _, r := range a.recalls {
		r.failed = true
	}
	a.checkRecallsAfter(recallPause)
}

// unrest says what home still has to do, or returns "".
func (h *home) unrest() string {
	if h.dead || len(h.orders) > 0 || len(h.reserved) > 0 {
		return "an order at home has no answer"
	}
	for _, p := range h.w.processes {
		switch a := h.aways[p]; {
		case a == nil:
			require(p.shadow == nil || p.ended, LawSettles, "a process stays parked")
		case a.serving == 0 || !a.guest.lives() || !a.isFree() || a.needsTakeover():
			return "a process runs nowhere"
		case a.unwanted:
			return "home keeps a copy that is lost"
		case a.owesMemory:
			return "a shadow keeps its memory"
		case a.guest.tenant.protected != a.protected:
			return "home and host disagree on the protection"
		}
	}
	return ""
}
