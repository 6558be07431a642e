package stay

import (
	"testing"

	"mosix/migrator"
)

var failed = MoveEnded{migrator.Stayed, errLink}

func TestOwnerReturnsDuringACopy(t *testing.T) {
	s := onHost(t, true)
	s.on(1, CopyDue{}, GoHome{Order: 1, Effort: Yield})
	s.saw("CancelCopy")
	s.on(1, CopyEnded{})
	s.saw("SendHome")
	equal(t, s.sent.AtOnce, true)
	equal(t, s.try(1, CopyDue{Presses: true}), ErrNotNow)
	s.on(1, failed)
	s.pass(firstPause)
	s.saw("Reattach SendHome")
	s.on(1, Cancel{1}, failed, Died{9})
	s.saw("KillGuest CancelMove Reattach SendDied")
	s.waits(1)
	s.on(1, Detached{})
	s.pass(killedTime)
	s.saw("HangUp Remove")
	s.got(1, nil)
}

func TestGuestWithoutCopyIsNotKilled(t *testing.T) {
	s := onHost(t, true)
	s.on(1, GoHome{Order: 1, Effort: Yield}, Protection{}, Cancel{1}, failed)
	s.pass(firstPause)
	s.saw("SendHome StopCopies Reattach SendHome")
	s.on(1, failed)
	equal(t, s.sent.AtOnce, false)
	s.on(1, failed)
	s.got(1, errLink)
}

func TestCommitIsNotAnswered(t *testing.T) {
	s := onHost(t, false)
	s.on(1, GoHome{Order: 1, Effort: Once}, Froze{}, Renewed{start, long}, ImageLeaves{}, ShortenLease{})
	s.saw("SendHome SetLease HangUp SetLease")
	s.on(1, MoveEnded{State: migrator.Committed}, GoHome{Order: 2, Effort: Insist})
	s.got(1, nil)
	equal(t, s.try(1, Renewed{start, long}), ErrStale)
	equal(t, s.try(1, BeginAttach{}), ErrOnItsWay)
	equal(t, s.m.View(1).LeaseEnd, start+short)
	s.pass(short + migrator.Margin)
	s.saw("Remove")
}

func TestLateLeases(t *testing.T) {
	s := onHost(t, false)
	s.on(1, Detached{}, BeginAttach{}, GoHome{Order: 1, Effort: Once}, Froze{}, failed)
	equal(t, s.try(1, Leased{End: start + 2*long}), ErrStale)
	s.on(1, BeginAttach{})
	s.pass(long)
	equal(t, s.try(1, Leased{End: start + 2*long}), ErrLeaseEnds)
	s.on(1, Dismiss{})
	equal(t, s.try(1, Attached{}), ErrStale)
	equal(t, s.try(1, BeginAttach{}), ErrDismissed)
}

func TestFamilyMakesOneHomecoming(t *testing.T) {
	s := onHost(t, false)
	s.arrive(2, Arrive{Process: b, With: 1})
	s.on(1, GoHome{Order: 1, Effort: Once})
	equal(t, len(s.sent.Members), 2)
	s.on(2, GoHome{Order: 2, Effort: Once}, GoHome{Order: 3, Effort: Next})
	s.got(2, ErrOnItsWay)
	s.saw("SendHome")
	s.on(1, Dismiss{}, failed)
	s.saw("HangUp Remove Reattach SendHome")
	equal(t, len(s.sent.Members), 1)
	s.on(2, Froze{}, ImageLeaves{}, MoveEnded{State: migrator.Gone})
	s.waits(3)
	s.on(2, Removed{})
	s.got(3, nil)
}

func TestTurnsOnAHost(t *testing.T) {
	s := onHost(t, true)
	s.arrive(2, Arrive{Process: b, Protected: true})
	s.on(1, CopyDue{})
	s.on(2, CopyDue{Output: true}, CopyEnded{})
	equal(t, s.try(2, CopyDue{}), ErrNotNow)
	s.on(1, CopyEnded{})
	s.on(2, CopyDue{})
	for _, forCall := range []bool{false, false, true, true} {
		equal(t, s.try(1, CopyDue{Large: true, ForCall: forCall}), ErrNotNow)
	}
	s.on(1, TurnGranted{}, CopyDue{Large: true, ForCall: true})
	s.saw("AskTurn AskTurn WakeCopier CountWait")
}

func TestCopyIsKnownOnlyAfterTheOwnersTime(t *testing.T) {
	s := onHost(t, false)
	s.on(1, GoHome{Order: 1, Effort: Yield}, Cancel{1}, Protection{On: true})
	s.saw("SendHome StartCopies KillGuest CancelMove")
}
