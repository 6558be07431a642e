package stay

import (
	"testing"
	"time"

	"mosix/balancer/budget"
	"mosix/internal/id"
	"mosix/migrator"
)

var (
	bare      = Park{}
	protected = Park{Protected: true}
	together  = Park{First: a}
)

func TestThereAndBack(t *testing.T) {
	s := atHome(t)
	s.leave(bare, a)
	equal(t, s.records[a], Record{State: StateCommitted, LeaseEnd: start + short + migrator.Margin})
	s.on(a, attachOn(1))
	equal(t, s.got(1, nil).Lease, short)
	s.on(a, AskLongLease{2, 1})
	equal(t, s.records[a], Record{State: StateCommitted, LeaseEnd: start + long + migrator.Margin})
	s.saw("")
	s.on(a, Connect{Conn: 1}, FreeingEnded{}, FreeingBegan{}, Recall{Order: 3})
	s.saw("FreeMemory Serve SendRecall")
	equal(t, s.records[a].State, StateAway)
	s.on(a, offer(4))
	equal(t, len(s.got(4, nil).Members), 0)
	s.on(a, LastImage{}, ImagesStored{}, LeasesShortened{})
	equal(t, s.records[a].State, StateReturning)
	s.on(a, CommitArrived{}, attachOn(5))
	s.got(5, ErrDismissed)
	equal(t, s.records[a].State, StateParked)
	s.waits(3)
	s.on(a, Restored{})
	s.got(3, nil)
	equal(t, len(s.m.processes)+len(s.m.families), 0)
}

func TestForbiddenChange(t *testing.T) {
	s := atHome(t)
	s.settle(bare, a)
	equal(t, s.try(a, Restored{}).Error(), (&ForbiddenError{Away, AtHome}).Error())
	equal(t, s.try(a, Unpark{}), ErrAway)
	s.is(a, Away)
	s.saw("")
}

func TestLinkFailsAfterCommitOutward(t *testing.T) {
	s := atHome(t)
	s.leave(together, a, b)
	s.pass(5 * second)
	s.on(b, attachOn(2))
	s.pass(short)
	s.is(a, Unconfirmed)
	s.saw("")
	s.pass(migrator.Margin)
	s.saw("Resume Resume")
	equal(t, s.try(b, Connect{Conn: 2}), ErrStale)
}

func TestLinkFailsAfterCommitHomeward(t *testing.T) {
	s := atHome(t)
	s.settle(bare, a)
	s.on(a, attachOn(9), offer(3), LastImage{}, ImagesStored{}, LeasesShortened{}, HomecomingFailed{3, errLink})
	equal(t, s.try(a, Renew{1}), ErrStale)
	equal(t, s.try(a, Connect{Conn: 9}), ErrStale)
	s.pass(short)
	s.is(a, Undecided)
	s.pass(migrator.Margin)
	s.saw("Disconnect Resume")
}

func TestNewPagesSpoilTheLastImage(t *testing.T) {
	s := atHome(t)
	s.settle(bare, a)
	s.on(a, offer(3), LastImage{}, ImagesStored{}, LeasesShortened{}, HomecomingFailed{3, errLink})
	s.on(a, offer(4), HomecomingFailed{4, errLink})
	s.pass(2 * long)
	s.saw("Disconnect KillLost")
}

func TestAttachOvertakesCommit(t *testing.T) {
	s := atHome(t)
	s.settle(together, a, b)
	s.on(a, offer(3, b), LastImage{})
	s.on(b, LastImage{}, ImagesStored{}, attachOn(4))
	s.waits(4)
	equal(t, s.try(a, CommitArrived{}), ErrAttached)
	s.on(a, HomecomingFailed{3, ErrAttached})
	equal(t, s.got(4, nil).Short, true)
}

func TestRelativeHasRunAndEnded(t *testing.T) {
	s := atHome(t)
	s.leave(together, a, b)
	s.on(a, attachOn(1), AskLongLease{3, 1})
	equal(t, s.got(3, nil).Members[0], b)
	s.on(a, Connect{Conn: 1}, ShadowEnded{})
	s.saw("FreeMemory Serve Disconnect")
	equal(t, s.records[b].State, StateAway)
	s.pass(long)
	s.on(b, attachOn(2), Connect{Conn: 2})
	s.saw("FreeMemory Serve")
	s.pass(2 * long)
	s.saw("Disconnect KillLost")
}

func TestRelativeIsKilledBeforeCommit(t *testing.T) {
	s := atHome(t)
	s.settle(together, a, b)
	s.on(a, Recall{Order: 5}, offer(3, b), LastImage{})
	s.on(b, LastImage{})
	s.on(a, ImagesStored{}, ShadowEnded{Killed: true}, CommitArrived{}, ShadowEnded{Killed: true})
	s.got(5, ErrKilled)
	s.on(b, Restored{})
}

func TestMigrateMeetsTakeover(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a)
	s.on(a, WantTakeover{"killed"})
	s.saw("Disconnect TakeOver")
	s.on(a, Migrate{3, "n3", true}, Recall{Order: 4}, Migrate{5, "n2", true}, offer(6), attachOn(7))
	s.got(3, nil)
	s.got(6, ErrMoving)
	s.got(7, ErrDismissed)
	s.on(a, TakeoverFailed{})
	s.saw("")
	s.pass(second)
	s.saw("TakeOver")
	s.on(a, Rebuilt{}, Migrate{8, "n1", true})
	s.waits(4)
	s.waits(5)
	s.on(a, Restored{})
	s.got(4, nil)
	equal(t, s.got(5, nil).Host, "n1")
	s.got(8, ErrAlreadyThere)
}

func TestTakeoverMeetsHomecoming(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a, b)
	s.on(a, offer(3), WantTakeover{"killed"})
	s.saw("BreakOff")
	equal(t, s.try(a, CopyArrives{1}), ErrNotNow)
	s.on(a, HomecomingFailed{3, errLink})
	s.saw("Disconnect TakeOver")
	s.on(b, offer(4), LastImage{}, WantTakeover{"killed"}, Examined{}, Migrate{5, "n2", true})
	s.pass(landingTime)
	s.got(5, ErrMoving)
	s.on(b, ImagesStored{}, CommitArrived{}, Examined{}, Restored{})
	s.saw("Disconnect")
}

func TestSilence(t *testing.T) {
	for _, c := range []struct {
		name   string
		facts  Examined
		speaks bool // of another guest
		after  time.Duration
	}{
		{"dead", Examined{}, false, SilentWhenDead},
		{"alive", Examined{HostAlive: true}, false, SilentAnyway},
		{"one connection stalls", Examined{}, true, silentAlone},
		{"lock", Examined{HostAlive: true, Locks: true, CopiedAt: start}, true, SilentWhenDead},
		{"lock and old copy", Examined{HostAlive: true, Locks: true}, false, SilentAnyway},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := atHome(t)
			s.settle(protected, a, b)
			s.facts = c.facts
			for range c.after / second {
				s.is(a, Away)
				s.pass(second)
				if c.speaks {
					s.on(b, Heard{2})
				}
				s.on(a, Tick{})
			}
			s.is(a, TakingOver)
		})
	}
}

func TestSleepIsNoSilence(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a)
	s.now += 40 * second
	s.on(id.Process{}, Woke{39 * second})
	s.on(a, Tick{})
	s.saw("")
}

func TestUrgentSignal(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a)
	s.settle(bare, b)
	s.facts.Need.Fatal = 2
	s.on(a, Urged{})
	s.on(b, Urged{})
	s.pass(second)
	s.saw("Disconnect TakeOver")
	s.pass(2 * second)
	s.saw("Disconnect EndBySignal")
}

func TestOutageEndsWithAFrame(t *testing.T) {
	s := atHome(t)
	s.settle(bare, a)
	s.on(a, Recall{Order: 3}, Recall{Order: 4, Patient: true})
	s.pass(SilentWhenDead)
	s.got(3, &Outage{Host: "n2"})
	s.waits(4)
	s.facts.HostAlive = true
	s.on(a, Tick{})
	equal(t, *s.view(a).Outage, Outage{Host: "n2", Since: start, Until: start + long})
	s.on(a, Heard{1})
	equal(t, s.view(a).Outage, nil)
}

func TestDenialCountsForOneOutage(t *testing.T) {
	s := atHome(t)
	s.settle(bare, a)
	s.facts.HostAlive = true
	s.on(a, Disconnected{1})
	s.saw("Disconnect")
	deny := func(after time.Duration) {
		s.pass(after)
		s.saw("Inquire")
		s.on(a, Inquired{Answered: true})
	}
	deny(short + migrator.Margin)
	s.on(a, attachOn(3))
	deny(short + migrator.Margin)
	deny(inquireAway)
	deny(inquireAway)
	s.saw("KillLost")
}

func TestRecallGivesUp(t *testing.T) {
	s := atHome(t)
	s.settle(bare, a)
	s.on(a, offer(9), Recall{Order: 3, Optional: true}, Recall{Order: 4}, Recall{Order: 5, Limited: true, Patient: true}, Interrupt{4})
	s.saw("BreakOff")
	s.waits(4)
	s.on(a, HomecomingFailed{9, errLink})
	equal(t, s.got(3, ErrGivenUp).Failure, errLink)
	s.got(4, ErrInterrupted)
	s.saw("")
	s.pass(recallPause)
	s.saw("SendRecall")
	s.pass(recallTime)
	s.got(5, ErrTooLate)
}

func TestReservations(t *testing.T) {
	s := atHome(t)
	s.on(a, Reserve{1, ToInspect, false}, Migrate{2, "n2", true}, Reserve{3, ToLeave, true}, Reserve{4, ToKeep, true}, Reserve{5, ToLeave, false})
	s.got(2, nil)
	s.waits(3)
	s.got(5, ErrMoving)
	s.on(a, Release{1}, Migrate{6, "n3", true})
	s.got(3, nil)
	s.got(6, ErrMoving)
	s.on(a, Park{Host: "n2", Epoch: 1}, Commit{}, offer(7))
	s.got(7, ErrMoving)
	s.pass(long)
	s.saw("")
	s.on(a, Release{3})
	s.got(4, ErrAway)
	s.saw("Resume")
}

func TestCopyOutlastsHomecoming(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a)
	s.on(a, offer(3), CopyLost{"It is damaged."})
	s.saw("")
	s.on(a, HomecomingFailed{3, errLink}, offer(4))
	s.got(4, ErrCopy)
	s.on(a, CopyDropped{}, ShadowIdle{}, FreeingFailed{})
	s.saw("DropCopy CallHome SendUnprotect AwaitIdle FreeMemory AwaitIdle")
	s.on(a, offer(5))
	equal(t, len(s.got(5, nil).Members), 1)
}

func TestOfferWaitsForFreeing(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a)
	s.on(a, DropPages{}, FreeingBegan{}, offer(3))
	s.waits(3)
	s.pass(freeingTime - second)
	s.on(a, Heard{1})
	s.pass(second)
	s.got(3, ErrFreeing)
	s.settle(bare, b)
	s.on(b, DropPages{}, offer(4))
	s.waits(4)
	s.on(b, FreeingEnded{})
	s.got(4, nil)
	equal(t, s.try(b, DropPages{}), ErrNotNow)
}

func TestReturnsShareTheMemory(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a, b)
	s.facts.Need = Need{Bytes: 120 * mib, Free: 200 * mib}
	s.on(a, WantTakeover{"killed"})
	s.saw("Disconnect TakeOver")
	large := offer(3)
	large.Need = Need{Bytes: 80 * mib, Free: 200 * mib}
	s.on(b, large)
	s.got(3, &Shortage{Bytes: 80 * mib})
	s.on(a, Rebuilt{}, Restored{Regrows: true})
	s.now += promiseTime
	s.on(a, Regrown{})
	s.on(b, WantTakeover{"killed"}, Tick{})
	s.saw("WarnShortage")
	s.pass(promiseTime)
	s.on(b, Tick{})
	s.saw("Disconnect TakeOver")
}

func TestNoTurnBesideAnEviction(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a, b)
	evict := offer(3)
	evict.ForOwner = true
	s.on(a, evict)
	s.on(b, WantTurn{Conn: 2})
	s.saw("WakeTurns")
	s.on(a, ShadowEnded{})
	s.on(id.Process{}, TurnTick{})
	s.saw("Disconnect SendTurn")
}

func TestUnreadOutputWaitsForAHomecomingOfTheBalancer(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a, b)
	onward := offer(3)
	onward.Optional = true
	s.on(a, onward)
	s.on(b, WantTurn{Conn: 2, Need: budget.ForSafety})
	s.saw("WakeTurns")
	s.on(a, HomecomingFailed{Offer: 3, Err: ErrCopy})
	s.on(id.Process{}, TurnTick{})
	s.saw("SendTurn")
}

func TestUnreadOutputWaitsForYoungProcesses(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a, b)
	s.on(id.Process{Home: a.Home, PID: 999}, YoungLeaves{}) // it has no shadow yet
	s.on(b, WantTurn{Conn: 2, Need: budget.ForSafety})
	s.saw("WakeTurns")
}

func TestAdoptedTakeover(t *testing.T) {
	s := atHome(t)
	s.facts.Freezer = true
	s.on(a, Adopt{Park: Park{Host: "n2", Epoch: 1, Protected: true}, State: StateAway, LeaseEnd: start + long, Taking: true}, attachOn(1))
	s.got(1, ErrDismissed)
	s.saw("")
	s.facts.Freezer = false
	s.on(a, Tick{})
	s.saw("TakeOver")
}

func TestSignalsWhileMemoryIsShort(t *testing.T) {
	s := atHome(t)
	s.settle(protected, a, b)
	s.facts.Need = Need{Bytes: 100 * mib}
	s.on(a, WantTakeover{"it was killed"})
	s.saw("WarnShortage")
	s.facts.Need.Urgent = true
	s.facts.Need.Fatal = 15
	s.on(a, Tick{})
	s.saw("Disconnect EndBySignal")

	expelled, forks := offer(3), offer(4)
	expelled.Need = Need{Bytes: 100 * mib, Urgent: true}
	forks.Need = expelled.Need
	forks.ForCall = true
	s.on(b, expelled, forks)
	s.got(3, &Shortage{Bytes: 100 * mib})
	equal(t, s.got(4, nil).Overdraws, true)
}

func TestWantedTakeoverWithoutCopy(t *testing.T) {
	s := atHome(t)
	s.settle(bare, a)
	s.on(a, WantTakeover{"it was killed"}, offer(3))
	s.got(3, nil)
}

func TestRelativeRunsWhileOneIsEnded(t *testing.T) {
	s := atHome(t)
	s.leave(together, a, b)
	s.facts.Need.Fatal = 15
	s.on(a, Urged{})
	s.pass(SilentWhenDead)
	s.is(a, Ending)
	s.on(b, attachOn(1), AskLongLease{2, 1}, Connect{Conn: 1})
	equal(t, s.records[a].State, StateAway)
}
