package guest

import (
	"slices"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
)

// signal is a signal that has reached the shadow.
type signal struct {
	tries   int // how often the guest's kernel has refused it
	tid     id.HomePID
	info    abi.Siginfo
	process bool
	home    bool // it will end the process with a core dump: it is queued when the guest is at home
}

func (s signal) returned() wire.Returned {
	return wire.Returned{TID: s.tid, Process: s.process, Info: s.info}
}

// inbox has the signals from home that the guest's kernel does not have yet. Guest.mu guards it.
type inbox struct {
	waiting  []signal // oldest first
	entering uint64   // those between take and putBack, as a mask
	fds      uint64   // those that a signalfd can read, as a mask
}

func (in *inbox) empty() bool { return len(in.waiting) == 0 && in.entering == 0 }

// add appends s, unless the kernel would merge it with a waiting signal.
func (in *inbox) add(s signal) {
	if !merges(in.waiting, &s) {
		in.waiting = append(in.waiting, s)
	}
}

// take removes all signals, except those that wait for the move home. The caller queues sigs into
// the guest, and then calls putBack. back returns to home, where a signalfd reads them.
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

// putBack takes the signals that could not be queued. They are older than those that came after take.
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
