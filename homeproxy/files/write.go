package files

import (
	"encoding/binary"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/mem"
)

const (
	roomLife = second // how long room holds, in ns: other programs fill the disk too
	// lateAfter is how long home may take to confirm writes before the host answers no further one, in ns.
	lateAfter    = second / 10
	largestWrite = 128 << 10 // larger writes wait for home
	// largestOffset is below the maximum file size of every file system that reports room.
	largestOffset = 1 << 34
)

// learnRoom stores the room that home has reported for the descriptor of r. It returns false if
// the host must not answer writes.
func (t *Table) learnRoom(r *record, res homeproxy.Result, now int64) bool {
	// Through shared memory, a process could hear of a write before home has made it.
	if here, atHome := t.process.Shares(); res.Room == 0 || here || atHome {
		return false
	}
	if r.until == 0 {
		t.rooms = append(t.rooms, r)
	}
	r.room, r.until = int(res.Room), now+roomLife
	return true
}

func (t *Table) dropRooms() {
	for _, r := range t.rooms {
		r.room, r.until = 0, 0
	}
	t.rooms = t.rooms[:0]
}

// write answers a write to a regular file that has room, and queues its data. If the batch is full,
// or home is slow, the write waits until the batch in flight is confirmed.
func (t *Table) write(c Call) (Action, int64) {
	r := t.records[int32(c.Args[0])]
	if r == nil || !homeproxy.IsWrite(c.Nr) || c.Now > r.until || t.queue.awaited {
		return Forward, 0
	}
	from, size := t.buffersOf(c)
	o, need := Owed{Nr: abi.SysWrite, FD: int32(c.Args[0])}, size
	if c.Nr == abi.SysPwrite64 || c.Nr == abi.SysPwritev {
		o.Nr, o.Offset = abi.SysPwrite64, int64(c.Args[3])
		need += mem.PageSize // one byte can take a whole block
	}
	if size == 0 || need > r.room || uint64(o.Offset) > largestOffset {
		return Forward, 0
	}
	if t.queue.sent > 0 && !t.queue.fits(size) {
		t.announce()
		return Wait, 0
	}
	if t.queue.sent > 0 && c.Now > t.queue.began+lateAfter {
		return Wait, 0
	}
	if t.queue.sent == 0 {
		t.queue.began = c.Now
	}
	ok := t.queue.add(c, o, size, int64(size), func(b []byte) bool {
		for _, x := range from {
			if got, _ := t.process.ReadMemory(x.Start, b[:x.Len()]); got != int(x.Len()) {
				return false
			}
			b = b[x.Len():]
		}
		return true
	})
	if !ok {
		return Forward, 0
	}
	r.room -= need
	t.forgetMoment()
	return Answer, int64(size)
}

// buffersOf returns the program's buffers of a write, and their total size. The size is 0 if home
// must judge them, or if they are too large.
func (t *Table) buffersOf(c Call) (from []mem.Range, size int) {
	const entry, most = 16, 64 // of struct iovec
	add := func(base, length uint64) bool {
		if length > uint64(largestWrite-size) || base > userEnd-length {
			return false
		}
		from, size = append(from, mem.Range{Start: mem.Addr(base), End: mem.Addr(base + length)}), size+int(length)
		return true
	}
	if c.Nr == abi.SysWrite || c.Nr == abi.SysPwrite64 {
		add(c.Args[1], c.Args[2])
		return from, size
	}
	if c.Args[2] > most {
		return nil, 0
	}
	b := make([]byte, c.Args[2]*entry)
	if got, _ := t.process.ReadMemory(mem.Addr(c.Args[1]), b); got != len(b) {
		return nil, 0
	}
	for ; len(b) > 0; b = b[entry:] {
		if !add(binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])) {
			return nil, 0
		}
	}
	return from, size
}
