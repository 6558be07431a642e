package guest

import (
	"sync"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// A handover copies the data of a write into the buffer of another guest's read. It needs home's
// word that the channel was empty and open, at a time after both guests last heard from home. As far
// as they can tell, the handover happens at that time. So it overtakes no data and no signal that
// they could know of.

// lookLife is how long home's word is used. For so long, handovers can overtake the data of other
// writers.
const lookLife = 20 * time.Millisecond

// Points in a handover at which tests can inject failures.
var (
	HandoverPrepared  = fault.Register("handover-before-commit")
	HandoverCommitted = fault.Register("handover-after-commit")
	HandoverRead      = fault.Register("handover-after-read")
)

// isOld reports whether home must be asked for the state of e again. heard is the last time at
// which a guest has heard from home.
func (e *end) isOld(heard, now time.Time) bool {
	return !e.looked.After(heard) || now.Sub(e.looked) > lookLife
}

// offerLocked hands data over if the partner of the call that is held at e has arrived.
func (g *Guest) offerLocked(e *end) {
	w, cs, now := e.heldLocked(), &g.names.answers.channels, time.Now()
	if w == nil {
		return
	}
	other, _ := cs.partner(e.channel, e, now)
	waits := other != nil && other.holds.Load()
	if !e.state.Ready || e.state.Name != e.channel.key.name {
		// While a writer is held, the reader can empty the channel at home.
		if e.writes || !waits {
			cs.failed(e.channel, now)
		}
		if e.writes && waits {
			g.startLocked(other.giveUp)
		}
		e.looked = time.Time{}
		e.sendHomeLocked()
		return
	}
	if !e.writes {
		*w.answer = -abi.ERestartSys // at home the read would wait, so a signal interrupts it
	}
	switch {
	case !waits:
	case other.g.mu.TryLock():
		defer other.g.mu.Unlock()
		meetLocked(e, other)
	default:
		g.startLocked(func() { meet(e, other) })
	}
}

// meet is meetLocked for a caller that holds no mutex.
func meet(a, b *end) {
	if a.g.PID > b.g.PID {
		a, b = b, a
	}
	a.g.mu.Lock()
	defer a.g.mu.Unlock()
	b.g.mu.Lock()
	defer b.g.mu.Unlock()
	meetLocked(a, b)
}

// meetLocked serves the calls that are held at the two ends of a channel. The caller holds the
// mutexes of both guests.
func meetLocked(r, w *end) {
	if r.writes {
		r, w = w, r
	}
	read, write := r.heldLocked(), w.heldLocked()
	if read == nil || write == nil || r.g.names.open.hasErrand(r.tid) || w.g.names.open.hasErrand(w.tid) {
		return // the result of a look leads here again
	}
	now, cs, ch := time.Now(), &r.g.names.answers.channels, r.channel
	may := write.n.Args[2] <= read.n.Args[2] && r.g.mayHoldLocked(r.tid) && w.g.mayHoldLocked(w.tid)
	old := false
	for _, e := range []*end{r, w} {
		if may && (e.isOld(r.g.ends.heard, now) || e.isOld(w.g.ends.heard, now)) {
			old = true
			e.g.lookLocked(e)
		}
	}
	switch {
	case old:
	case may && r.state == w.state && r.state.Ready && handOverLocked(r, w):
		cs.succeeded(ch)
	default:
		cs.failed(ch, now)
		r.sendHomeLocked()
		w.sendHomeLocked()
	}
}

var handoverBuffers = sync.Pool{New: func() any { return new([homeproxy.MaxHandover]byte) }}

// handOverLocked copies the data of the write at w to the read at r, and answers both calls. It
// returns false if a buffer is not accessible.
func handOverLocked(r, w *end) bool {
	read, write := r.held, w.held
	buffer := handoverBuffers.Get().(*[homeproxy.MaxHandover]byte)
	defer handoverBuffers.Put(buffer)
	data := buffer[:write.n.Args[2]]
	if got, _ := w.g.ReadMemory(mem.Addr(write.n.Args[1]), data); got != len(data) || !r.g.copiesOut(read.n.Args[1], data) {
		return false
	}
	size := int64(len(data))
	handoverLogOf(w.g.Region).set(handoverPrepared, write.n.ID, write.n.ID, size)
	_ = HandoverPrepared.Hit() // tests inject only crashes at these points
	handoverLogOf(r.g.Region).set(handoverDone, read.n.ID, write.n.ID, size)
	_ = HandoverCommitted.Hit()
	handoverLogOf(w.g.Region).setState(handoverDone)
	r.g.ends.hears(w.g.ends.heard)
	r.answerLocked(size)
	_ = HandoverRead.Hit()
	w.answerLocked(size)
	return true
}

// answerLocked answers the call that is held at e.
func (e *end) answerLocked(ret int64) {
	c := e.takeLocked().c
	e.g.forget(c)
	e.g.reply(c, ret)
}

// handoverLog stores a guest's last handover for the next agent, at stub.HandoverOff of the guest's
// region. The writer's log is prepared first. The handover counts once the reader's log has it.
type handoverLog []byte

// Indexes of the 64-bit words in a handoverLog.
const (
	handoverState = iota
	handoverNotif // ID of the guest's notification
	handoverID    // ID of the writer's notification, which no other guest can guess
	handoverSize
	handoverWords
)

// Values of the word handoverState.
const (
	handoverNone = iota
	handoverPrepared
	handoverDone
)

func handoverLogOf(r *region.Region) handoverLog {
	return handoverLog(r.B[stub.HandoverOff:][:8*handoverWords])
}

func (l handoverLog) get(i int) uint64  { return atomic.LoadUint64(kern.Long(l, 8*i)) }
func (l handoverLog) setState(s uint64) { atomic.StoreUint64(kern.Long(l, 8*handoverState), s) }

func (l handoverLog) set(state, nid, id uint64, size int64) {
	l.setState(handoverNone)
	le.PutUint64(l[8*handoverNotif:], nid)
	le.PutUint64(l[8*handoverID:], id)
	le.PutUint64(l[8*handoverSize:], uint64(size))
	l.setState(state)
}

// AgreeOnHandovers completes or drops the handovers during which an earlier agent has died. It must
// get all guests of this host, before any of them is adopted.
func AgreeOnHandovers(guests []region.Found) {
	done := map[uint64]bool{}
	for _, g := range guests {
		if l := handoverLogOf(g.Region); l.get(handoverState) == handoverDone {
			done[l.get(handoverID)] = true
		}
	}
	for _, g := range guests {
		if l := handoverLogOf(g.Region); l.get(handoverState) == handoverPrepared && done[l.get(handoverID)] {
			l.setState(handoverDone)
		}
	}
}

// adoptHandoverLocked answers the call whose data an earlier agent has handed over.
func (g *Guest) adoptHandoverLocked() {
	l := handoverLogOf(g.Region)
	if nid := l.get(handoverNotif); l.get(handoverState) == handoverDone && g.waitsStill(nid) {
		g.send(nid, int64(l.get(handoverSize)))
	}
}
