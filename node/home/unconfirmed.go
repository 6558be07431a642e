package home

import (
	"math"
	"sync"

	"mosix/internal/abi"
	"mosix/internal/region"
)

// unconfirmed keeps the signals that were sent to a guest until its host has confirmed them, so
// that a broken connection loses none.
type unconfirmed struct {
	mu     sync.Mutex
	last   uint64
	list   []numbered
	unsent int // so many at the end of list were withheld
}

// numbered is a signal with its serial number. Serial numbers start at 1 each time the process
// leaves home.
type numbered struct {
	region.Signal
	number uint64
}

func (u *unconfirmed) add(s region.Signal) numbered {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.last++
	n := numbered{s, u.last}
	u.list = append(u.list, n)
	return n
}

// withhold adds a signal that is not sent, and returns its number. No later one may be sent before resend.
func (u *unconfirmed) withhold(s region.Signal) uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.last++
	u.list, u.unsent = append(u.list, numbered{s, u.last}), u.unsent+1
	return u.last
}

// withheld returns the signals that were not sent, and the number of the last one before them.
func (u *unconfirmed) withheld() (all []region.Signal, sent uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, x := range u.list[max(len(u.list)-u.unsent, 0):] {
		all = append(all, x.Signal)
	}
	if len(all) == 0 {
		return nil, math.MaxUint64
	}
	return all, u.last - uint64(len(all))
}

// resend is after for a new connection, on which all these signals are sent.
func (u *unconfirmed) resend(heard uint64) []numbered {
	u.mu.Lock()
	u.unsent = 0
	u.mu.Unlock()
	return u.after(heard)
}

// after removes the signals whose serial number is at most heard, and returns the others. After a
// restart of this agent, heard may be higher than u.last. New signals are then numbered from
// heard+1.
func (u *unconfirmed) after(heard uint64) []numbered {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.last = max(u.last, heard)
	for len(u.list) > 0 && u.list[0].number <= heard {
		u.list = u.list[1:]
	}
	return append([]numbered(nil), u.list...)
}

// restore adds a signal that an earlier agent has sent.
func (u *unconfirmed) restore(number uint64, s region.Signal) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.last, u.list = max(u.last, number), append(u.list, numbered{s, number})
}

// any reports whether a signal was sent since the process left.
func (u *unconfirmed) any() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.last > 0
}

// ahead reports whether a signal in set was sent after signal number heard.
func (u *unconfirmed) ahead(heard, set uint64) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range u.list {
		if x := &u.list[i]; x.number > heard && abi.SigBit(x.Info.Signo())&set != 0 {
			return true
		}
	}
	return false
}
