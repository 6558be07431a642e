package guest

import (
	"bytes"
	"fmt"
	"os"

	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/migrator/thaw"
)

// mostStatusFiles limits the number of status files that stay open for one guest.
const mostStatusFiles = 16

// statusFiles keeps /proc/PID/task/TID/status of some threads open. Many forwarded calls need the
// signal masks in that file. The path lookup would be a large part of the cost of reading it.
// Guest.mu guards it.
type statusFiles struct {
	open   map[int]*os.File // by host TID
	closed bool
}

// read returns the current content of a thread's status file, in buf if it fits. The result is
// empty if the thread has ended.
func (s *statusFiles) read(pid, host int, buf []byte) []byte {
	if f := s.open[host]; f != nil {
		if text := fromStart(f, buf); len(text) > 0 {
			return text
		}
		s.drop(host) // the thread has ended; a new thread may have its TID
	}
	f, err := os.Open(fmt.Sprintf("/proc/%d/task/%d/status", pid, host))
	if err != nil {
		return nil
	}
	if s.open == nil {
		s.open = map[int]*os.File{}
	}
	for other := range s.open {
		if len(s.open) >= mostStatusFiles {
			s.drop(other)
		}
	}
	if s.open[host] = f; s.closed {
		defer s.drop(host)
	}
	return fromStart(f, buf)
}

// sigQ returns how many signals are pending for the guest's user, and its RLIMIT_SIGPENDING. Both are 0 if
// the thread has ended.
func (s *statusFiles) sigQ(pid, host int) (queued, limit uint64) {
	_, line, _ := bytes.Cut(s.read(pid, host, make([]byte, 4096)), []byte("\nSigQ:"))
	if _, err := fmt.Sscanf(string(line), "%d/%d", &queued, &limit); err != nil {
		return 0, 0
	}
	return queued, limit
}

// hasRoom reports whether RLIMIT_SIGPENDING allows one more signal.
func (s *statusFiles) hasRoom(pid, host int) bool {
	queued, limit := s.sigQ(pid, host)
	return queued < limit
}

// manySignals is the reason for the move home of a guest with a backlog.
const manySignals = "many pending signals"

// hasBacklog reports whether so many signals are pending, or coming from home, that the guest must not get more
// here. Each copy reads them all. At half of image.MostPending, a homecoming can still sort them before a few
// hundred later signals.
func (s *statusFiles) hasBacklog(pid, host, coming int) bool {
	queued, _ := s.sigQ(pid, host)
	return queued+uint64(coming) >= image.MostPending/2
}

func fromStart(f *os.File, buf []byte) []byte {
	for {
		if n := kern.ReadStart(f, buf); n < len(buf) {
			return buf[:n]
		}
		buf = make([]byte, 4*len(buf)) // the Groups line can be very long
	}
}

func (s *statusFiles) drop(host int) {
	s.open[host].Close()
	delete(s.open, host)
}

func (s *statusFiles) close() {
	s.closed = true
	for host := range s.open {
		s.drop(host)
	}
}

// signalsLocked returns the signal masks of the thread with this host TID.
func (g *Guest) signalsLocked(host int) (st hostend.SignalState) {
	var buf [4096]byte
	aside := g.aside
	text := g.status.read(g.PID, host, buf[:])
	if len(text) == 0 || bytes.Contains(text, []byte("\nThreads:\t0")) { // the thread has ended
		if g.checkKilled(); g.killed.Load() {
			st.Blocked = ^uint64(0) // so the shadow keeps its pending signals for a takeover
		}
		return st
	}
	mask := func(key string) uint64 {
		i := bytes.Index(text, []byte(key))
		if i < 0 || i+len(key)+16 > len(text) {
			return 0
		}
		text = text[i+len(key):] // the keys are looked up in the order in which the file has them
		var x uint64
		for _, c := range text[:16] {
			x = x<<4 | uint64(c&0xf+c>>6*9)
		}
		return x
	}
	st.Private, st.Shared = mask("\nSigPnd:\t"), mask("\nShdPnd:\t")
	st.Pending = st.Private | st.Shared
	st.Blocked = mask("\nSigBlk:\t")
	if aside != nil && aside.host == host {
		st.Blocked = aside.mask
	}
	if thaw.IsUnblocked(g.Region, host) {
		st.Blocked |= g.Region.Lacking().Caught()
	}
	st.Ignored = mask("\nSigIgn:\t")
	st.Caught = mask("\nSigCgt:\t") &^ g.faulting.Load()
	for s := 1; s <= abi.NSig; s++ {
		if abi.DefaultIgnored(s) && st.Caught&abi.SigBit(s) == 0 {
			st.Ignored |= abi.SigBit(s)
		}
	}
	return st
}
