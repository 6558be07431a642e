package guest

import (
	"sync/atomic"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
)

// lateState says which writes to regular files home has not confirmed. The data is in two buffers:
// one is on its way home, the other one takes the next writes.
type lateState struct {
	which  int // the buffer that takes the next writes
	sent   int // bytes in the other one
	done   int // how many of them home has written
	next   int // bytes in buffer which
	seq    id.Seq
	count  int        // of the calls in flight: one for each extent
	caller id.HomePID // the thread by which home makes the writes in flight; seq is the number of the first, 0: none
	writer id.HomePID // the thread that has written last
	notif  uint64     // its notification …
	answer int64      // … and what it is answered
}

// lateLog keeps this for the next agent, in a guest's region behind the behindLog. An agent changes
// the copy of the state that is not valid, and then the first word, which says which one is. The
// guest can write there: the agent checks each value.
type lateLog []byte

const (
	lateLogOff   = stub.WritesOff + logData + 2*behindSize
	lateWords    = 10 // of a state
	lateCopyOff  = 64
	lateCopySize = 128

	lateTableOff  = mem.PageSize
	lateEntry     = 24 // call and descriptor, start, offset
	lateTableSize = 4 * mem.PageSize
	lateDataOff   = lateTableOff + 2*lateTableSize
	lateLogSize   = lateDataOff + 2*lateSize
)

const _ = uint(stub.FilesOff - lateLogOff - lateLogSize) // it ends before the positions of files

func (g *Guest) lateLog() lateLog { return lateLog(g.Region.B[lateLogOff:][:lateLogSize]) }

func (l lateLog) buffer(i int) []byte { return l[lateDataOff+i*lateSize:][:lateSize] }

func (l lateLog) entry(buffer, i int) []byte {
	return l[lateTableOff+buffer*lateTableSize+i*lateEntry:][:lateEntry]
}

func (l lateLog) copyOf(i uint64) []byte { return l[lateCopyOff+int(i&1)*lateCopySize:][:lateWords*8] }

// put records extent i of a buffer. It counts once its data belongs to the state. The entry behind it
// ends the table.
func (l lateLog) put(buffer, i int, e extent) {
	clear(l.entry(buffer, i+1))
	b := l.entry(buffer, i)
	le.PutUint32(b, e.nr)
	le.PutUint32(b[4:], uint32(e.fd))
	le.PutUint64(b[8:], uint64(e.start))
	le.PutUint64(b[16:], uint64(e.offset))
}

// commit records s, all at once.
func (l lateLog) commit(s lateState) {
	valid := kern.Long(l, 0)
	other := atomic.LoadUint64(valid) + 1
	b := l.copyOf(other)
	for i, v := range [lateWords]uint64{uint64(s.which), uint64(s.sent), uint64(s.done), uint64(s.next), uint64(s.seq), uint64(s.caller), uint64(s.writer), s.notif, uint64(s.answer), uint64(s.count)} {
		le.PutUint64(b[8*i:], v)
	}
	atomic.StoreUint64(valid, other)
}

// read returns the state and the extents of both buffers. ok is false if no agent has written them.
func (l lateLog) read() (s lateState, es [2][]extent, ok bool) {
	b := l.copyOf(atomic.LoadUint64(kern.Long(l, 0)))
	var w [lateWords]uint64
	for i := range w {
		w[i] = le.Uint64(b[8*i:])
	}
	if w[0] > 1 || w[1] > lateSize || w[2] > w[1] || w[3] > lateSize || w[1] > 0 && (w[2] == w[1] || w[4] == 0) || w[1] == 0 && w[4] != 0 {
		return s, es, false
	}
	s = lateState{which: int(w[0]), sent: int(w[1]), done: int(w[2]), next: int(w[3]), seq: id.Seq(w[4]),
		caller: id.HomePID(w[5]), writer: id.HomePID(w[6]), notif: w[7], answer: int64(w[8]), count: int(min(w[9], lateMost))}
	var there, here bool
	es[1-s.which], there = l.extents(1-s.which, s.sent)
	es[s.which], here = l.extents(s.which, s.next)
	// each call in flight has an extent
	return s, es, there && here && (s.sent == 0 || w[9] > 0 && w[9] <= uint64(len((&late{lateState: s, extents: es}).left())))
}

// extents returns the extents of a buffer that has so many bytes. ok is false if they do not fit.
func (l lateLog) extents(buffer, used int) (es []extent, ok bool) {
	for i := range lateMost {
		b := l.entry(buffer, i)
		e := extent{nr: le.Uint32(b), fd: int32(le.Uint32(b[4:])), offset: int64(le.Uint64(b[16:]))}
		start := le.Uint64(b[8:])
		if e.nr == 0 || start >= uint64(used) { // it was put there, but its data was not
			break
		}
		e.start = int(start)
		if e.nr != abi.SysWrite && e.nr != abi.SysPwrite64 || i == 0 && e.start != 0 || i > 0 && e.start <= es[i-1].start || e.offset < 0 || e.offset+lateSize < 0 {
			return nil, false
		}
		es = append(es, e)
	}
	return es, len(es) > 0 || used == 0
}
