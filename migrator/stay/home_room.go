package stay

import (
	"fmt"
	"time"
)

// This file shares home's free memory among the copies, and the protected processes that return.

const (
	// Headroom is the memory that returns leave free, in bytes. The other processes go on allocating.
	Headroom = 16 << 20
	// promiseTime is how long it takes until Need.Free shows the memory that a return has used.
	promiseTime = 3 * time.Second
	// refusalKept is how long a refused homecoming or copy counts as waiting. It exceeds the pause between two attempts.
	refusalKept = 2 * recallAgain
)

// Need compares the further memory that a process needs with that of home.
type Need struct {
	Bytes uint64
	Free  uint64

	// Urgent says that the process has got an urgent signal, which its copy has not handled. Without a copy,
	// the guest has not confirmed that signal. It must not wait for memory.
	Urgent bool
	Fatal  int // such a signal whose default action would end the process, or 0
}

// Shortage says that a takeover, a copy or else a homecoming waits for memory.
type Shortage struct {
	Bytes    uint64
	Takeover bool
	Copy     bool // room on the disk would do too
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

// leave reports whether the promises leave enough of the free memory for n.
func (ps *promises) leave(n Need, now Time) bool {
	for len(ps.ending) > 0 && ps.ending[0].until <= now {
		ps.bytes -= ps.ending[0].bytes
		ps.ending = ps.ending[1:]
	}
	return n.Bytes == 0 || ps.bytes+n.Bytes+Headroom <= n.Free
}

func (ps *promises) release(bytes uint64, now Time) {
	if bytes > 0 {
		ps.ending = append(ps.ending, promise{bytes, now + promiseTime})
	}
}

// promise keeps memory for the return of p until releasePromise.
func (p *process) promise(bytes uint64) {
	p.m.promises.bytes += bytes
	p.promised = bytes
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
func (p *process) promiseHomecoming(h *homecoming) error {
	if !p.isProtected() {
		p.failure.lacks = 0
		return nil
	}
	short := !p.m.promises.leave(h.Need, p.m.now)
	// Other guests handle their signals on the host. A thread that waits for the move runs no handler.
	urgent := h.Need.Urgent && (h.ForCall || h.ForOwner)
	if !short || urgent && h.Need.Fatal == 0 {
		h.overdraws = short
		p.promise(h.Need.Bytes)
		p.failure.lacks = 0
		return nil
	}
	err := &Shortage{Bytes: h.Need.Bytes}
	p.noteFailure(err)
	if urgent {
		p.endBySignal(h.Need.Fatal)
	} else if !h.Optional {
		p.failure.lacks = h.Need.Bytes
	}
	return err
}

// CopyGrows asks for memory for a larger copy. After a *Shortage the copy goes to the disk. If the disk is full,
// the driver asks again with DiskFull, about once a second. The last copy stays valid, and the guest's effects wait.
type CopyGrows struct {
	Need     Need
	DiskFull bool
}

// copyWait is the last refusal of a copy that the disk does not take either.
type copyWait struct {
	lacks uint64
	until Time // it counts as waiting
}

func (e CopyGrows) atHome(p *process) error {
	now := p.m.now
	if p.m.promises.leave(e.Need, now) {
		p.m.promises.bytes += e.Need.Bytes
		p.m.promises.release(e.Need.Bytes, now)
		p.copyWait = copyWait{}
		return nil
	}
	short := Shortage{Bytes: e.Need.Bytes, Copy: true}
	if e.DiskFull {
		if now >= p.copyWait.until {
			p.do(WarnShortage{short})
		}
		p.copyWait = copyWait{lacks: short.Bytes, until: now + refusalKept}
	}
	return &short
}

func (p *process) shortage(now Time) *Shortage {
	switch {
	case p.takeover.lacks > 0 && p.isTakeoverDue():
		return &Shortage{Bytes: p.takeover.lacks, Takeover: true}
	case p.failure.lacks > 0 && now < p.failure.at+refusalKept:
		return &Shortage{Bytes: p.failure.lacks}
	case now < p.copyWait.until:
		return &Shortage{Bytes: p.copyWait.lacks, Copy: true}
	}
	return nil
}
