package guest

import (
	"testing"

	"mosix/internal/abi"
	"mosix/internal/id"
)

// A thread with the numbers of an ended one inherits nothing, and home is not told to end it.
func TestNumbersAreUsedAgain(t *testing.T) {
	ts := newThreads(map[id.HomePID]int{7: 70})
	ts.of(7).nextSeq()
	ts.onHost(70).until = 1
	if exit := ts.end(7, 3); exit != (threadExit{2, 3}) || ts.has(7) || len(ts.exits) != 1 {
		t.Errorf("exit %+v leaves %+v", exit, ts)
	}
	ts.onHost(70).stopping = true // a stop that came too late
	ts.add(7, 70)
	if got := *ts.of(7); got != (thread{tid: 7, host: 70}) || len(ts.exits) != 0 {
		t.Errorf("the new thread is %+v; exits: %v", got, ts.exits)
	}
}

func TestInbox(t *testing.T) {
	in := inbox{fds: abi.SigBit(35)}
	in.add(signal{tid: 1, info: signalOf(34, abi.SIQueue)})
	in.add(signal{tid: 1, info: signalOf(35, abi.SIQueue)})
	sigs, back := in.take(func(id.HomePID, bool, int) bool { return true })
	if len(sigs) != 1 || len(back) != 1 || back[0].Info.Signo() != 35 || in.empty() || in.forThread(1) != abi.SigBit(34) {
		t.Fatalf("%d signals for the guest, %d for the signalfd, %#x entering", len(sigs), len(back), in.entering)
	}
	in.add(signal{tid: 2, info: signalOf(36, abi.SIQueue)})
	if in.putBack(sigs); in.waiting[0].info.Signo() != 34 || in.forThread(2) != abi.SigBit(36) {
		t.Errorf("signal %d is the first; thread 2 gets %#x", in.waiting[0].info.Signo(), in.forThread(2))
	}
}

func TestNextCloneOutlivesTheLast(t *testing.T) {
	cs, next := newChildren(), &homeBirth{pid: 9}
	cs.unfinished, cs.atHome[1] = 2, next
	if cs.finish(1, &homeBirth{pid: 8}); cs.atHome[1] != next || cs.unfinished != 1 {
		t.Errorf("%+v", cs)
	}
}
