package guest

import (
	"sync/atomic"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// While no other descriptor shares the position (offset) of an open file, home lets this host
// manage it. So read and lseek are answered here, or a read goes home as a pread. This host returns
// the position to home with an lseek before any call that may share the position or use it in
// another way. It also returns the position before the process goes home.
//
// The positions are stored in the guest's region, where the next agent finds them.

// position is the position of a descriptor. Guest.mu guards it.
type position struct {
	fd       int32
	entry    int   // index in the positionLog
	at       int64 // the position that the program sees
	home     int64 // the position in home's kernel; -1: unknown
	busy     *call // the call in flight that moves the position; other threads wait for it
	settling bool  // an lseek in flight returns the position to home
}

// takesPositions reports whether this host may take over one more position from home. The caller
// holds mu.
func (g *Guest) takesPositions() bool {
	o := &g.names.open
	return !o.closing && !g.leaving && len(o.positions) < mostPositions && !g.Borrows()
}

// learnPosition takes over the position that home has sent with the last result of c. The caller
// holds mu.
func (g *Guest) learnPosition(c *call, res homeproxy.Result) {
	o := &g.names.open
	if res.Position == 0 || !c.req.Position || c.files != o.age || int64(res.Position) < 0 || !g.takesPositions() {
		return
	}
	fd := int32(c.c.Args[0])
	if homeproxy.Opens(c.nr) {
		fd = int32(res.Ret)
	}
	if o.positions[fd] != nil || o.files[fd] == nil {
		return
	}
	for _, x := range g.calls { // home may make another call in flight after c
		if x != c && x.seq != 0 && homeproxy.Concerns(x.req.Nr, x.req.Args, fd) {
			return
		}
	}
	if o.positions == nil {
		o.positions = map[int32]*position{}
	}
	at := int64(res.Position) - 1
	p := &position{fd: fd, at: at, home: at}
	p.entry = g.positionLog().add(fd, at)
	o.positions[fd] = p
}

// dropPosition forgets a position, so that home's kernel manages it again. The caller holds mu.
func (g *Guest) dropPosition(p *position) {
	delete(g.names.open.positions, p.fd)
	g.positionLog().remove(p.entry)
}

// usesPosition serves a call that moves the position of a descriptor, if this host manages that
// position. It returns false if the call still needs an answer. In that case it rewrites the call
// so that it does not depend on home's position. The caller holds mu.
func (g *Guest) usesPosition(c *call, n *kern.Notif) bool {
	o := &g.names.open
	p := o.positions[int32(n.Args[0])]
	if p == nil || !homeproxy.MovesPosition(c.nr) {
		return false
	}
	if p.busy != nil || p.settling {
		g.park(c, n)
		return true
	}
	if c.nr != abi.SysLseek {
		g.atPosition(c, &n.Args)
		return false
	}
	c.moves = p
	ret, same, ok := g.trusted(p.fd).Seek(n.Args, p.at)
	if n.Args = same; ok {
		g.movePosition(c, ret)
		g.reply(c, ret)
	}
	return ok
}

// atPosition records that c moves the position of a descriptor. It turns a read into a pread. The
// caller holds mu.
func (g *Guest) atPosition(c *call, args *[6]uint64) {
	p := g.names.open.positions[int32(args[0])]
	if p == nil || !homeproxy.MovesPosition(c.nr) {
		return
	}
	c.moves = p
	if c.nr == abi.SysRead {
		c.nr, *args = homeproxy.ReadAt(*args, p.at)
	}
}

// movePosition updates the position that c moves, according to the result ret. It is called before
// the thread gets that result. The caller holds mu.
func (g *Guest) movePosition(c *call, ret int64) {
	p := c.moves
	switch {
	case p == nil, abi.IsRestart(ret):
	case c.nr == abi.SysClose:
		g.dropPosition(p)
	case ret < 0:
	case c.nr == abi.SysLseek:
		g.positionLog().move(c.id, p, ret)
		if c.seq != 0 { // home has made the call
			p.home = ret
		}
	case ret > 0:
		g.positionLog().move(c.id, p, p.at+ret)
	}
}

// needsPositions makes a call wait until home has the positions that it needs. It returns false for
// a call that can begin now. The caller holds mu.
func (g *Guest) needsPositions(c *call, n *kern.Notif) (waits bool) {
	o := &g.names.open
	if waits = o.hasErrand(c.tid); !waits && len(o.positions) == 0 {
		return false
	}
	need := func(fd int32) {
		if p := o.positions[fd]; p != nil && !g.settle(p, c.tid) {
			waits = true
		}
	}
	if _, all := homeproxy.Shares(c.nr, n.Args); !all {
		homeproxy.NeedsPosition(c.nr, n.Args, need)
	} else if w, _ := g.wishOf(c.nr, n.Args); !w.Thread {
		for fd := range o.positions {
			need(fd)
		}
	}
	if waits {
		g.park(c, n)
	}
	return waits
}

// settle returns the position p to home, and reports whether that is complete. If home's position
// differs, settle first sends an lseek for thread tid, and returns false. That thread must be in no
// call at home. The caller holds mu.
func (g *Guest) settle(p *position, tid id.HomePID) bool {
	switch {
	case p.busy != nil, p.settling:
		return false
	case p.at == p.home:
		g.dropPosition(p)
		return true
	case g.names.open.hasErrand(tid):
		return false
	}
	p.settling = true
	g.run(&errand{tid: tid, req: homeproxy.Request{Nr: abi.SysLseek, Args: [6]uint64{uint64(p.fd), uint64(p.at)}}, then: func(homeproxy.Result) {
		if g.names.open.positions[p.fd] == p {
			g.dropPosition(p)
		}
	}})
	return false
}

// settleAllLocked returns positions to home, and counts those that are not there yet. To send a
// position, it needs a thread that is in no call at home. If there is none and stopped is false, it
// skips that position.
func (g *Guest) settleAllLocked(stopped bool) (left int) {
	for _, p := range g.names.open.positions {
		tid, free := g.threadAtRest()
		if !free && !stopped && p.at != p.home {
			continue
		}
		if p.at != p.home && !free || !g.settle(p, tid) {
			left++
		}
	}
	return left
}

// positionLog stores the positions for the next agent, at stub.FilesOff of the guest's region. The
// guest can write there, but would mislead only itself.
type positionLog []byte

const (
	mostPositions = 128

	// The first words of the log describe the last answer that moved a position. They hold its
	// notification ID, the index of the entry, and the previous position.
	lastNotif = 0
	lastEntry = 1
	lastAt    = 2
	// Each entry has two words: the descriptor plus 1 (0: free), and its position.
	firstEntry = 8
)

func (g *Guest) positionLog() positionLog {
	return positionLog(g.Region.B[stub.FilesOff:][:8*(firstEntry+2*mostPositions)])
}

func (l positionLog) set(i int, v uint64) { atomic.StoreUint64(kern.Long(l, 8*i), v) }
func (l positionLog) get(i int) uint64    { return atomic.LoadUint64(kern.Long(l, 8*i)) }

// add stores a new position, and returns the index of its entry. Fewer than mostPositions entries
// must be in use.
func (l positionLog) add(fd int32, at int64) int {
	e := 0
	for e < mostPositions-1 && l.get(firstEntry+2*e) != 0 {
		e++
	}
	l.set(firstEntry+2*e+1, uint64(at))
	l.set(firstEntry+2*e, uint64(uint32(fd))+1)
	return e
}

func (l positionLog) remove(e int) { l.set(firstEntry+2*e, 0) }

// move sets a new position for p, just before the thread gets the answer to notification nid. It
// records the old position, so that the next agent can undo the change.
func (l positionLog) move(nid uint64, p *position, to int64) {
	l.set(lastNotif, 0)
	l.set(lastEntry, uint64(p.entry))
	l.set(lastAt, uint64(p.at))
	l.set(lastNotif, nid)
	l.set(firstEntry+2*p.entry+1, uint64(to))
	p.at = to
}

// adoptPositions takes over the positions that an earlier agent has moved. The caller holds mu.
func (g *Guest) adoptPositions() {
	if g.Borrows() { // the log of a vfork child holds its parent's positions
		return
	}
	l, o := g.positionLog(), &g.names.open
	if nid, e := l.get(lastNotif), l.get(lastEntry); nid != 0 && e < mostPositions && g.waitsStill(nid) {
		l.set(firstEntry+2*int(e)+1, l.get(lastAt)) // undo the move: the thread has no answer yet
	}
	o.positions = map[int32]*position{}
	for e := range mostPositions {
		fd, at := l.get(firstEntry+2*e), int64(l.get(firstEntry+2*e+1))
		if fd == 0 {
			continue
		}
		p := &position{fd: int32(fd - 1), entry: e, at: at, home: -1}
		if fd > 1<<31 || at < 0 || o.positions[p.fd] != nil {
			l.remove(e)
			continue
		}
		o.positions[p.fd] = p
	}
}
