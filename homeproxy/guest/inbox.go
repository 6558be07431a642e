package guest

import (
	"slices"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
)

// signal is a signal that has reached the shadow.
type signal struct {
	tries   int // number of failed attempts to queue the signal
	tid     id.HomePID
	info    abi.Siginfo
	process bool
	home    bool // the signal causes a core dump, so it is queued only after the move home
}

func (s signal) returned() wire.Returned {
	return wire.Returned{TID: s.tid, Process: s.process, Info: s.info}
}

// inbox holds the signals from home until they are queued into the guest. Guest.mu guards it.
type inbox struct {
	waiting  []signal // oldest first
	entering uint64   // mask of the signals that are being queued, between take and putBack
	fds      uint64   // mask of the signals that a signalfd can read
}

func (in *inbox) empty() bool { return len(in.waiting) == 0 && in.entering == 0 }

// add appends s, unless the kernel would merge it with a waiting signal.
func (in *inbox) add(s signal) {
	if !merges(in.waiting, &s) {
		in.waiting = append(in.waiting, s)
	}
}

// take removes all signals, except those that wait for the move home. The caller queues sigs into
// the guest, and then calls putBack. The signals in back must return to home, where a signalfd
// reads them.
func (in *inbox) take(blocked func(tid id.HomePID, process bool, sig int) bool) (sigs []signal, back []wire.Returned) {
	var stay []signal
	for _, s := range in.waiting {
		switch sig := s.info.Signo(); {
		case s.home:
			stay = append(stay, s)
		case in.fds&abi.SigBit(sig) != 0 && blocked(s.tid, s.process, sig):
			back = append(back, s.returned())
		default:
			sigs = append(sigs, s)
			in.entering |= abi.SigBit(sig)
		}
	}
	in.waiting = stay
	return sigs, back
}

// putBack puts signals back into the inbox after they could not be queued. They go first, because
// they are older than any signal that arrived after take.
func (in *inbox) putBack(sigs []signal) {
	in.waiting, in.entering = slices.Concat(sigs, in.waiting), 0
}

// forThread returns the signals that thread tid may get, as a mask.
func (in *inbox) forThread(tid id.HomePID) uint64 {
	set := in.entering
	for _, s := range in.waiting {
		if s.process || s.tid == tid {
			set |= abi.SigBit(s.info.Signo())
		}
	}
	return set
}
