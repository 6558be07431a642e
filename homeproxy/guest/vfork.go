package guest

import (
	"slices"
	"sync/atomic"

	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/stub"
)

// An agent of release 0235e809 lets guests fork on their host. If it leaves a child of vfork behind, that child
// still uses the memory of its parent. The parent's thread repeats its call, and must wait for the child.

// loan is such a child.
type loan struct {
	pid    id.HomePID
	member *stub.Member
}

// Borrows reports whether the guest uses its parent's memory and region.
func (g *Guest) Borrows() bool { return atomic.LoadUint32(&g.member().Shares) != 0 }

// findLoansLocked looks in the keeper's table for the children that use the memory of g.
func (g *Guest) findLoansLocked() {
	g.loans = map[id.HomePID]loan{}
	for i := range int(min(g.Den.Keeper.Keeper().Count, stub.MaxMembers)) {
		if m := g.Den.Keeper.Member(i); g.threads.has(id.HomePID(m.Shares)) {
			g.loans[id.HomePID(m.Shares)] = loan{id.HomePID(m.PID), m}
		}
	}
}

// repeatedVforkLocked returns the step that answers c after the end of its child's guest. ok is false if c
// has no child.
func (g *Guest) repeatedVforkLocked(c *call) (s step, ok bool) {
	child, ok := g.loans[c.TID]
	if !ok || !slices.Contains([]uint32{abi.SysVfork, abi.SysClone, abi.SysClone3}, c.Nr) {
		return s, false
	}
	return hostend.Keep(func() {
		g.Den.awaitEnd(child.member, g.stopped)
		g.Step(func(m *hostend.Machine) {
			if !g.stopped() && c.Waits() { // after a stop the thread repeats the call again
				delete(g.loans, c.TID)
				atomic.StoreUint32(&child.member.Shares, 0)
				m.Take(c.Call, hostend.Answer(int64(child.pid)))
			}
		})
	}), true
}
