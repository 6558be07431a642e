package stay

import (
	"fmt"
	"time"
)

// This file shares home's free memory among the protected processes that return.

const (
	// Headroom is the memory that returns leave free, in bytes. The other processes go on allocating.
	Headroom = 16 << 20
	// promiseTime is how long it takes until Need.Free shows the memory that a return has used.
	promiseTime = 3 * time.Second
	// refusalKept is how long a refused homecoming counts as waiting. It exceeds the pause between two attempts.
	refusalKept = 2 * recallAgain
)

// Need compares the further memory that a process needs with that of home.
type Need struct {
	Bytes  uint64
	Free   uint64
	Urgent bool // the guest has not confirmed an urgent signal, which must not wait for memory
}

// Shortage says that a takeover or a homecoming waits for memory.
type Shortage struct {
	Bytes    uint64
	Takeover bool
}

func (s *Shortage) Error() string { return fmt.Sprintf("home lacks %d bytes of memory", s.Bytes) }

// promises is the memory that is given away, but may still look free.
type promises struct {
	bytes  uint64
	ending []promise // the oldest first
}

type promise struct {
	bytes uint64
	until Time
}

func (ps *promises) take(n Need, now Time) bool {
	for len(ps.ending) > 0 && ps.ending[0].until <= now {
		ps.bytes -= ps.ending[0].bytes
		ps.ending = ps.ending[1:]
	}
	if n.Bytes > 0 && !n.Urgent && ps.bytes+n.Bytes+Headroom > n.Free {
		return false
	}
	ps.bytes += n.Bytes
	return true
}

func (ps *promises) release(bytes uint64, now Time) {
	if bytes > 0 {
		ps.ending = append(ps.ending, promise{bytes, now + promiseTime})
	}
}

// promise keeps memory for the return of p until releasePromise, if home has it.
func (p *process) promise(n Need) bool {
	if !p.m.promises.take(n, p.m.now) {
		return false
	}
	p.promised = n.Bytes
	return true
}

func (p *process) releasePromise() {
	p.m.promises.release(p.promised, p.m.now)
	p.promised = 0
}

// Regrown says that a process is as large as its lost guest was, or has had enough time for that.
type Regrown struct{}

func (Regrown) atHome(p *process) error {
	p.m.promises.release(p.m.regrowing[p.id], p.m.now)
	delete(p.m.regrowing, p.id)
	return nil
}

// promiseHomecoming returns a *Shortage if the guest must stay on its host. If the host kills it,
// its takeover waits. A guest without a copy would be lost, so it is never refused.
func (p *process) promiseHomecoming(e Offer) error {
	mustEnd := e.ForCall && p.silence.everUrged // a thread that waits for the move runs no signal handler
	if !p.isProtected() || mustEnd || p.promise(e.Need) {
		p.failure.lacks = 0
		return nil
	}
	err := &Shortage{Bytes: e.Need.Bytes}
	p.noteFailure(err)
	if !e.Optional {
		p.failure.lacks = e.Need.Bytes
	}
	return err
}

// CopyGrows asks for memory for a larger copy. After a *Shortage the copy goes to the disk.
type CopyGrows struct{ Need Need }

func (e CopyGrows) atHome(p *process) error {
	if !p.m.promises.take(e.Need, p.m.now) {
		return &Shortage{Bytes: e.Need.Bytes}
	}
	p.m.promises.release(e.Need.Bytes, p.m.now)
	return nil
}

func (p *process) shortage(now Time) *Shortage {
	switch {
	case p.takeover.lacks > 0 && p.isTakeoverDue():
		return &Shortage{Bytes: p.takeover.lacks, Takeover: true}
	case p.failure.lacks > 0 && now < p.failure.at+refusalKept:
		return &Shortage{Bytes: p.failure.lacks}
	}
	return nil
}
