package guest

import (
	"os"
	"sync/atomic"
	"testing"
	"time"

	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
)

// TestVforkOfAnOlderAgent: a thread that repeats its vfork waits for the child that it has. It creates no second one.
func TestVforkOfAnOlderAgent(t *testing.T) {
	home := &recorder{}
	g := lonelyGuest(home)
	g.changed.L, g.Den.KeeperID, g.Den.Keeper.Keeper().Count = &g.mu, os.Getpid(), 2
	child := g.Den.Keeper.Member(1)
	child.PID, child.Shares = owingThread+1, owingThread
	if err := g.Adopt(); err != nil {
		t.Fatal(err)
	}
	g.OnComeHome = func(call string) { t.Errorf("it goes home for %s", call) }
	g.enter(notifOf(abi.SysVfork))
	if !g.Is(func(m *hostend.Machine) bool { return m.State(owingThread) == hostend.Kept }) {
		t.Fatal("the thread does not wait")
	}
	atomic.StoreUint32(&child.Ended, 1)
	g.Den.ring()
	g.mu.Lock()
	defer g.mu.Unlock()
	never := func() bool { return false }
	if !g.awaitWithinLocked(time.Minute, never, func() bool { return g.machine.State(owingThread) == hostend.Computing }) ||
		len(g.loans) > 0 || child.Shares != 0 || len(home.calls) > 0 {
		t.Errorf("state %v, loans %v, calls %v", g.machine.State(owingThread), g.loans, home.calls)
	}
}
