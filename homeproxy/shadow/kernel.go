package shadow

import (
	"fmt"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/late"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/migrator/thaw"
)

const _ = uint(homeend.LargestRing - stub.RingEntries) // compiles only if one event can empty the ring

// kernel implements homeend.Process.
type kernel struct {
	descriptors
	outlets outlets
	relays  map[ledger.File]*relay
	reserve reserve
	streams map[ledger.File]stream
	peeker  kern.Peeker
	readers readers

	heldSince []heldCall // in the order of the outbox
}

func (k *kernel) After(d time.Duration, event func()) {
	time.AfterFunc(d, func() { k.s.Step(func(*homeend.Machine) { event() }) })
}

func (k *kernel) IsStopped() bool  { return k.s.IsStopped() }
func (k *kernel) IsOutdated() bool { return k.s.outdated() }
func (k *kernel) Pop()             { k.s.Region.PopSignal() }

func (k *kernel) Oldest() (s homeend.Signal, full, ok bool) {
	sig, ticket, ok := k.s.Region.OldestSignal()
	if !ok {
		return homeend.Signal{Ticket: ticket}, false, false
	}
	return k.s.signalOf(sig, ticket), atomic.LoadUint32(&k.s.Region.Header().RingHead)-ticket >= stub.RingEntries, true
}

func (s *Shadow) signalOf(sig region.Signal, ticket uint32) homeend.Signal {
	return homeend.Signal{TID: id.HomePID(sig.TID), Info: sig.Info, Ticket: ticket,
		Directed: thaw.Directed(s.PID, sig.TID, s.Region, &sig.Info), Own: uint64(sig.Info.Sender()) == s.inner(s.Process.PID)}
}

// KeepSignal records a signal that a stop has taken from the shadow. It may be called after Close.
func (s *Shadow) KeepSignal(sig region.Signal, ticket uint32) {
	s.Step(func(m *homeend.Machine) { m.Keep(s.signalOf(sig, ticket)) })
}

// Signals returns the signals that which selects.
func (s *Shadow) Signals(which func(*homeend.Machine) []homeend.Signal) (all []region.Signal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range which(s.machine) {
		all = append(all, region.Signal{TID: int(x.TID), Info: x.Info})
	}
	return all
}

func isChannel(e ledger.Entry) bool { return e.Type == ledger.Pipe || e.Type == ledger.Terminal }

// Holds prepares for SIGKILL and for a full disk.
func (k *kernel) Holds(e ledger.Entry) {
	k.heldSince = append(k.heldSince, heldCall{time.Now(), e.IsOutput()})
	if e.IsOutput() || e.Nr == abi.SysLseek {
		k.openOutlet(e)
	}
	if e.IsOutput() {
		k.keepLocks()
	}
	if e.IsOutput() && e.Type == ledger.Disk {
		k.reserveSoon()
	}
	if e.IsInput() { // a larger pipe can still save this read its copy
		k.noteStream(e)
	}
}

// Forget implements homeend.Process.
func (k *kernel) Forget(r homeproxy.Request) {
	k.noteRead(r)
	k.descriptors.Forget(r)
	k.outlets.unlock(r)
}

func (k *kernel) Made(e ledger.Entry, all bool) {
	k.heldSince = k.heldSince[max(len(k.heldSince)-k.s.machine.HeldCalls(), 0):]
	if e.Type == ledger.Pipe && !e.IsInput() {
		k.noteStream(e)
	}
	if e.Nr == abi.SysClose {
		k.s.sharesPositionLocked(e.Nr, [6]uint64{uint64(e.FD)})
		k.Forget(homeproxy.Request{Nr: e.Nr, Args: [6]uint64{uint64(e.FD)}})
	}
	if e.Nr == abi.SysClose || all { // a reader must see the end of its pipe, and a watcher the close
		k.outlets.close(e, all)
	}
	if !k.s.machine.Holds() {
		k.outlets.closeAll()
		k.UseReserve()
	}
}

func (k *kernel) IsBroken(f ledger.File) (broken bool) {
	if k.outlets.channels[f] != nil {
		_, broken = kern.Events(k.outlets.channels[f])
	}
	return broken
}

func (k *kernel) Enlarge(e ledger.Entry) bool {
	f := k.outlets.channels[e.File]
	if f == nil {
		return false
	}
	size, _ := kern.PipeFill(f)
	return kern.TakesOutput(f) || 2*size <= largestPipe && kern.SetPipeSize(f, 2*size) == nil
}

func (k *kernel) HasLateError() bool { return late.In(k.s.Region).Pending() }

func (k *kernel) ReturnsLateError(nr uint32, args [6]uint64) bool {
	return late.In(k.s.Region).Concerns(late.Call{TID: k.s.PID, Nr: uint64(nr), Args: args})
}

func (k *kernel) Fail(status int) {
	line := fmt.Sprintf("mosix: process %d ends, because a write has failed after the program had gone on: %s", k.s.PID, late.In(k.s.Region))
	k.s.exits = true
	go func() {
		k.s.complain(line)
		k.s.OnFailure(status)
	}()
}
