package shadow

import (
	"os"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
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
	// ends has this agent's descriptors of the pipes and terminals for which writes are held.
	ends    map[ledger.File]*os.File
	streams map[ledger.File]stream
	peeker  kern.Peeker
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

// Holds takes a copy of the descriptor of a held write, for the case of SIGKILL.
func (k *kernel) Holds(e ledger.Entry) {
	if isChannel(e) && !e.IsInput() && k.ends[e.File] == nil {
		if f, err := kern.PidfdGetfd(k.s.pidfd, int(e.FD), "descriptor of a shadow"); err == nil {
			k.ends[e.File] = f
		}
	}
}

func (k *kernel) Made(e ledger.Entry, all bool) {
	if e.Type == ledger.Pipe {
		k.noteStream(e)
	}
	if e.Nr == abi.SysClose {
		k.s.sharesPositionLocked(e.Nr, [6]uint64{uint64(e.FD)})
		k.Forget(homeproxy.Request{Nr: e.Nr, Args: [6]uint64{uint64(e.FD)}})
	}
	if f := k.ends[e.File]; f != nil && all { // the reader must see the end of the pipe
		f.Close()
		delete(k.ends, e.File)
	}
}

func (k *kernel) IsBroken(f ledger.File) (broken bool) {
	if k.ends[f] != nil {
		_, broken = kern.Events(k.ends[f])
	}
	return broken
}

func (k *kernel) Enlarge(e ledger.Entry) bool {
	f := k.ends[e.File]
	if f == nil {
		return false
	}
	size, unread := kern.PipeFill(f)
	return 2*(unread+len(e.Data)) < size || kern.SetPipeSize(f, 2*size) == nil // pages of a pipe are at least half full
}

// writeLeft writes the held output of a process that was killed, as far as it goes to pipes and
// terminals. A file must not change after the parent has seen the end. Without the rest, the process
// seems to have been killed a little earlier.
func (k *kernel) writeLeft(left []ledger.Entry) {
	ends := k.ends
	k.ends = map[ledger.File]*os.File{}
	go func() {
		defer closeEnds(ends)
		for _, e := range left {
			if ends[e.File] == nil {
				return
			}
			if _, err := ends[e.File].Write(e.Data); err != nil {
				return
			}
		}
	}()
}

func closeEnds(ends map[ledger.File]*os.File) {
	for _, f := range ends {
		f.Close()
	}
	clear(ends)
}
