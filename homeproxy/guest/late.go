package guest

import (
	"slices"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/migrator/thaw"
)

// Writes to regular files need not form one stream, as they must in behind.go. This agent also
// answers writes that alternate between files, offsets and threads. Home makes them one after the
// other, in the order in which they were answered. All other rules of behind.go apply. Guest.behind
// and Guest.late never hold unconfirmed writes at the same time.

const (
	lateFresh = time.Second // how long Result.Room is valid: the disk may fill up
	lateSize  = 256 << 10   // size of each of the two buffers, in bytes
	latePiece = 64 << 10    // larger writes are sent home one by one
	lateMost  = 512         // most extents in one buffer
	lateRun   = 16          // after more write(2) calls in a row to one file, behind.go is faster
	lateAddr  = 2 * mem.PageSize
)

// extent is the data for one contiguous range of a file, from one or more writes.
type extent struct {
	nr     uint32 // write or pwrite64
	fd     int32
	start  int   // offset of the data in the buffer
	offset int64 // file offset, for pwrite64
}

// outlet is a descriptor to which the guest writes.
type outlet struct {
	// room is the number of bytes that home can write without blocking. It is 0 if the descriptor
	// is not a regular file, or if home must answer each write.
	room    int
	asked   time.Time // when home last reported the room
	asking  bool      // the calls in flight ask for the room
	written time.Time // when the last unbuffered write was sent home
}

// setRoom stores the room that home has reported.
func (o *outlet) setRoom(room int) { o.room, o.asked, o.asking = room, time.Now(), false }

// late holds the unconfirmed writes to regular files that were answered here. Guest.mu guards it.
type late struct {
	lateState
	extents [2][]extent // the extents of each buffer
	outlets map[int32]*outlet
	age     uint64 // incremented at the start and end of each call that may change an outlet
	last    extent // extent of the last write
	run     int    // number of consecutive write(2) calls to the same descriptor
	apart   bool   // the calls in flight were sent one by one, to an older agent
}

func (w *late) idle() bool { return w.sent == 0 && w.next == 0 }

// lateWrite is a call that writes to a file.
type lateWrite struct {
	extent
	from []mem.Range // the program's buffers
	size int
}

// lateWriteOf returns the write that a call makes. ok is false for other calls, and for large
// writes.
func (g *Guest) lateWriteOf(nr uint32, args [6]uint64) (w lateWrite, ok bool) {
	w.nr, w.fd = nr, int32(args[0])
	switch nr {
	case abi.SysPwrite64, abi.SysPwritev:
		w.nr, w.offset = abi.SysPwrite64, int64(args[3])
	case abi.SysWritev:
		w.nr = abi.SysWrite
	case abi.SysWrite:
	default:
		return w, false
	}
	if nr == abi.SysWrite || nr == abi.SysPwrite64 {
		w.from = []mem.Range{{Start: mem.Addr(args[1]), End: mem.Addr(args[1] + args[2])}}
		w.size = int(min(args[2], latePiece+1))
	} else if w.from, w.size, ok = g.buffersAt(mem.Addr(args[1]), args[2]); !ok {
		return w, false
	}
	return w, w.size > 0 && w.size <= latePiece && w.offset >= 0 && w.offset+latePiece > 0
}

// buffersAt reads n struct iovec at a.
func (g *Guest) buffersAt(a mem.Addr, n uint64) (out []mem.Range, size int, ok bool) {
	const entry, most = 16, 64
	var b [entry * most]byte
	if n > most {
		return nil, 0, false
	}
	if got, err := g.ReadMemory(a, b[:n*entry]); err != nil || got != int(n*entry) {
		return nil, 0, false
	}
	for v := b[:n*entry]; len(v) > 0; v = v[entry:] {
		base, length := le.Uint64(v), le.Uint64(v[8:])
		if length > latePiece {
			return nil, 0, false
		}
		if size += int(length); length > 0 {
			out = append(out, mem.Range{Start: mem.Addr(base), End: mem.Addr(base + length)})
		}
	}
	return out, size, true
}

// takesLate buffers a write that may be answered here, answers it and reports whether it did.
func (g *Guest) takesLate(tid id.HomePID, n *kern.Notif) bool {
	l := &g.late
	o := l.outlets[int32(n.Args[0])]
	if o == nil || o.room == 0 || time.Since(o.asked) > lateFresh || !g.behind.idle() || !g.mayAnswerWrite(tid) {
		return false
	}
	w, ok := g.lateWriteOf(uint32(n.Nr), n.Args)
	es := l.extents[l.which]
	if !ok || l.next+w.size > lateSize || l.sent+l.next+w.size > o.room || len(es) == lateMost || g.behind.failures[w.fd] != 0 || !g.apartLocked() {
		return false
	}
	same := l.last.nr == w.nr && l.last.fd == w.fd
	if !same || w.nr != abi.SysWrite {
		l.run = 0
	} else if l.run++; l.run > lateRun && g.threads.count() == 1 {
		return false
	}
	log := g.lateLog()
	if got, err := kern.ReadVM(g.PID, log.buffer(l.which)[l.next:][:w.size], w.from...); err != nil || got != w.size {
		return false
	}
	g.behind.room = 0 // a write that is buffered here ends the stream of behind.go
	if l.idle() {
		thaw.WindowOf(g.Region).Mark()
	}
	if !same || len(es) == 0 || w.nr == abi.SysPwrite64 && w.offset != l.last.offset+int64(l.next-l.last.start) {
		w.start = l.next
		log.put(l.which, len(es), w.extent)
		l.extents[l.which], l.last = append(es, w.extent), w.extent
	}
	l.next += w.size
	l.writer, l.notif, l.answer = tid, n.ID, int64(w.size)
	log.commit(l.lateState)
	g.answerWrite(n, int64(w.size))
	if l.seq == 0 {
		g.sendLate()
	}
	return true
}

// sendLate sends the buffered writes home.
func (g *Guest) sendLate() {
	l := &g.late
	l.sent, l.done, l.next, l.which = l.next, 0, 0, 1-l.which
	l.extents[l.which] = l.extents[l.which][:0]
	l.caller = l.writer
	g.callLate()
}

// part is an extent, or the rest of it, that home has not written yet.
type part struct {
	extent
	end int // end offset of its data in the buffer
}

// left returns the unwritten parts of the buffer in flight.
func (l *late) left() (out []part) {
	es := l.extents[1-l.which]
	for i, e := range es {
		end := l.sent
		if i+1 < len(es) {
			end = es[i+1].start
		}
		if end <= l.done {
			continue
		}
		if skip := l.done - e.start; skip > 0 {
			e.start += skip
			e.offset += int64(skip)
		}
		out = append(out, part{e, end})
	}
	return out
}

// callLate sends the unwritten parts of the buffer in flight, as new calls.
func (g *Guest) callLate() {
	l := &g.late
	l.count = 1
	if g.link.Version() >= sinceThen {
		l.count = len(l.left())
	}
	l.seq = g.threads.of(l.caller).seq + 1
	g.threads.of(l.caller).seq += id.Seq(l.count)
	g.lateLog().commit(l.lateState)
	if note := g.Den.noteOf(l.caller); note != nil {
		le.PutUint64(note[8:], uint64(g.threads.of(l.caller).seq))
	}
	g.used.calls++
	g.traffic.Calls++
	g.traffic.Bytes += uint64(l.sent - l.done)
	g.repeatLate()
}

// repeatLate sends the calls in flight. Home makes each call only once, however often it is sent.
func (g *Guest) repeatLate() {
	l := &g.late
	if l.seq == 0 {
		return
	}
	mask := g.signalState(g.threads.of(l.caller).host).blocked
	var all []homeproxy.Request
	for _, p := range l.left()[:l.count] {
		all = append(all, g.requestOf(p, mask))
	}
	// Home's agent may have been replaced by an older version that lacks Request.Then. Some of the
	// calls may have been made.
	if l.apart = l.count > 1 && g.link.Version() < sinceThen; l.apart {
		for i, r := range all {
			g.link.Call(l.caller, l.seq+id.Seq(i), r, false)
		}
		return
	}
	all[0].Then = all[1:]
	g.link.Call(l.caller, l.seq, all[0], false)
}

func (g *Guest) requestOf(p part, mask uint64) homeproxy.Request {
	data := g.lateLog().buffer(1 - g.late.which)[p.start:p.end]
	o := g.late.outlets[p.fd]
	if o != nil {
		o.asking = time.Since(o.asked) > lateFresh/10
	}
	return homeproxy.Request{
		Nr: p.nr, Args: [6]uint64{uint64(p.fd), lateAddr, uint64(len(data)), uint64(p.offset)}, Mask: mask, Room: o != nil && o.asking,
		In: []homeproxy.Blob{{Addr: lateAddr, Data: data}},
	}
}

// confirmLate handles home's result for call i of the calls in flight. Home has made all earlier
// calls, and each has written all its data.
func (g *Guest) confirmLate(i int, res homeproxy.Result) {
	l := &g.late
	p := l.left()[i]
	l.done = p.start
	switch size := int64(p.end - p.start); {
	case res.Ret > 0:
		l.done += int(min(res.Ret, size))
	case abi.IsRestart(res.Ret), res.Ret == -int64(kern.EINTR): // nothing was written
	case res.Ret == 0: // a write to a regular file never returns 0
		g.failLate(p, -int64(kern.EIO))
	default:
		g.failLate(p, res.Ret)
	}
	if o := l.outlets[p.fd]; o != nil && o.asking {
		o.setRoom(int(res.Room))
	}
	if res.Homeward {
		clear(l.outlets)
		g.goHome("another process has written a file that it has mapped")
	}
	if i++; l.apart && i < l.count { // home makes the next call even if this one has failed
		if l.done < p.end {
			g.failLate(p, -int64(kern.EIO))
		}
		l.seq, l.count = l.seq+id.Seq(i), l.count-i
		g.lateLog().commit(l.lateState)
		return
	}
	if l.done < l.sent {
		g.callLate()
		return
	}
	l.seq, l.count, l.sent, l.done = 0, 0, 0, 0
	if l.next > 0 {
		g.sendLate()
	} else {
		g.lateLog().commit(l.lateState)
		thaw.WindowOf(g.Region).Forget()
	}
	g.beginAllWaiting()
}

// failLate drops p and records the error ret. The next call that can return the error returns it,
// as with a file on NFS.
func (g *Guest) failLate(p part, ret int64) {
	g.late.done = p.end
	g.behind.fail(p.fd, ret)
}

// asks reports whether a write that is about to be sent home must ask for the room of its
// descriptor. That is so if the descriptor has room. It is also so if the guest has recently
// written to it and the room is out of date.
func (l *late) asks(c *call) bool {
	switch c.nr {
	case abi.SysWrite, abi.SysPwrite64, abi.SysWritev, abi.SysPwritev:
	default:
		return false
	}
	o, now := l.outlets[int32(c.c.Args[0])], time.Now()
	if o == nil {
		if l.outlets == nil || len(l.outlets) > 1000 {
			l.outlets = map[int32]*outlet{}
		}
		o = &outlet{}
		l.outlets[int32(c.c.Args[0])] = o
	}
	ask := o.room > 0 || now.Sub(o.written) < lateFresh && now.Sub(o.asked) > lateFresh
	o.written, l.run = now, 0
	return ask
}

// learnOutlet stores Result.Room of the write c.
func (g *Guest) learnOutlet(c *call, res homeproxy.Result) {
	l := &g.late
	o := l.outlets[int32(c.c.Args[0])]
	if !c.req.Room || o == nil || c.outlets != l.age {
		return
	}
	o.setRoom(0)
	// pwrite succeeds only on files and devices, and home reports no room for devices.
	if regular := res.Regular || c.nr == abi.SysPwrite64 || c.nr == abi.SysPwritev; regular && res.Ret > 0 && !res.Homeward {
		o.setRoom(int(res.Room))
	}
}

// changesOutlets lists the calls that may make it unsafe to answer writes on the host. After such a
// call, the next write to an outlet waits for home's result.
var changesOutlets = []uint32{abi.SysMmap, abi.SysIoctl, abi.SysSetrlimit, abi.SysPrlimit, abi.SysUnshare, abi.SysExecve, abi.SysExecveat}

// movesOutlets is called when the call c is sent home, and when its result comes. It forgets the
// outlets that c may change.
func (l *late) movesOutlets(c *call) {
	const setFlags, addSeals = 4, 1033
	nr, args := c.req.Nr, c.req.Args
	switch {
	case homeproxy.Replaces(nr):
		if fd, one := homeproxy.Replaced(nr, args); one {
			l.age++
			delete(l.outlets, fd)
			return
		}
	case c.wish != nil, slices.Contains(changesOutlets, nr), nr == abi.SysFcntl && (uint32(args[1]) == setFlags || uint32(args[1]) == addSeals):
	default:
		return
	}
	l.age++
	clear(l.outlets)
}

// adoptLate takes over the writes that an earlier agent has answered and that home has not
// confirmed. It is called before adoptBehind. The caller holds mu.
func (g *Guest) adoptLate() {
	if !thaw.WindowOf(g.Region).Marked() {
		return // no writes are buffered, or an older agent has cleared the mark
	}
	log, l := g.lateLog(), &g.late
	s, es, ok := log.read()
	if !ok || s.sent+s.next == 0 || s.sent > 0 && !g.threads.has(s.caller) || s.next > 0 && !g.threads.has(s.writer) {
		return
	}
	l.lateState, l.extents = s, es
	if s.next > 0 && g.waitsStill(s.notif) { // the data is buffered, but the thread has no answer yet
		g.send(s.notif, s.answer)
	}
}

// resumeLate sends the adopted writes home, and marks them for the next agent. Adopt calls it once
// the last serial number of each thread is known. The caller holds mu.
func (g *Guest) resumeLate() {
	l := &g.late
	switch {
	case l.idle():
		return
	case l.seq != 0:
		g.threads.of(l.caller).seq = max(g.threads.of(l.caller).seq, l.seq+id.Seq(l.count)-1)
		g.repeatLate()
	default: // the earlier agent ended before it sent anything
		g.sendLate()
	}
	thaw.WindowOf(g.Region).Mark()
}
