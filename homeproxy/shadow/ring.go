package shadow

import (
	"sync/atomic"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// takeSignalLocked reports whether sig may leave the ring. The threads make no calls while they wait for
// room there, and a homecoming or a takeover needs them. So an outdated guest, which may get no signals,
// must not keep the ring full.
func (s *Shadow) takeSignalLocked(sig region.Signal, ticket uint32) bool {
	if s.guard != nil {
		if _, ends := s.guard.Exit(); ends {
			return true
		}
	}
	if s.out == nil || s.hold {
		return false
	}
	pass := s.out.Signal
	if s.outdated() {
		if atomic.LoadUint32(&s.Region.Header().RingHead)-ticket < stub.RingEntries {
			return false
		}
		pass = s.out.Withhold
	}
	if s.isOfHeldWriteLocked(sig) {
		return true
	}
	if abi.DefaultStops(sig.Info.Signo()) && s.stopped { // a later end of the guest's stop would discard it
		s.tellStopLocked(make([]byte, 512))
	}
	s.keepSignalLocked(sig, ticket, pass(id.HomePID(sig.TID), sig.Info))
	return true
}
