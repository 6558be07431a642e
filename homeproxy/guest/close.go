package guest

import (
	"sync/atomic"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// The close of a file that is open only for reading cannot fail. So this agent answers it at once,
// and then sends it home. Later calls of the process wait until home has made it, because a close
// releases locks.

// AfterClose is the fault point at which a guest has the answer to a close that was not sent home.
var AfterClose = fault.Register("file-after-close")

// closesHereLocked answers c if it is such a close, and reports whether it did.
func (g *Guest) closesHereLocked(c *call, args [6]uint64) bool {
	o, fd := &g.names.open, int32(args[0])
	if f := o.files[fd]; c.nr != abi.SysClose || f == nil || f.volatile() || o.closing || !g.mayAnswerLocked(c.tid) ||
		g.link.Version() < sinceOwed || !g.apartLocked() {
		return false
	}
	e, answered := g.closeErrandLocked(c.tid, fd), false
	e.sent = func() {
		g.closeLog().set(e.tid, e.seq, fd, c.id)
		if !answered {
			answered = true
			g.movePosition(c, 0)
			g.reply(c, 0)
			_ = AfterClose.Hit() // tests inject only crashes here
		}
	}
	g.run(e)
	return true
}

// closeErrandLocked makes later calls wait, and returns the errand that closes fd at home.
func (g *Guest) closeErrandLocked(tid id.HomePID, fd int32) *errand {
	c := &call{nr: abi.SysClose, req: homeproxy.Request{Nr: abi.SysClose, Args: [6]uint64{uint64(fd)}, Owed: true}}
	g.names.open.closes = true
	g.movesDescriptorsLocked(c)
	c.table = g.local.free.Sent(c.req)
	return &errand{tid: tid, req: c.req, then: func(res homeproxy.Result) {
		g.closeLog().clear()
		g.names.open.closes = false
		g.movesDescriptorsLocked(c)
		g.local.free.Answered(c.req, res, c.table, g.changesTableLocked(c))
	}}
}

// closeLog stores the unconfirmed close for the next agent, at stub.CloseOff of the guest's region.
// The guest can write there, but would mislead only itself.
type closeLog []byte

// Indexes of the 64-bit words in a closeLog.
const (
	closeTID = iota // 0: there is no such close
	closeSeq
	closeFD
	closeNotif
	closeWords
)

func (g *Guest) closeLog() closeLog { return closeLog(g.Region.B[stub.CloseOff:][:8*closeWords]) }

func (l closeLog) word(i int) *uint64 { return kern.Long(l, 8*i) }

func (l closeLog) set(tid id.HomePID, seq id.Seq, fd int32, nid uint64) {
	atomic.StoreUint64(l.word(closeSeq), uint64(seq))
	atomic.StoreUint64(l.word(closeFD), uint64(fd))
	atomic.StoreUint64(l.word(closeNotif), nid)
	atomic.StoreUint64(l.word(closeTID), uint64(tid))
}

func (l closeLog) clear() { atomic.StoreUint64(l.word(closeTID), 0) }

// adoptCloseLocked takes over the close that an earlier agent has answered. Resend sends it home.
func (g *Guest) adoptCloseLocked() {
	l := g.closeLog()
	w := func(i int) uint64 { return atomic.LoadUint64(l.word(i)) }
	tid, fd, nid, o := id.HomePID(w(closeTID)), int32(w(closeFD)), w(closeNotif), &g.names.open
	if g.Borrows() || !g.threads.has(tid) { // the log of a vfork child is its parent's
		return
	}
	if p := o.positions[fd]; p != nil {
		g.dropPosition(p)
	}
	e := g.closeErrandLocked(tid, fd)
	e.seq, e.sent = id.Seq(w(closeSeq)), func() { l.set(tid, e.seq, fd, nid) }
	o.errands = append(o.errands, e)
	if g.waitsStill(nid) {
		g.send(nid, 0)
	}
}
