package stays

import (
	"fmt"
	"slices"
	"time"

	"mosix/migrator"
	"mosix/migrator/stay"
)

const (
	lastMoment = time.Second // of a lease, in which no attach or copy begins
	askAgain   = time.Second
	deathAgain = 300 * time.Millisecond
	firstPause = 50 * time.Millisecond
)

// guestFacts is what a host's machine has been told about a guest, or has done with it.
type guestFacts struct {
	attaching bool
	mayHangUp bool      // and must
	leaseDue  stay.Time // the deadline that the keeper must have after this step

	orders    []*hostOrder
	departure *departure
	frozen    bool // also if it is fenced
	fenced    bool
	mustKill  bool
	killed    bool
	removeAt  stay.Time // 0: it must not be removed
	gone      bool
	removed   bool

	died       bool
	diedUntil  stay.Time // the end of its lease at that time
	reportedAt stay.Time

	protected     bool
	wantsCopies   bool // as home has said
	copiesEnded   bool
	copying       bool
	patient       bool // that copy is one of which only one may travel
	copyCancelled bool
	yielding      bool // an order has cancelled it
	hasTurn       bool
	askedAt       stay.Time // for a turn, or 0
	callSince     stay.Time
	owed          stay.HostTask // must follow in this step
}

// hostOrder is a GoHome without an answer.
type hostOrder struct {
	stay.GoHome
	attempts    int
	nextAttempt stay.Time
	overdue     bool // the owner's time is up
	lastAttempt bool
	fails       error // the answer that is due
}

func (t *tenant) mayExtend(rest time.Duration) bool {
	return !t.gone && !t.frozen && t.w.now+rest < t.deadline
}

// checkEvent notes an event, before its actions. ok says that the machine has accepted it.
func (t *tenant) checkEvent(event stay.HostEvent, ok bool) {
	want, now := true, t.w.now
	switch e := event.(type) {
	case stay.Arrive:
		t.leaseDue, t.wantsCopies = e.LeaseEnd, e.Protected
	case stay.BeginAttach:
		want = t.mayExtend(lastMoment)
		t.attaching = t.attaching || want
	case stay.Leased:
		want = t.noteLeased(e)
	case stay.Attached:
		want = t.attaching
		t.attaching = false
	case stay.Renewed:
		want = t.conn != nil
		if want {
			t.leaseDue = e.Asked + e.Lease
		}
		if want && t.deadline <= e.Asked+t.w.leases.Short {
			t.owed = stay.ConfirmLease{}
		}
	case stay.Detached, stay.ImageLeaves:
		t.attaching, t.mayHangUp = false, true
		t.hasTurn = false
	case stay.HomeMoved:
		t.mayHangUp = t.departure == nil && !t.yielding
	case stay.Froze:
		t.frozen, t.attaching = true, false
	case stay.ShortenLease:
		t.leaseDue = min(t.deadline, now+t.w.leases.Short)
	case stay.GoHome:
		o := &hostOrder{GoHome: e}
		if e.Effort == stay.Once && !t.gone && (t.departure != nil || t.yielding) {
			o.fails = stay.ErrOnItsWay
		}
		t.orders = append(t.orders, o)
	case stay.Cancel:
		t.noteCancel(e.Order)
	case stay.MoveEnded:
		t.departure.noteEnd(e)
	case stay.Died:
		t.died, t.diedUntil = true, t.deadline
		t.watchReports()
	case stay.Dismiss:
		t.removeAt = now
	case stay.Removed:
		t.removed = true
	default:
		want = t.noteCopyEvent(event)
	}
	t.noteOverdue()
	if ok != want {
		panic(&Violation{LawAnswer, fmt.Sprintf("the host accepts %T: %v", event, ok)})
	}
}

func (t *tenant) noteLeased(e stay.Leased) bool {
	if !t.attaching {
		return false
	}
	for _, x := range t.relatives() {
		switch {
		case !x.mayExtend(lastMoment / 4):
		case x == t && !e.Short:
			x.leaseDue = e.End
		case x == t || slices.Contains(e.Family, x.shadow.p.id.PID):
			x.leaseDue = max(x.deadline, e.End)
		}
	}
	return t.mayExtend(lastMoment / 4)
}

// watchReports checks that the host repeats the wait status while it can.
func (t *tenant) watchReports() {
	conn, since := t.conn, t.w.now
	t.h.after(deathAgain+time.Microsecond, func() {
		if !t.gone {
			require(conn == nil || conn != t.conn || t.reportedAt >= since, LawDeadline, "the host does not report the end of a guest")
			t.watchReports()
		}
	})
}

// noteCopyEvent reports whether the machine must accept the event.
func (t *tenant) noteCopyEvent(event stay.HostEvent) bool {
	switch e := event.(type) {
	case stay.Protection:
		if !t.gone {
			t.wantsCopies = e.On && !t.copiesEnded
		}
	case stay.TurnGranted:
		if t.isIdle() {
			t.hasTurn, t.owed = true, stay.WakeCopier{}
		}
	case stay.CopyEnded:
		t.copying, t.patient = false, false
		t.copyCancelled, t.yielding = false, false
	case stay.CopyDue:
		if !t.isIdle() || !t.protected || t.conn == nil || !t.mayExtend(lastMoment) || !t.mayUseLink(e) {
			return false
		}
		if t.callSince != 0 {
			t.owed = stay.CountWait{For: t.w.now - t.callSince}
		}
		t.copying, t.hasTurn = true, false
		t.askedAt, t.callSince = 0, 0
	}
	return true
}

func (t *tenant) isIdle() bool { return !t.gone && !t.fenced && !t.copying && t.departure == nil }

func (t *tenant) mayUseLink(e stay.CopyDue) bool {
	now := t.w.now
	switch {
	case t.hasTurn, e.Presses, e.ForCall && !e.Large:
		return true
	case !e.ForCall:
		t.callSince = 0
	case t.callSince == 0:
		t.callSince, t.askedAt = now, 0
	}
	if now < t.askedAt+askAgain {
		return false
	}
	if e.Large {
		t.askedAt, t.owed = now, stay.AskTurn{ForCall: e.ForCall}
		return false
	}
	t.askedAt = 0
	t.patient = !e.Output && !slices.ContainsFunc(t.h.guests, func(g *guest) bool { return g.tenant.patient })
	return e.Output || t.patient
}

func (t *tenant) noteCancel(order stay.Order) {
	i := slices.IndexFunc(t.orders, func(o *hostOrder) bool { return o.Order == order })
	if i < 0 || t.gone {
		return
	}
	switch o := t.orders[i]; {
	case o.Effort == stay.Yield:
		o.overdue = true
	case t.departure == nil:
		o.fails = stay.ErrCancelled
	case t.departure.order != o:
		o.fails = stay.ErrOnItsWay
	case o.Effort == stay.Once:
		t.owed = stay.CancelMove{Gentle: true}
	}
}

// noteOverdue expects that the host kills a protected guest for its owner.
func (t *tenant) noteOverdue() {
	if t.gone || t.killed || !t.wantsCopies || !slices.ContainsFunc(t.orders, func(o *hostOrder) bool { return o.overdue }) {
		return
	}
	t.mustKill = true
	t.removeAfter(time.Second)
	if t.departure != nil {
		t.owed = stay.CancelMove{}
	}
}

func (t *tenant) removeAfter(d time.Duration) {
	t.removeAt = t.w.now + d
	t.h.expect(d, func() bool { return t.gone }, "the host keeps a guest that cannot run")
}

func (d *departure) noteEnd(e stay.MoveEnded) {
	for _, t := range d.members {
		t.departure = nil
		switch e.State {
		case migrator.Gone:
			t.removeAfter(0)
		case migrator.Committed:
			t.fenced = !t.gone
			if !t.killed {
				t.removeAfter(t.w.leases.Short + migrator.Margin)
			}
		default:
			t.frozen = false
			if !t.gone {
				t.owed = stay.Reattach{}
			}
		}
	}
	o, t := d.order, d.sender
	var pause time.Duration
	switch {
	case e.State != migrator.Stayed:
	case o.Effort == stay.Insist:
		pause = min(firstPause<<min(o.attempts, 10), 2*time.Second)
	case o.Effort == stay.Yield && d.protected:
		pause = firstPause
	case o.Effort == stay.Yield && !o.lastAttempt:
		o.lastAttempt = true
	default:
		o.fails = e.Err
	}
	o.attempts++
	o.nextAttempt = t.w.now + pause
	t.h.expect(pause, func() bool { return !t.isIdle() || !t.mustLeave() }, "no timer repeats a homecoming")
}

func (t *tenant) mustLeave() bool {
	return !t.killed && slices.ContainsFunc(t.orders, func(o *hostOrder) bool { return t.w.now >= o.nextAttempt })
}

// isDone reports whether the guest can no longer use this host, as far as o cares.
func (t *tenant) isDone(o *hostOrder) bool {
	return t.removed || t.fenced && !t.gone || t.gone && t.killed && o.Effort == stay.Yield
}

// checkTask checks and notes a task, before the driver gets it.
func (t *tenant) checkTask(task stay.HostTask) {
	switch x := task.(type) {
	case stay.Answer:
		i := slices.IndexFunc(t.orders, func(o *hostOrder) bool { return o.Order == x.Order })
		require(i >= 0, LawAnswer, "the host answers twice")
		require(x.Err == t.orders[i].fails && (x.Err != nil || t.isDone(t.orders[i])), LawAnswer, "the host gives a false answer")
		t.orders = slices.Delete(t.orders, i, i+1)
	case stay.SendHome:
		t.checkSendHome(x)
	case stay.HangUp:
		require(t.conn != nil && (t.mayHangUp || t.removeAt != 0), LawNeedless, "the host hangs up")
		t.hasTurn = false
	case stay.Reattach:
		require(!t.frozen, LawLease, "a guest runs on after Commit")
		t.owed = nil
	case stay.CancelCopy:
		require(t.copying && (t.mustLeave() || t.conn == nil || !t.wantsCopies), LawNeedless, "the host cancels a copy")
		t.copyCancelled = true
	case stay.KillGuest:
		require(t.mustKill && !t.killed, LawNeedless, "the host kills a guest")
		t.killed = true
	case stay.WarnStatusLost:
		require(t.died && t.conn == nil && t.w.now > t.diedUntil, LawNeedless, "the host gives a wait status up")
		t.removeAt = t.w.now
	case stay.Remove:
		require(t.removeAt != 0 && t.w.now >= t.removeAt && !t.gone, LawNeedless, "the host removes a guest")
		t.gone, t.attaching = true, false
	case stay.SendDied:
		require(x.Status == t.status && t.w.now >= t.reportedAt+deathAgain, LawAnswer, "the host reports an end wrongly")
		t.reportedAt = t.w.now
	case stay.StartCopies:
		require(!t.protected, LawNeedless, "copies start twice")
		t.protected = true
	case stay.StopCopies:
		require(t.protected, LawNeedless, "copies stop twice")
		t.protected, t.copiesEnded = false, true
	case stay.CancelMove, stay.AskTurn, stay.CountWait, stay.WakeCopier, stay.ConfirmLease:
		require(task == t.owed, LawNeedless, "the host does a task that is not due")
		t.owed = nil
	}
}

func (t *tenant) checkSendHome(x stay.SendHome) {
	o := t.orders[slices.IndexFunc(t.orders, func(o *hostOrder) bool { return o.Cause == x.Cause })]
	require(o.fails == nil && !t.killed && t.w.now >= o.nextAttempt, LawNeedless, "the host sends a guest home")
	require(x.Optional == o.Optional && x.AtOnce == (o.Effort == stay.Yield && !o.lastAttempt), LawAnswer, "a homecoming has the wrong manner")
	d := &departure{SendHome: x, sender: t, order: o, members: t.relatives(), protected: t.protected}
	require(len(x.Members) == len(d.members), LawImage, "a family is split")
	for _, member := range d.members {
		require(member.isIdle(), LawAlone, "a homecoming begins beside a copy or another one")
		member.departure, member.hasTurn = d, false
	}
}

// checkOutcome checks that the actions of an event have left nothing undone.
func (t *tenant) checkOutcome() {
	for _, x := range t.relatives() {
		require(x.deadline == x.leaseDue, LawLease, "the keeper has another lease than home has granted")
	}
	require(t.owed == nil && t.killed == t.mustKill, LawDeadline, "the host leaves a task out")
	require(t.conn == nil || !t.mayHangUp && !t.gone, LawLease, "the host keeps a connection")
	require(t.gone || t.removeAt == 0 || t.w.now < t.removeAt, LawSettles, "the host keeps a dismissed guest")
	require(t.protected == t.wantsCopies, LawImage, "the host ignores what home says about its copy")
	require(!t.isIdle() || !t.mustLeave(), LawDeadline, "an order waits in vain")
	t.mayHangUp = false
	t.yielding = t.yielding || t.copying && t.mustLeave()
	require(!t.copying || t.copyCancelled || !t.yielding && t.conn != nil && t.protected, LawDeadline, "a useless copy goes on")
	for _, o := range t.orders {
		require(o.fails == nil && !t.isDone(o), LawAnswer, "the host does not answer")
	}
	v := t.h.m.View(t.number)
	want := stay.GuestView{Phase: v.Phase, LeaseEnd: t.deadline, Protected: t.protected, AwaitsTurn: t.askedAt != 0, CallWaits: t.callSince != 0}
	require(t.gone || v == want, LawView, "the host describes a guest wrongly")
}

// unrest says what the host still has to do, or returns "".
func (h *host) unrest() string {
	for _, g := range h.guests {
		switch t := g.tenant; {
		case h.dead || !g.lives() || t.conn == nil || g.shadow.p.shadow != g.shadow || g.shadow.p.ended:
			return "a guest is left behind"
		case len(t.orders) > 0:
			return "an order on a host has no answer"
		case t.due != nil:
			return "a guest never gets its copy"
		}
	}
	return ""
}
