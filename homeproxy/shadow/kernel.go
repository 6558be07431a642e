package shadow

import (
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/id"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/migrator/thaw"
)

const _ = uint(homeend.LargestRing - stub.RingEntries) // compiles only if one event can empty the ring

// kernel implements homeend.Process.
type kernel struct{ descriptors }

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

// Forget implements homeend.Process.
func (k *kernel) Forget(r homeproxy.Request) {
	k.noteRead(r)
	k.descriptors.Forget(r)
}
