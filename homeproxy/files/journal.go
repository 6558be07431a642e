package files

import (
	"encoding/binary"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/mem"
)

// journal stores the queue for the next agent. Its first byte selects one of two copies of the
// state. An agent writes the other copy, and then that byte. So an agent that dies leaves either
// the old state or the new one. The guest can write the journal, so every value is checked.
type journal []byte

// Layout of a journal: the selector, two copies of the state, and two batches.
const (
	stateOff  = 64
	stateSize = 128
	batchOff  = mem.PageSize
	batchSize = 320 << 10
	// batchLimit is the offset from which the Table begins no further entry in a batch.
	batchLimit = 256 << 10
	// An entry of a batch has the call number, the descriptor, the offset and the size of the data.
	// The data follows. The alignment keeps a batch below the limit of Request.Then.
	entryHead  = 24
	entryAlign = 64

	// JournalSize is the size of a journal in bytes. A journal of zeros is empty.
	JournalSize = batchOff + 2*batchSize
)

var le = binary.LittleEndian

// state says which parts of the two batches are valid.
type state struct {
	which int // index of the batch that takes new calls
	next  int // bytes in that batch
	sent  int // bytes in the other batch, which is in flight
	done  int // joined calls of the batch in flight that home has made
	part  int // bytes of the following call that home has written
	// caller is the thread of the shadow that makes the calls in flight. seq is the serial number
	// of the first unconfirmed one.
	caller id.HomePID
	seq    id.Seq
	writer id.HomePID // the thread that has added the last call
	notif  uint64     // ID of its notification
	answer int64      // its result
}

func entrySize(data int) int { return (entryHead + data + entryAlign - 1) &^ (entryAlign - 1) }

func (j journal) copyOf(selector byte) []byte { return j[stateOff+int(selector&1)*stateSize:] }

func (j journal) commit(s state) {
	other := j[0]&1 + 1 // 2 selects copy 0, and differs from an unused journal
	b := j.copyOf(other)
	for i, v := range [...]uint64{uint64(s.which), uint64(s.next), uint64(s.sent), uint64(s.done), uint64(s.part),
		uint64(s.caller), uint64(s.seq), uint64(s.writer), s.notif, uint64(s.answer)} {
		le.PutUint64(b[8*i:], v)
	}
	j[0] = other
}

func (j journal) read() (s state, ok bool) {
	b := j.copyOf(j[0])
	word := func(i int) uint64 { return le.Uint64(b[8*i:]) }
	s = state{int(word(0)), int(word(1)), int(word(2)), int(word(3)), int(word(4)), id.HomePID(word(5)), id.Seq(word(6)), id.HomePID(word(7)), word(8), int64(word(9))}
	return s, word(0) <= 1 && max(word(1), word(2), word(3), word(4)) <= batchSize
}

// put writes the head of an entry at offset at of a batch, and returns the place for its data. The
// entry is valid once a committed state includes it.
func (j journal) put(batch, at int, o Owed, size int) []byte {
	b := j[batchOff+batch*batchSize+at:]
	le.PutUint32(b, o.Nr)
	le.PutUint32(b[4:], uint32(o.FD))
	le.PutUint64(b[8:], uint64(o.Offset))
	le.PutUint64(b[16:], uint64(size))
	return b[entryHead:][:size]
}

// batch returns the entries in the first used bytes of a batch. If one is invalid, ok is false and
// a harmless call replaces it and the rest.
func (j journal) batch(batch, used int) (all []Owed, ok bool) {
	for b := j[batchOff+batch*batchSize:][:used]; len(b) > 0; {
		if len(b) < entryAlign {
			return append(all, Owed{Nr: abi.SysGetpid}), false
		}
		o, size := Owed{Nr: le.Uint32(b), FD: int32(le.Uint32(b[4:])), Offset: int64(le.Uint64(b[8:]))}, le.Uint64(b[16:])
		if size > batchSize || entrySize(int(size)) > len(b) || !homeproxy.MayOwe(o.Nr) {
			return append(all, Owed{Nr: abi.SysGetpid}), false
		}
		o.Data = b[entryHead:][:size]
		all, b = append(all, o), b[entrySize(int(size)):]
	}
	return all, true
}
