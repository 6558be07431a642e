package sharers

import (
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// /proc shows only how many descriptors wait in a socket. Some wait for months: systemd keeps the namespace of
// each service with PrivateNetwork=yes in that way. A peek shows which files they are, but only for the first
// message that has any. To look further would need SO_PEEK_OFF, which the socket's process could notice.

// queue is a socket in which descriptors wait.
type queue struct {
	owner, peer int // the users of its two ends; peer is -1 if any user may have sent them
}

// peeked is what a peek has shown.
type peeked struct {
	peer     int
	examined int // descriptors
	uses     []parkedUse
}

type parkedUse struct {
	match
	reads, writes bool
}

// examineQueue adds the uses of the count descriptors that wait in the socket e.
func (r *reading) examineQueue(e entry, count int) error {
	pid, all := r.pid, r.searches
	got := inTime(e.owner, func() peeked { return peek(pid, e, all) })
	for _, u := range got.uses {
		u.search.add(u.target, Use{Way: Parked, PID: r.pid, TID: r.tid, FD: e.fd, Reads: u.reads, Writes: u.writes})
	}
	now, err := r.fs.FDInfo(r.tid, e.fd)
	changed := int(now.InFlight) != count
	r.changed = r.changed || changed
	if changed || got.examined != count {
		r.hidden = append(r.hidden, queue{e.owner, got.peer})
	}
	return err
}

func peek(pid int, e entry, all []*search) peeked {
	copies, _ := kern.PeekParked(pid, e.fd, e.file.inode) // after an error, too few are examined
	defer copies.Close()
	got := peeked{peer: copies.Peer}
	self := os.Getpid()
	for _, fd := range copies.FDs {
		info, err := procfs.Default.FDInfo(self, fd)
		if err != nil {
			continue
		}
		if info.InFlight == 0 { // a socket that waits can hide further descriptors
			got.examined++
		}
		file := FileAt(procfs.Default.Path(self, "fd", strconv.Itoa(fd)))
		for _, m := range matchesOf(all, file, Descriptor{self, fd}) {
			got.uses = append(got.uses, parkedUse{m, info.Readable(), info.Writable()})
		}
	}
	return got
}

// peekTime is how long a pass waits for a peek. The close of a copy can wait for a file server.
const peekTime = time.Second

// stuck has as keys the users in whose sockets a peek has exceeded peekTime, until that peek ends.
var stuck sync.Map

// inTime returns the result of a peek into a socket of the user owner, or an empty one.
func inTime(owner int, peek func() peeked) peeked {
	nothing := peeked{peer: -1}
	if _, ok := stuck.Load(owner); ok {
		return nothing
	}
	result := make(chan peeked, 1)
	go func() { result <- peek() }()
	select {
	case got := <-result:
		return got
	case <-time.After(peekTime):
	}
	stuck.Store(owner, true)
	go func() {
		<-result
		stuck.Delete(owner)
	}()
	return nothing
}

func (r *reading) reportHidden() {
	for _, q := range r.hidden {
		for _, s := range r.searches {
			s.Hidden = s.Hidden || s.Origin != 0 && r.mayConcern(q, s.Origin)
		}
	}
}

// mayConcern reports whether the socket q of p may hide a descriptor of process origin. A connection between
// other users is taken to have none, unless p is an ancestor of origin other than PID 1.
func (p process) mayConcern(q queue, origin int) bool {
	user, _, err := p.fs.Owner(origin)
	holder, _, holderErr := p.fs.Owner(p.pid)
	switch {
	case err != nil, holderErr != nil, q.peer < 0:
		return true
	case user == 0: // also a process of any user that is not dumpable
		return true
	case slices.Contains([]int{q.owner, q.peer, int(holder)}, int(user)):
		return true
	}
	return p.pid != 1 && p.fs.Descends(origin, p.pid)
}
