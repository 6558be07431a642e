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
// one is in flight to home, and the other takes the next writes.
type lateState struct {
	which int // index of the buffer that takes the next writes
	sent  int // bytes in the other buffer, which is in flight
	done  int // bytes of the buffer in flight that home has written
	next  int // bytes in the buffer that takes the next writes
	seq   id.Seq
	count int // number of calls in flight, each for one extent
	// caller is the thread of the shadow that makes the calls in flight. seq is the serial number
	// of the first of these calls, or 0 if there is none.
	caller id.HomePID
	writer id.HomePID // the thread that made the last buffered write
	notif  uint64     // notification ID of that write
	answer int64      // return value of that write
}

// lateLog stores the lateState, the extents and their data for the next agent. It follows the
// behindLog in the guest's region, and has two copies of the state. An agent writes the unused
// copy, and then changes the first word, which selects the valid copy. The guest can write there,
// so the agent checks each value.
type lateLog []byte

const (
	lateLogOff   = stub.WritesOff + logData + 2*behindSize
	lateWords    = 10 // 64-bit words in a stored lateState
	lateCopyOff  = 64
	lateCopySize = 128

	lateTableOff  = mem.PageSize
	lateEntry     = 24 // bytes per extent: call number, descriptor, start and offset
	lateTableSize = 4 * mem.PageSize
	lateDataOff   = lateTableOff + 2*lateTableSize
	lateLogSize   = lateDataOff + 2*lateSize
)

const _ = uint(stub.FilesOff - lateLogOff - lateLogSize) // compiles only if the log ends before the positionLog

func (g *Guest) lateLog() lateLog { return lateLog(g.Region.B[lateLogOff:][:lateLogSize]) }

func (l lateLog) buffer(i int) []byte { return l[lateDataOff+i*lateSize:][:lateSize] }

func (l lateLog) entry(buffer, i int) []byte {
	return l[lateTableOff+buffer*lateTableSize+i*lateEntry:][:lateEntry]
}

func (l lateLog) copyOf(i uint64) []byte { return l[lateCopyOff+int(i&1)*lateCopySize:][:lateWords*8] }

// put records extent i of a buffer. The extent is valid once a committed state includes its data.
// put clears the next entry, which ends the table.
func (l lateLog) put(buffer, i int, e extent) {
	clear(l.entry(buffer, i+1))
	b := l.entry(buffer, i)
	le.PutUint32(b, e.nr)
	le.PutUint32(b[4:], uint32(e.fd))
	le.PutUint64(b[8:], uint64(e.start))
	le.PutUint64(b[16:], uint64(e.offset))
}

// commit records s atomically.
func (l lateLog) commit(s lateState) {
	valid := kern.Long(l, 0)
	other := atomic.LoadUint64(valid) + 1
	b := l.copyOf(other)
	for i, v := range [lateWords]uint64{uint64(s.which), uint64(s.sent), uint64(s.done), uint64(s.next), uint64(s.seq), uint64(s.caller), uint64(s.writer), s.notif, uint64(s.answer), uint64(s.count)} {
		le.PutUint64(b[8*i:], v)
	}
	atomic.StoreUint64(valid, other)
}

// read returns the state and the extents of both buffers. ok is false if the log holds no valid
// state.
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
	// Each call in flight must have an extent.
	return s, es, there && here && (s.sent == 0 || w[9] > 0 && w[9] <= uint64(len((&late{lateState: s, extents: es}).left())))
}

// extents returns the extents that cover the first used bytes of a buffer. ok is false if the table
// is inconsistent.
func (l lateLog) extents(buffer, used int) (es []extent, ok bool) {
	for i := range lateMost {
		b := l.entry(buffer, i)
		e := extent{nr: le.Uint32(b), fd: int32(le.Uint32(b[4:])), offset: int64(le.Uint64(b[16:]))}
		start := le.Uint64(b[8:])
		if e.nr == 0 || start >= uint64(used) { // end of the table, or an uncommitted extent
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
