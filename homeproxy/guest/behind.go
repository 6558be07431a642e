package guest

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/migrator/thaw"
)

// Home's answer to a write contains the descriptor's room (Result.Room): the number of bytes that
// it accepts without blocking. If the same thread immediately writes more to that descriptor, this
// agent answers those writes itself and sends them home together. So a program that writes many
// small pieces does not wait for home at each write.
//
// Every other call of the process waits until home has these writes. So no process can see a later
// effect before an earlier one.
//
// The data is kept in the guest's region until home has confirmed it. If this agent ends, the next
// agent sends the data.

const (
	// behindFresh is how long Result.Room of a pipe or socket is valid: its other end may change.
	behindFresh = 30 * time.Millisecond
	behindSize  = 128 << 10 // most bytes that are sent home together
	behindPiece = 16 << 10  // larger writes are sent home one by one
	// behindStuck is the time without a result after which this agent asks home whether the write
	// is blocked.
	behindStuck = 50 * time.Millisecond
	// behindGather is how long writes to a regular file wait for more writes. A round trip costs
	// the two agents as much CPU time as a compiler needs to produce several writes.
	behindGather = 25 * time.Millisecond

	msgNoSignal = 0x4000
)

// stream identifies writes that can be sent home together.
type stream struct {
	tid   id.HomePID
	nr    uint32
	fd    uint64
	flags uint64 // flags argument of sendto
}

// streamOf returns the stream to which a call writes. ok is false if the call is not a plain write.
func streamOf(tid id.HomePID, nr uint32, args [6]uint64) (s stream, ok bool) {
	switch {
	case nr == abi.SysWrite:
		return stream{tid, nr, args[0], 0}, true
	case nr == abi.SysSendto && args[4] == 0 && args[3]&^msgNoSignal == 0:
		return stream{tid, nr, args[0], args[3]}, true
	}
	return stream{}, false
}

// behind holds the writes that were answered here and that home has not confirmed. Guest.mu guards
// it.
type behind struct {
	last     stream    // stream of the last call that was sent home, if it was a write
	lastAt   time.Time // when the result of that call arrived
	to       stream
	at       mem.Addr // address of the program's buffer, from the first write
	mask     uint64   // the signal mask of to.tid at the last write that home answered
	room     int      // bytes that home can write without blocking; 0: forward each write
	learned  time.Time
	regular  bool // to.fd is a regular file
	timed    bool // endGathering will run
	apart    apartness
	seq      id.Seq // serial number of the write in flight; 0: none
	sent     int    // size of the write in flight, whose data is in the other buffer
	done     int    // bytes of the write in flight that home has written
	next     int    // unsent bytes in the buffer with the index b.which
	which    int
	waiting  []waitingCall
	blocked  bool          // home's write waits because another process has filled the descriptor
	patience time.Duration // time until home is asked whether the write is blocked
	closing  bool          // the guest is about to be stopped: no more writes are answered here
	// failures holds, by descriptor, the error of a write that was answered here. The next call
	// that can return the error returns it.
	failures map[int32]int64
}

// apartness says whether the guest shares no memory with other processes. Through shared memory,
// another process could see that a write was answered before home has made it.
type apartness uint8

const (
	apartUnknown apartness = iota
	apartYes
	apartNo
)

// waitingCall is a call that waits until home has all earlier writes.
type waitingCall struct {
	c      *call
	answer *int64
	n      kern.Notif
}

func (b *behind) idle() bool { return b.sent == 0 && b.next == 0 }

// gathers reports whether buffered writes wait although no write is in flight.
func (b *behind) gathers() bool { return b.sent == 0 && b.next > 0 }

// fresh reports whether b.room is still valid.
func (b *behind) fresh() bool {
	age := time.Since(b.learned)
	return age <= behindFresh || b.regular && age <= lateFresh
}

// writesBehind answers a write here, or makes a call wait until home has the earlier writes. It
// returns false for a call that can begin now. The caller holds mu.
func (g *Guest) writesBehind(tid id.HomePID, n *kern.Notif) bool {
	b := &g.behind
	took := g.takesBehind(tid, n)
	if !took && b.gathers() { // another call, or the buffer is full
		g.sendGatheredLocked()
		took = g.takesBehind(tid, n)
	}
	if took {
		g.answerWrite(n, int64(n.Args[2]))
		g.sendOrGatherLocked()
		return true
	}
	if g.takesLate(tid, n) {
		return true
	}
	if b.idle() && g.late.idle() {
		b.room = 0
		return false
	}
	if b.blocked && tid != b.to.tid {
		return false
	}
	g.noteTaken(tid, n)
	again := int64(-abi.ERestartNoInt) // the answer if the thread is stopped while it waits
	c := &call{tid: tid, host: int(n.PID), id: n.ID, nr: uint32(n.Nr), started: time.Now(), answer: &again}
	g.calls[tid] = c
	if g.awaitsAnswerLocked(c.host) {
		g.release(c)
		return true
	}
	if len(b.waiting) == 0 && !b.idle() {
		b.patience = behindStuck
		time.AfterFunc(b.patience, g.behindIsLate)
	}
	b.waiting = append(b.waiting, waitingCall{c, &again, *n})
	return true
}

// answerWrite answers a write whose data is buffered.
func (g *Guest) answerWrite(n *kern.Notif, ret int64) {
	g.threads.onHost(int(n.PID)).waited = waitedCall{}
	g.threads.onHost(int(n.PID)).shortSleep = [2]uint64{}
	g.send(n.ID, ret)
}

// mayAnswerWrite reports whether the state of the guest and of thread tid allows this agent to
// answer a write.
func (g *Guest) mayAnswerWrite(tid id.HomePID) bool {
	b := &g.behind
	return !b.closing && len(b.waiting) == 0 && g.mayAnswerLocked(tid)
}

// mayAnswerLocked reports whether this agent may answer a call of thread tid whose effect home does
// not have yet.
func (g *Guest) mayAnswerLocked(tid id.HomePID) bool {
	t, o := g.threads.of(tid), &g.names.open
	return !t.continues() && !t.stopping && !g.leaving && !g.halted && g.signals.empty() && !g.isEnding() &&
		!o.hasErrand(tid) && !o.closes && g.local.file == nil
}

// takesBehind buffers the data of a write that may be answered here, and reports whether it did.
func (g *Guest) takesBehind(tid id.HomePID, n *kern.Notif) bool {
	b := &g.behind
	if b.room == 0 || !g.late.idle() {
		return false
	}
	to, ok := streamOf(tid, uint32(n.Nr), n.Args)
	size := n.Args[2]
	if !ok || to != b.to || size == 0 || size > behindPiece || b.next+int(size) > behindSize || b.sent+b.next+int(size) > b.room ||
		!b.fresh() || !g.mayAnswerWrite(tid) || thaw.WindowOf(g.Region).Busy() {
		return false
	}
	if got, err := g.ReadMemory(mem.Addr(n.Args[1]), g.behindBuffer(b.which)[b.next:][:size]); err != nil || got != int(size) {
		return false
	}
	if b.idle() {
		b.at = mem.Addr(n.Args[1])
		g.behindLog().open(b)
	}
	b.next += int(size)
	g.behindLog().took(n.ID, b)
	return true
}

// sendOrGatherLocked sends the buffered writes home, unless a write is in flight. Writes to a regular
// file wait for up to behindGather.
func (g *Guest) sendOrGatherLocked() {
	b := &g.behind
	switch {
	case !b.gathers():
	case !b.regular || b.room <= b.next || b.closing || len(b.waiting) > 0:
		g.sendBehind()
	case !b.timed:
		b.timed = true
		g.startAfter(behindGather, g.endGathering)
	}
	g.openWindow()
}

// endGathering sends the writes that have waited for behindGather.
func (g *Guest) endGathering() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.behind.timed = false
	if !g.stopped() {
		g.sendGatheredLocked()
	}
}

// sendGatheredLocked sends the writes that wait for more writes, if there are any.
func (g *Guest) sendGatheredLocked() {
	if g.behind.gathers() {
		g.closeWindow()
		g.sendBehind()
	}
}

// sendBehind sends the buffered writes home.
func (g *Guest) sendBehind() {
	b := &g.behind
	b.sent, b.done, b.next, b.which = b.next, 0, 0, 1-b.which
	g.callBehind()
}

// callBehind sends the unwritten part of the write in flight home, as a new call.
func (g *Guest) callBehind() {
	b := &g.behind
	b.seq = g.threads.of(b.to.tid).nextSeq()
	g.behindLog().set(b)
	if note := g.Den.noteOf(b.to.tid); note != nil {
		le.PutUint64(note[8:], uint64(b.seq))
	}
	g.used.calls++
	g.traffic.Calls++
	g.traffic.Bytes += uint64(b.sent - b.done)
	g.repeatBehind()
}

// repeatBehind sends the write in flight. Home makes a call only once, however often it is sent.
func (g *Guest) repeatBehind() {
	if b := &g.behind; b.seq != 0 {
		data := slices.Clone(g.behindBuffer(1 - b.which)[b.done:b.sent])
		g.link.Call(b.to.tid, b.seq, homeproxy.Request{
			Nr: b.to.nr, Args: [6]uint64{b.to.fd, uint64(b.at), uint64(len(data)), b.to.flags}, Mask: b.mask, Room: true,
			In: []homeproxy.Blob{{Addr: b.at, Data: data}},
		}, false)
	}
}

// confirmBehind handles home's result for writes that were answered here.
func (g *Guest) confirmBehind(res homeproxy.Result) {
	g.closeWindow()
	b := &g.behind
	b.room, b.learned = int(res.Room), time.Now()
	left := b.sent - b.done
	switch {
	case res.Ret >= int64(left):
		b.seq, b.sent, b.done, b.blocked = 0, 0, 0, false
	case res.Ret == -abi.ERestartNoInt: // home had not begun the write
		g.callBehind()
		return
	case res.Ret > 0 || abi.IsRestart(res.Ret) || res.Ret == -int64(kern.EINTR): // the write was interrupted while blocked: send the rest
		b.done += int(max(0, res.Ret))
		g.passBlocked()
		g.callBehind()
		return
	case res.Ret == -int64(kern.EAGAIN) || res.Ret == 0:
		// Another process has made the descriptor non-blocking, and filled it.
		b.seq = 0
		g.passBlocked()
		time.AfterFunc(time.Millisecond, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			if b.seq == 0 && b.sent > 0 && !g.stopped() {
				g.callBehind()
			}
		})
		return
	default: // a later call returns the error, as with a file on NFS
		b.fail(int32(b.to.fd), res.Ret)
		b.seq, b.sent, b.done, b.next, b.room, b.blocked = 0, 0, 0, 0, 0, false
	}
	if res.Homeward {
		b.room = 0
		g.goHome("another process has written a file that it has mapped")
	}
	g.behindLog().set(b)
	if b.next > 0 {
		g.sendOrGatherLocked()
		return
	}
	g.beginAllWaiting()
}

// fail records the error of a write to fd that was answered here.
func (b *behind) fail(fd int32, ret int64) {
	if b.failures == nil {
		b.failures = map[int32]int64{}
	}
	b.failures[fd] = ret
}

// beginAllWaiting calls beginWaiting for each waiting call, oldest first.
func (g *Guest) beginAllWaiting() {
	waiting := g.behind.waiting
	g.behind.waiting = nil
	for _, w := range waiting {
		g.beginWaiting(w, false)
	}
}

// beginWaiting starts a call that has waited for earlier writes. If its thread was stopped during
// the wait, the thread repeats the call itself. If now is true, the call starts even if home does
// not have all earlier writes.
func (g *Guest) beginWaiting(w waitingCall, now bool) {
	if g.calls[w.c.tid] == w.c && w.c.answer == w.answer && !g.interruptedLocked(w.c.host) {
		delete(g.calls, w.c.tid)
		if now || !g.writesBehind(w.c.tid, &w.n) {
			g.decideNow(w.c.tid, w.n)
		}
		g.kickAllLocked() // signals may have arrived while the call waited
	}
}

// passBlocked lets the waiting calls of other threads begin although home does not have all earlier
// writes. Another process has filled the descriptor, and one of these threads may be the one that
// empties it.
func (g *Guest) passBlocked() {
	b := &g.behind
	b.blocked = true
	waiting := b.waiting
	b.waiting = nil
	for _, w := range waiting {
		if w.c.tid == b.to.tid {
			b.waiting = append(b.waiting, w)
			continue
		}
		g.beginWaiting(w, true)
	}
}

// behindIsLate runs when home has not answered a write in time. It sends Cancel: the result shows
// whether the write is blocked or home is only slow. If signals are waiting, the writing thread's
// waiting call gets a restart code, so that the thread can take them.
func (g *Guest) behindIsLate() {
	g.mu.Lock()
	defer g.mu.Unlock()
	b := &g.behind
	b.waiting = slices.DeleteFunc(b.waiting, func(w waitingCall) bool {
		if g.calls[w.c.tid] != w.c || w.c.answer != w.answer {
			return true
		}
		signalled := w.c.tid == b.to.tid && len(g.signals.waiting) > 0 && !g.leaving && !g.holding && !g.threads.onHost(w.c.host).stopping
		if signalled {
			g.startLocked(func() { g.answerStopped(w.c, *w.answer) })
		}
		return signalled
	})
	if len(b.waiting) == 0 || g.stopped() {
		return
	}
	if b.seq != 0 && !b.blocked {
		g.link.Cancel(b.to.tid, b.seq)
		b.patience *= 2 // home needs time to write between two Cancels
	}
	time.AfterFunc(b.patience, g.behindIsLate)
}

// asksRoom makes the request of the write c ask for the room of its descriptor, if the guest has
// recently written to that descriptor.
func (g *Guest) asksRoom(c *call, req *homeproxy.Request) {
	b := &g.behind
	to, ok := streamOf(c.tid, c.nr, c.c.Args)
	again := ok && to == b.last && time.Since(b.lastAt) < behindFresh
	if late := g.late.asks(c); (again || late) && !c.restart && !b.closing {
		req.Room = true
		req.More = req.More || c.nr == abi.SysWrite || c.nr == abi.SysWritev // More asks whether the descriptor is a regular file
	}
}

// sendsHome records a call that is about to be sent home. The call ends the current sequence of
// writes, and may begin a new one.
func (b *behind) sendsHome(c *call) {
	b.room, b.last = 0, stream{}
	if c.wish != nil {
		b.apart = apartUnknown
	}
	if c.c != nil {
		b.last, _ = streamOf(c.tid, c.nr, c.c.Args)
	}
}

// learnRoom stores Result.Room of the write c: the following writes can then be answered here.
func (g *Guest) learnRoom(c *call, res homeproxy.Result) {
	b := &g.behind
	b.lastAt = time.Now()
	if !c.req.Room || res.Room == 0 || res.Homeward || res.Ret != int64(c.c.Args[2]) || !b.idle() || b.closing || b.failures[int32(c.c.Args[0])] != 0 {
		return
	}
	if to, ok := streamOf(c.tid, c.nr, c.c.Args); ok && g.apartLocked() {
		b.to = to
		b.mask, b.room, b.learned, b.regular = c.mask, int(res.Room), b.lastAt, res.Regular
	}
}

// failsLate answers the write c with the error of an earlier write to the same descriptor that was
// answered here. Nothing is written; the program may try again. Any SIGPIPE for this error was sent
// by home's kernel when the earlier write failed.
func (g *Guest) failsLate(c *call, args [6]uint64) bool {
	ret := g.behind.failures[int32(args[0])]
	if ret == 0 {
		return false
	}
	switch c.nr {
	case abi.SysWrite, abi.SysSendto, abi.SysWritev, abi.SysPwrite64, abi.SysPwritev:
		delete(g.behind.failures, int32(args[0]))
		g.calls[c.tid] = c
		g.finish(c, ret)
		return true
	}
	return false
}

// apartLocked reports whether no other process shares memory with the guest. The caller holds mu.
func (g *Guest) apartLocked() bool {
	b := &g.behind
	if g.children.unfinished > 0 { // a child that shares memory may already exist
		return false
	}
	if b.apart == apartUnknown {
		b.apart = apartYes
		if g.member().Together != 0 || g.Den.borrowed(g) || g.sharesMemory() {
			b.apart = apartNo
		}
	}
	return b.apart == apartYes
}

// lateFailure returns the error of an earlier write to the same descriptor that was answered here.
// If there is no such error, or the call c cannot return it, lateFailure returns ret, the result of
// c.
func (g *Guest) lateFailure(c *call, ret int64) int64 {
	b := &g.behind
	if len(b.failures) == 0 || c.c == nil || ret < 0 {
		return ret
	}
	fd := int32(c.c.Args[0])
	switch c.nr {
	case abi.SysFsync, abi.SysFdatasync, abi.SysClose:
		if errno := b.failures[fd]; errno != 0 {
			delete(b.failures, fd)
			return errno
		}
	case abi.SysDup2, abi.SysDup3: // as at home, these calls discard the error of an earlier write
		delete(b.failures, int32(c.c.Args[1]))
	case abi.SysCloseRange:
		maps.DeleteFunc(b.failures, func(fd int32, _ int64) bool {
			return uint32(fd) >= uint32(c.c.Args[0]) && uint32(fd) <= uint32(c.c.Args[1])
		})
	}
	return ret
}

// flushBehind stops answering writes here, and waits until home has all writes that were answered.
// It returns false if quit returns true first.
func (g *Guest) flushBehind(quit func() bool) bool {
	ask, pause := time.Now().Add(behindStuck), behindStuck
	for ; ; time.Sleep(200 * time.Microsecond) {
		g.mu.Lock()
		b := &g.behind
		b.closing = true
		g.closeWindow()
		g.sendGatheredLocked()
		idle := b.idle() && g.late.idle()
		if !idle && time.Now().After(ask) {
			// If the shadow is stopped, home answers only to Cancel.
			if b.seq != 0 {
				g.link.Cancel(b.to.tid, b.seq)
			} else {
				g.link.Cancel(g.late.caller, g.late.seq)
			}
			pause *= 2 // home needs time to write between two Cancels
			ask = time.Now().Add(pause)
		}
		g.mu.Unlock()
		if idle {
			return true
		}
		if quit() {
			return false
		}
	}
}

// borrowed reports whether another guest of the den uses the memory of g, or g uses the memory of
// another guest (vfork). The caller holds g.mu.
func (d *Den) borrowed(g *Guest) bool {
	if g.Borrows() {
		return true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for x := range d.guests {
		if lender := id.HomePID(atomic.LoadUint32(&x.member().Shares)); x != g && lender != 0 && g.threads.has(lender) {
			return true
		}
	}
	return false
}

// behindLog stores the unconfirmed writes for the next agent, at stub.WritesOff of the guest's
// region. The guest can write there, so the agent checks each value.
type behindLog []byte

// Indexes of the 64-bit words in a behindLog.
const (
	// logState packs the fields which, sent, done and next into one word. So an agent that dies
	// leaves either the old state or the new one.
	logState = iota
	logSeq0  // serial number of the write in flight, if its data is in buffer 0
	logSeq1  // serial number of the write in flight, if its data is in buffer 1
	logNotif // ID of the last notification whose data was buffered
	logTook  // value of logState after that data was buffered
	logTID   // this word and the following ones describe the stream
	logNr
	logFD
	logFlags
	logMask
	logBuffer // the address of the program's buffer
	logWords

	logData = mem.PageSize // offset of the two buffers
)

func (g *Guest) behindLog() behindLog {
	return behindLog(g.Region.B[stub.WritesOff:][:logData+2*behindSize])
}

func (g *Guest) behindBuffer(i int) []byte { return g.behindLog()[logData+i*behindSize:][:behindSize] }

func (l behindLog) word(i int) *uint64 { return kern.Long(l, 8*i) }

func (b *behind) state() uint64 {
	return uint64(b.which) | uint64(b.sent)<<1 | uint64(b.done)<<21 | uint64(b.next)<<41
}

// open records the stream, before its first data is buffered.
func (l behindLog) open(b *behind) {
	for i, v := range map[int]uint64{logTID: uint64(b.to.tid), logNr: uint64(b.to.nr), logFD: b.to.fd, logFlags: b.to.flags, logMask: b.mask, logBuffer: uint64(b.at)} {
		atomic.StoreUint64(l.word(i), v)
	}
}

// took records that the data of notification nid is buffered, before the thread gets its answer.
func (l behindLog) took(nid uint64, b *behind) {
	atomic.StoreUint64(l.word(logNotif), nid)
	atomic.StoreUint64(l.word(logTook), b.state())
	atomic.StoreUint64(l.word(logState), b.state())
}

// set records the state. It stores the serial number of the write in flight first: without that
// number, home could make the same write twice.
func (l behindLog) set(b *behind) {
	if b.sent > 0 {
		atomic.StoreUint64(l.word(logSeq0+1-b.which), uint64(b.seq))
	}
	atomic.StoreUint64(l.word(logState), b.state())
}

// adoptBehind takes over the writes that an earlier agent has answered and that home has not
// confirmed. The caller holds mu.
func (g *Guest) adoptBehind() {
	l, b := g.behindLog(), &g.behind
	w := func(i int) uint64 { return atomic.LoadUint64(l.word(i)) }
	s := w(logState)
	which, sent, done, next := int(s&1), int(s>>1&(1<<20-1)), int(s>>21&(1<<20-1)), int(s>>41&(1<<20-1))
	tid := id.HomePID(w(logTID))
	window := thaw.WindowOf(g.Region)
	window.Null(-1)
	if !g.late.idle() {
		return
	}
	// The guest may have added writes by itself, see window.go.
	next = max(next, window.Close(g.bufferAt(which)))
	defer window.Forget()
	if sent > behindSize || done > sent || next > behindSize || sent+next == 0 || !g.threads.has(tid) {
		return
	}
	b.which, b.sent, b.done, b.next = which, sent, done, next
	b.to, b.mask, b.at = stream{tid, uint32(w(logNr)), w(logFD), w(logFlags)}, w(logMask), mem.Addr(w(logBuffer))
	if sent > 0 {
		b.seq = id.Seq(w(logSeq0 + 1 - which))
	}
	if nid := w(logNotif); w(logTook) == s && g.waitsStill(nid) {
		// The data is buffered, but the thread has no answer yet.
		if _, args, err := blockedIn(g.PID, g.threads.of(tid).host); err == nil {
			g.send(nid, int64(args[2]))
		}
	}
	l.set(b)
}

// resumeBehind sends the adopted writes home. Adopt calls it once the last serial number of each
// thread is known. The caller holds mu.
func (g *Guest) resumeBehind() {
	b := &g.behind
	if b.idle() {
		return
	}
	g.threads.of(b.to.tid).seq = max(g.threads.of(b.to.tid).seq, b.seq)
	switch {
	case b.seq != 0:
		g.repeatBehind()
	case b.next > 0: // the earlier agent ended before it sent anything
		g.sendBehind()
	}
}

// flushAfterEnd waits until home has the writes of a guest that has ended.
func (g *Guest) flushAfterEnd() {
	g.flushBehind(func() bool {
		g.mu.Lock()
		told := g.told
		g.mu.Unlock()
		return told || g.stopped() || g.Expires() <= 0
	})
}
