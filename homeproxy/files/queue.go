package files

import (
	"slices"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
)

// Owed is a call whose effect the guest relies on, and that home has not confirmed.
type Owed struct {
	Nr     uint32
	FD     int32
	Offset int64 // for pwrite64 and lseek
	Data   []byte
}

// dataAddr stands for the address of the data in a request. Home only copies the data.
const dataAddr = 2 * mem.PageSize

func (o Owed) request() homeproxy.Request {
	r := homeproxy.Request{Nr: o.Nr, Args: [6]uint64{uint64(o.FD), uint64(o.Offset)}, Owed: true}
	if len(o.Data) > 0 {
		r.Args = [6]uint64{uint64(o.FD), dataAddr, uint64(len(o.Data)), uint64(o.Offset)}
		r.In = []homeproxy.Blob{{Addr: dataAddr, Data: o.Data}}
	}
	return r
}

// join returns the calls with which home gets the effects of all, in the same order.
func join(all []Owed) (out []Owed) {
	for _, o := range all {
		if n := len(out); n > 0 && out[n-1].Nr == o.Nr && out[n-1].FD == o.FD {
			switch last := &out[n-1]; {
			case o.Nr == abi.SysLseek:
				last.Offset = o.Offset
				continue
			case o.Nr == abi.SysWrite, o.Nr == abi.SysPwrite64 && o.Offset == last.Offset+int64(len(last.Data)):
				last.Data = append(last.Data, o.Data...)
				continue
			}
		}
		o.Data = slices.Clone(o.Data)
		out = append(out, o)
	}
	return out
}

// queue holds the owed calls in two batches: one is on its way to home, and the other takes new
// calls.
type queue struct {
	journal journal
	state
	calls   []Owed // the batch in flight, joined
	began   int64  // when the batch in flight was sent, in ns
	writes  bool   // the other batch has a write, which must not wait for the next call
	awaited bool   // a call waits until the queue is empty, so no write may overtake it
	// announced says that the other batch was passed to Process.Ahead, and takes no more calls.
	announced bool
}

// Sending reports whether home has owed calls to confirm, or is about to get them.
func (q *queue) Sending() bool { return q.sent > 0 || q.writes }

// fits reports whether the batch takes another call with size bytes of data.
func (q *queue) fits(size int) bool {
	return !q.announced && q.next < batchLimit && q.next+entrySize(size) <= batchSize
}

// add appends o with size bytes of data, which fill must supply. The call c gets the result ret. add
// returns false if the batch is full, or if fill fails.
func (q *queue) add(c Call, o Owed, size int, ret int64, fill func([]byte) bool) bool {
	if !q.fits(size) {
		return false
	}
	if data := q.journal.put(q.which, q.next, o, size); size > 0 && !fill(data) {
		return false
	}
	q.next += entrySize(size)
	q.writer, q.notif, q.answer, q.writes = c.TID, c.ID, ret, q.writes || size > 0
	q.journal.commit(q.state)
	return true
}

// left returns the calls of the batch in flight that home has not confirmed.
func (q *queue) left() []Owed {
	out := slices.Clone(q.calls[q.done:])
	out[0].Data, out[0].Offset = out[0].Data[q.part:], out[0].Offset+int64(q.part)
	return out
}

// Sending reports whether a thread of the shadow makes owed calls, or is about to.
func (t *Table) Sending() bool { return t.queue.Sending() }

// Push sends the writes that Call has answered, unless earlier ones are in flight. It is called
// after the thread has got its answer.
func (t *Table) Push() {
	if t.queue.writes {
		t.Drain(t.queue.writer)
	}
}

// Unmap makes thread tid, which is in no call at home, unmap files in the shadow. It reports whether
// calls must now wait. Without a connection it does nothing.
func (t *Table) Unmap(tid id.HomePID, all []image.Object) bool {
	if len(all) == 0 || !t.current {
		return false
	}
	var data []byte
	for _, o := range all {
		data = le.AppendUint64(le.AppendUint64(data, o.Dev), o.Inode)
	}
	t.queue.add(Call{TID: tid}, Owed{Nr: abi.SysMunmap}, len(data), 0, func(b []byte) bool { return copy(b, data) > 0 })
	return !t.Drain(tid)
}

// Drain sends the owed calls home, and reports whether home has made all. Thread tid must be in no
// call at home. If tid is 0, the thread with the last owed call sends them.
func (t *Table) Drain(tid id.HomePID) bool {
	q := &t.queue
	if q.sent > 0 || q.next == 0 {
		return q.sent == 0
	}
	if q.caller = tid; tid == 0 {
		q.caller = q.writer
	}
	all, _ := q.journal.batch(q.which, q.next)
	q.calls, q.sent, q.done, q.part = join(all), q.next, 0, 0
	q.which, q.next, q.writes, q.announced = 1-q.which, 0, false, false
	t.callHome()
	return false
}

// callHome sends the unconfirmed calls of the batch in flight under new serial numbers. The journal
// gets these numbers first: otherwise home could make a write twice.
func (t *Table) callHome() {
	q := &t.queue
	q.seq = t.process.Serial(q.caller) + 1
	q.journal.commit(q.state)
	t.Resend()
}

// Resend repeats the owed calls in flight. Home makes each call only once, however often it is sent.
func (t *Table) Resend() {
	q := &t.queue
	if q.sent == 0 {
		return
	}
	t.process.Send(q.caller, q.seq, t.requestOf(q.left()))
}

// announce lets the data of the full batch travel while the batch in flight is unconfirmed. The link
// would otherwise be idle for a round trip after each batch.
func (t *Table) announce() {
	if q := &t.queue; !q.announced {
		q.announced = true
		all, _ := q.journal.batch(q.which, q.next)
		t.process.Ahead(q.writer, t.requestOf(join(all)))
	}
}

// requestOf returns one request for calls, which must not be empty.
func (t *Table) requestOf(calls []Owed) homeproxy.Request {
	var all []homeproxy.Request
	for _, o := range calls {
		all = append(all, o.request())
	}
	last := &all[len(all)-1]
	last.Room = t.current && homeproxy.IsWrite(last.Nr)
	all[0].Then = all[1:]
	return all[0]
}

// InFlight returns the thread and the serial number of the owed calls in flight, or zeros.
func (t *Table) InFlight() (id.HomePID, id.Seq) {
	if t.queue.sent == 0 {
		return 0, 0
	}
	return t.queue.caller, t.queue.seq
}

// Confirm handles home's result for call seq of thread tid, if that is an owed call, and reports
// whether it is. Home has made all earlier calls of the batch completely. If a write has failed,
// home keeps the error for the process.
func (t *Table) Confirm(tid id.HomePID, seq id.Seq, res homeproxy.Result, now int64) bool {
	q := &t.queue
	if q.sent == 0 || tid != q.caller || seq < q.seq || seq-q.seq >= id.Seq(len(q.calls)-q.done) {
		return false
	}
	if seq > q.seq {
		q.done, q.part = q.done+int(seq-q.seq), 0
	}
	o := q.calls[q.done]
	switch {
	case abi.IsRestart(res.Ret), res.Ret == -eintr: // the call had no effect
	case res.Ret > 0 && res.Ret < int64(len(o.Data)-q.part):
		q.part += int(res.Ret)
	default:
		q.done, q.part = q.done+1, 0
	}
	t.forgetMoment()
	if r := t.records[o.FD]; res.Room == 0 || res.Homeward {
		t.dropRooms()
	} else if r != nil && r.until != 0 {
		r.room, r.until = int(res.Room)-q.next, now+roomLife
	}
	if q.done < len(q.calls) {
		t.callHome()
		return true
	}
	q.calls, q.sent, q.done, q.seq = nil, 0, 0, 0
	if q.next == 0 {
		q.awaited = false
		q.journal.commit(q.state)
	}
	q.began = now
	t.Drain(0)
	return true
}

const eintr = 4

// Recover takes over the owed calls from the journal of an earlier agent. has reports whether the
// guest has a thread. If notification notif still waits, it must get the answer ret. Resume must
// follow. ok is false if the journal is damaged.
func (t *Table) Recover(has func(id.HomePID) bool) (notif uint64, ret int64, ok bool) {
	q := queue{journal: t.queue.journal}
	if q.state, ok = q.journal.read(); !ok {
		return 0, 0, false
	}
	flying, there := q.journal.batch(1-q.which, q.sent)
	next, here := q.journal.batch(q.which, q.next)
	q.calls = join(flying)
	q.writes = slices.ContainsFunc(next, func(o Owed) bool { return o.Nr != abi.SysLseek })
	if !there || !here || q.next > 0 && !has(q.writer) ||
		q.sent > 0 && (!has(q.caller) || q.seq == 0 || q.done >= len(q.calls) || q.part > 0 && q.part >= len(q.calls[q.done].Data)) {
		return 0, 0, false
	}
	t.queue = q
	return q.notif, q.answer, true
}

// Resume continues after Recover, once Process.Serial knows the earlier agent's serial numbers.
func (t *Table) Resume() {
	t.Resend()
	t.Push()
}
