package stays

import (
	"cmp"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/migrator"
	"mosix/migrator/stay"
)

// This file has the causes for which home may give a host up, and must. The times are those of the manual.

const (
	silentWhenUrged = time.Second + 4*roundTrip
	silentWhenDead  = 3 * time.Second
	silentAnyway    = 7 * time.Second
	silentAlone     = 30 * time.Second
	denialTime      = 5 * time.Second
)

type silenceFacts struct {
	heard     stay.Time
	urged     stay.Time // the first urgent signal since then, or 0
	wasSilent bool      // since then
	hostLost  bool      // at the last look
	doomed    bool      // the guest cannot go on
	retryAt   stay.Time
	lookedAt  stay.Time // the last Examine
	mustLook  bool      // in this step, if it is in doubt
	seen      stay.Examined

	inquiring       bool
	inquiryOutdated bool
	nextInquiry     stay.Time
	deniedSince     stay.Time
	denied          bool // for long enough
}

func (a *away) hear() {
	a.heard, a.urged = a.w.now, 0
	a.wasSilent, a.hostLost = false, false
}

// noteSleep takes the time of a suspend out of all waits for the host.
func (a *away) noteSleep(d time.Duration) {
	for _, since := range []*stay.Time{&a.heard, &a.urged, &a.deniedSince} {
		if *since != 0 {
			*since += d
		}
	}
	for _, r := range a.recalls {
		r.began += d
	}
}

func (a *away) awaitAnswer() {
	if a.urged == 0 {
		since := a.w.now
		a.urged = since
		a.expectLook(silentWhenUrged, func() bool { return a.urged == since && a.seen.RoundTrip != 0 })
	}
}

// expectLook requires Examine after the time d, if the reason lasts.
func (a *away) expectLook(d time.Duration, lasts func() bool) {
	at := a.w.now + d
	a.h.expect(d, func() bool { return a.over || a.isRebuilt() || !lasts() || a.lookedAt >= at-4*roundTrip }, "no timer makes home look")
}

func (a *away) hasLease() bool  { return a.w.now < a.record.LeaseEnd }
func (a *away) isRebuilt() bool { return a.landed || a.rebuilding || a.restoring }
func (a *away) hasOutage() bool { return a.wasSilent && !a.protected && !a.isRebuilt() }

func (a *away) needsTakeover() bool {
	return a.protected && (a.doomed || a.hostLost || a.dismissed && !a.restoring)
}

func (a *away) isInDoubt() bool {
	quiet := a.serving == 0 || a.urged != 0 || a.w.now >= a.heard+silentWhenDead
	return !a.isRebuilt() && (quiet || !a.hasLease() || a.doomed && a.protected)
}

func (a *away) ignoresLooks() bool {
	return a.isRebuilt() || a.ending || a.record.State == stay.StateParked
}

func (a *away) noteExamined(e stay.Examined) {
	if a.ignoresLooks() {
		return
	}
	a.seen = e
	if e.Need.Urgent && a.serving == 0 {
		a.awaitAnswer()
	}
	lastVoice := max(a.heard, a.h.voices[a.host])
	due := min(a.heard+silentAlone, lastVoice+silentAnyway)
	if !e.HostAlive {
		due = min(due, lastVoice+silentWhenDead)
	}
	if a.protected && a.urged != 0 {
		due = min(due, a.urged+silentWhenUrged, a.heard+silentWhenDead)
	}
	if a.protected && e.Locks && a.heard <= e.CopiedAt+silentWhenDead {
		due = min(due, a.heard+silentWhenDead)
	}
	a.wasSilent = a.wasSilent || a.w.now >= due
	a.hostLost = a.w.now >= due || !a.hasLease()
}

// mayTakeOver leaves out a homecoming, and memory.
func (a *away) mayTakeOver() bool {
	busy := a.seen.Freezer || a.h.reserved[a.p].Order != 0 || a.awaitsFreeing() || a.isRebuilt()
	return a.needsTakeover() && !busy && a.w.now >= a.retryAt
}

func (a *away) isLost() bool {
	spoiled := slices.ContainsFunc(a.relatives(), func(x *away) bool { return x.hasRun() && !x.ending })
	return !a.protected && (a.dismissed || a.isFree() && !a.hasLease() && spoiled)
}

func (a *away) mayResume() bool {
	return !a.protected && !slices.ContainsFunc(a.relatives(), func(x *away) bool { return x.hasLease() || !x.isFree() && !x.restoring })
}

func (a *away) mayEndBySignal() bool {
	unreachable := a.isFree() && a.hasLease() && a.hasOutage() && a.urged != 0
	tooLarge := a.mayTakeOver() && a.arrival == nil && !a.ending && !a.h.hasRoom(a.seen.Need)
	return a.seen.Need.Fatal != 0 && (unreachable || tooLarge)
}

func (a *away) mayInquire() bool {
	return a.isFree() && a.hasLease() && !a.needsTakeover() && a.serving == 0 && !a.inquiring && a.w.now >= a.nextInquiry
}

func (a *away) couldBeDenied() bool {
	return a.record.State == stay.StateCommitted || a.hasRun() && a.seen.HostAlive
}

// checkRescue checks the tasks with which home acts without the host.
func (a *away) checkRescue(task stay.HomeTask) {
	switch x := task.(type) {
	case stay.Examine:
		require(a.isInDoubt(), LawNeedless, "home examines a process whose host answers")
		a.lookedAt = a.w.now
		return
	case stay.Inquire:
		require(a.mayInquire() && a.couldBeDenied(), LawNeedless, "home asks for a guest that is not overdue")
		a.inquiring, a.inquiryOutdated = true, false
		a.nextInquiry = a.w.now + time.Second/2
		if a.hasRun() {
			a.nextInquiry = a.w.now + 3*time.Second
		}
		return
	case stay.TakeOver:
		require(a.needsTakeover() && (x.Why != "") == a.doomed, LawNeedless, "home takes over")
		require(a.mayTakeOver() && a.arrival == nil, LawAlone, "a takeover does not wait")
		require(x.Overdraws != a.h.hasRoom(a.seen.Need), LawRoom, "a takeover endangers other processes")
		require(!x.Overdraws || a.seen.Need.Urgent && a.seen.Need.Fatal == 0, LawRoom, "a takeover does not wait for memory")
		a.promise = a.h.promiseMemory(a.seen.Need)
		a.dismissed, a.rebuilding = true, true
		a.lacksMemory = false
	case stay.Resume:
		require(a.mayResume(), LawLease, "a process continues before the last lease of its family has ended")
		a.restoring = true
	case stay.KillLost:
		require(a.isLost() && !a.ending && x.Denied == a.denied, LawNeedless, "home kills a process")
		require(a.hasRun() || a.dismissed, LawImage, "the next agent would continue a lost process")
		a.ending = true
	case stay.EndBySignal:
		forOffer := a.mustEnd && x.Signal == abi.SIGTERM
		require(forOffer || a.mayEndBySignal() && x.Signal == a.seen.Need.Fatal, LawNeedless, "home ends a process by a signal")
		a.ending, a.mustEnd = true, false
		a.lacksMemory = a.lacksMemory && forOffer
	default:
		return
	}
	require(a.w.faulty, LawNeedless, "home gives a host up in a run without faults")
	a.attaching = 0
}

// checkExamined checks that home has acted on what it has seen.
func (a *away) checkExamined(e stay.Examined) {
	switch {
	case a.ignoresLooks():
		return
	case a.mayTakeOver() && a.arrival != nil:
		require(a.arrival.brokenOff, LawDeadline, "a homecoming delays a takeover")
	case a.mayTakeOver():
		require(!a.h.hasRoom(e.Need) && !e.Need.Urgent && a.warned, LawDeadline, "home does not take over, and does not say why")
		a.lacksMemory = true
	case a.mayInquire():
		require(!a.couldBeDenied(), LawDeadline, "home does not ask for an overdue guest")
		a.deniedSince = 0
	}
	waitsForRelative := slices.ContainsFunc(a.relatives(), func(x *away) bool { return x.restoring })
	require(!a.isLost() && !a.mayEndBySignal() && (!a.mayResume() || waitsForRelative), LawDeadline, "home waits for a guest in vain")
	heard, end := a.heard, a.record.LeaseEnd
	for _, at := range [...]stay.Time{end, heard + silentWhenDead, heard + silentAnyway} {
		if a.serving == 0 && at > a.w.now && at < a.w.now+time.Second {
			a.expectLook(at-a.w.now, func() bool { return a.heard == heard && a.record.LeaseEnd == end })
		}
	}
}

// forgetDenials follows a sign that the guest exists.
func (a *away) forgetDenials() {
	a.inquiryOutdated = true
	a.nextInquiry = a.w.now + a.w.leases.Short + migrator.Margin
	a.deniedSince, a.denied = 0, false
}

func (a *away) noteInquired(e stay.Inquired) {
	a.inquiring = false
	switch {
	case !e.Answered:
	case e.HasGuest || a.inquiryOutdated || a.serving != 0 || !a.isFree():
		a.deniedSince = 0
	default:
		a.deniedSince = cmp.Or(a.deniedSince, a.w.now)
		if a.record.State == stay.StateCommitted || a.w.now > a.deniedSince+denialTime {
			a.denied, a.mustLook = true, true
			a.h.expect(0, func() bool { return !a.hasLease() }, "home waits for a guest that its host denies")
		}
	}
}
