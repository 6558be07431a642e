package guest

import (
	"encoding/binary"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/freeze"
)

// The leading thread of a process may end while other threads continue. The kernel keeps it as a
// zombie under the process's PID. But a zombie has no memory, so the agents could no longer reach
// the process's memory by that PID. So away from home the leading thread only pretends to end (it
// retires). The threads that wait for its end are woken, it blocks all signals on both sides, and
// its exit call does not return. Back at home it repeats the call, and ends.

// tellOfEnd imitates the kernel's work at the exit of the held thread t. It clears the word at the
// thread's clear_child_tid address, and wakes the threads that wait there.
func (g *Guest) tellOfEnd(t *tracer.Thread) error {
	defer g.limitInjection(t.TID)()
	g.injecting(t.TID, true)
	told := false
	defer func() {
		g.mu.Lock()
		g.threads.onHost(t.TID).injecting = false
		g.threads.retired = told // after a failure the thread repeats the call
		g.mu.Unlock()
	}()
	const wake, everybody = 1, 1<<31 - 1
	out := g.Region.Addr(stub.ScratchOff + 64)
	if _, err := t.MustCall("prctl", abi.SysPrctl, abi.PrGetTidAddress, uint64(out)); err != nil {
		return err
	}
	at := binary.LittleEndian.Uint64(g.Region.Scratch()[64:])
	if _, err := g.WriteMemory(mem.Addr(at), make([]byte, 4)); at != 0 && err == nil {
		if _, err := t.Call(abi.SysFutex, at, wake, everybody); err != nil {
			return err
		}
	}
	t.Mask, told = freeze.Ended, true
	// With this mask, home's kernel does not choose this thread for a signal to the process. Such a
	// signal would reach the other threads late. That can still happen if home is out of reach.
	g.link.Masks(map[id.HomePID]uint64{g.Leader: freeze.Ended})
	return nil
}

// holdsRobustMutex reports whether the end of a thread would release a mutex.
func (g *Guest) holdsRobustMutex(host int) bool {
	var first [8]byte
	head, _, _ := kern.RobustList(host) // 0 if it has no list
	_, err := g.ReadMemory(mem.Addr(head), first[:])
	return err == nil && le.Uint64(first[:]) != head
}

// asksOwnAddress reports whether a notification is the prctl call that tellOfEnd injects.
func asksOwnAddress(n *kern.Notif) bool {
	return n.Nr == abi.SysPrctl && n.Args[0] == abi.PrGetTidAddress
}
