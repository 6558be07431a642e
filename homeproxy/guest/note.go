package guest

import (
	"cmp"
	"sync/atomic"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// The keeper's region has a note for each thread, which records the thread's last call to home.
// With it, a later agent can repeat the call under the same serial number. The notes begin at
// stub.RecordOff, where a shadow's region has its record. A TID of 0 ends the list.
const (
	// A note holds, in this order: TID, number of the restarted call (or a byte count, see begun),
	// serial number, notification ID, flags, and the call of NoteBlock.
	noteSize = 32
	maxNotes = (stub.SandboxOff - stub.RecordOff) / noteSize
)

// noteLocked records a call in flight.
func (g *Guest) noteLocked(c *call) {
	b := g.Den.noteOf(c.TID)
	if b == nil {
		return
	}
	var detail, state uint32
	switch {
	case c.wish != nil:
		state = unborn
	case c.Restart:
		detail = c.Nr
	case c.Data != nil && c.Data.Total() > 0:
		total := c.Data.Total()
		detail, state = uint32(total), begun|uint32(total>>32)<<begunShift
	}
	// The agent may die after any store. The next agent must not repeat this call under the serial
	// number of the previous call. So the flag undecided is cleared last, and one store changes
	// both the serial number and detail.
	flags := kern.Word(b, 24)
	atomic.StoreUint32(flags, state|*flags&undecided)
	le.PutUint64(b[4:], uint64(detail)|uint64(c.Seq)<<32)
	le.PutUint32(b[12:], uint32(c.Seq>>32))
	le.PutUint64(b[16:], c.ID)
	atomic.StoreUint32(flags, state)
}

// noteTakenLocked records that notification n was received but not yet handled. The kernel delivers a
// notification only once.
func (g *Guest) noteTakenLocked(tid id.HomePID, n *kern.Notif) {
	b := g.Den.noteOf(tid)
	if b == nil {
		return
	}
	le.PutUint64(b[8:], uint64(g.machine.Serial(tid, 0)))
	state := le.Uint32(b[24:])&^foreign | undecided
	if n.Arch != homeproxy.ArchAMD64 {
		state |= foreign
	}
	le.PutUint32(b[24:], state)
	le.PutUint64(b[16:], n.ID)
}

// NoteBlock implements hostend.Process.
func (g kernel) NoteBlock(tid id.HomePID, nr uint32, yes bool) {
	if yes {
		nr = cmp.Or(nr, notedRead)
	}
	if b := g.Den.noteOf(tid); b != nil {
		le.PutUint32(b[28:], nr)
	}
}

// noteSerial records the last serial number of a thread that is in no call at home.
func (d *Den) noteSerial(tid id.HomePID, seq id.Seq) {
	if b := d.noteOf(tid); b != nil {
		le.PutUint64(b[8:], uint64(seq))
	}
}

// notedRead stands for the call read in a note, where 0 means no call.
const notedRead = 1 << 16

const (
	undecided = 1 // the notification was received, and nothing was sent home for it
	// unborn marks a clone whose thread may exist at home but does not exist on this host.
	unborn  = 2
	foreign = 4 // a 32-bit call (int 0x80), whose number belongs to another table
	// begun marks a later piece of a transfer. The field for the restarted call then holds the low
	// 32 bits of the number of bytes transferred. The flags hold the upper bits, starting at bit
	// begunShift.
	begun      = 8
	begunShift = 16
	freedNote  = ^uint32(0) // replaces the TID of a thread that has ended: the note is free
)

// noteOf returns the note of a thread, and creates the note if necessary. It returns nil if there
// is no room.
func (d *Den) noteOf(tid id.HomePID) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.notes == nil {
		d.readNotes()
	}
	i, ok := d.notes[tid]
	if !ok {
		if i = len(d.notes) + len(d.free); len(d.free) > 0 {
			i = d.free[len(d.free)-1]
			d.free = d.free[:len(d.free)-1]
		}
		if i >= maxNotes {
			return nil
		}
		d.notes[tid] = i
		b := d.entry(i)
		clear(b[4:])
		le.PutUint32(b, uint32(tid))
	}
	return d.entry(i)
}

// unborn reports whether tid has created a thread at home that does not exist on this host yet.
func (d *Den) unborn(tid id.HomePID) bool {
	b := d.noteOf(tid)
	return b != nil && le.Uint32(b[24:])&unborn != 0
}

// clearUnborn records that the thread which tid has created now exists here as well.
func (d *Den) clearUnborn(tid id.HomePID) {
	if b := d.noteOf(tid); b != nil {
		le.PutUint32(b[24:], le.Uint32(b[24:])&^unborn)
	}
}

// freeNote frees the note of a thread that has ended.
func (d *Den) freeNote(tid id.HomePID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.notes[tid]; ok {
		le.PutUint32(d.entry(i), freedNote)
		delete(d.notes, tid)
		d.free = append(d.free, i)
	}
}

func (d *Den) entry(i int) []byte {
	at := stub.RecordOff + i*noteSize
	return d.Keeper.B[at : at+noteSize]
}

// readNotes finds the notes of an earlier agent.
func (d *Den) readNotes() {
	d.notes, d.free = map[id.HomePID]int{}, nil
	for i := range maxNotes {
		switch tid := le.Uint32(d.entry(i)); tid {
		case 0:
			return
		case freedNote:
			d.free = append(d.free, i)
		default:
			d.notes[id.HomePID(tid)] = i
		}
	}
}

// NoteFragile implements hostend.Process.
func (g kernel) NoteFragile(yes bool) { g.Region.Header().NoteFragile(stub.InCall, yes) }
