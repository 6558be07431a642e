package guest

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
)

// The keeper's region has a note for each thread, which records the thread's last call to home.
// With it, a later agent can repeat the call under the same serial number. The notes begin at
// stub.RecordOff, where a shadow's region has its record. A TID of 0 ends the list.
const (
	// A note holds, in this order: TID, number of the restarted call (or a byte count, see begun),
	// serial number, notification ID, flags, and thread.restartBlock.
	noteSize = 32
	maxNotes = (stub.NoticesOff - stub.RecordOff) / noteSize
)

// note records a call in flight. The caller holds mu.
func (g *Guest) note(c *call) {
	b := g.Den.noteOf(c.tid)
	if b == nil {
		return
	}
	var detail, state uint32
	switch {
	case c.wish != nil:
		state = unborn
	case c.restart:
		detail = c.nr
	case c.c != nil && c.c.Total() > 0:
		total := c.c.Total()
		detail, state = uint32(total), begun|uint32(total>>32)<<begunShift
	}
	// The agent may die after any store. The next agent must not repeat this call under the serial
	// number of the previous call. So the flag undecided is cleared last, and one store changes
	// both the serial number and detail.
	flags := kern.Word(b, 24)
	atomic.StoreUint32(flags, state|*flags&undecided)
	le.PutUint64(b[4:], uint64(detail)|uint64(c.seq)<<32)
	le.PutUint32(b[12:], uint32(c.seq>>32))
	le.PutUint64(b[16:], c.id)
	atomic.StoreUint32(flags, state)
}

// noteTaken records that notification n was received but not yet handled. The kernel delivers a
// notification only once. The caller holds mu.
func (g *Guest) noteTaken(tid id.HomePID, n *kern.Notif) {
	b := g.Den.noteOf(tid)
	if b == nil {
		return
	}
	le.PutUint64(b[8:], uint64(g.threads.of(tid).seq))
	state := le.Uint32(b[24:])&^foreign | undecided
	if n.Arch != homeproxy.ArchAMD64 {
		state |= foreign
	}
	le.PutUint32(b[24:], state)
	le.PutUint64(b[16:], n.ID)
}

// noteBlock records that restart_syscall continues the call nr for a thread.
func (g *Guest) noteBlock(tid id.HomePID, nr uint32) {
	if b := g.Den.noteOf(tid); b != nil {
		le.PutUint32(b[28:], cmp.Or(nr, notedRead))
	}
}

// notedRead stands for the call read in a note, where 0 means no call.
const notedRead = 1 << 16

// endBlockLocked records that restart_syscall continues no forwarded call for a thread.
func (g *Guest) endBlockLocked(tid id.HomePID) {
	t := g.threads.of(tid)
	t.restartBlock, t.readsOn, t.until = 0, false, 0
	if b := g.Den.noteOf(tid); b != nil {
		le.PutUint32(b[28:], 0)
	}
}

const (
	undecided = 1 // the notification was received, and nothing was sent home for it
	// unborn marks a clone whose child may exist at home but does not exist on this host.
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

// unborn reports whether tid has created a child at home that does not exist on this host yet.
func (d *Den) unborn(tid id.HomePID) bool {
	b := d.noteOf(tid)
	return b != nil && le.Uint32(b[24:])&unborn != 0
}

// clearUnborn records that the child of thread tid now exists here as well.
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

// Adopt takes over the calls that an earlier agent left unanswered. The guest's threads still wait
// in them; their arguments are in /proc/PID/task/TID/syscall.
func (g *Guest) Adopt() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.findVforks()
	defer g.decideLast()
	g.adoptHandoverLocked()
	g.adoptLate()
	g.adoptBehind()
	g.adoptPositions()
	g.adoptTouchLocked()
	g.adoptCloseLocked()
	g.adoptLocalLocked()
	defer g.resumeBehind()
	defer g.resumeLate()
	for tid, host := range g.threads.numbers {
		b := g.Den.noteOf(tid)
		if b == nil {
			continue
		}
		seq, nid, restart := id.Seq(le.Uint64(b[8:])), le.Uint64(b[16:]), le.Uint32(b[4:])
		t := g.threads.of(tid)
		t.seq = seq
		if nr := le.Uint32(b[28:]); nr != 0 {
			t.restartBlock, t.readsOn = nr&^notedRead, nr == notedRead
		}
		if nid == 0 || !g.waitsStill(nid) {
			continue
		}
		nr, args, err := blockedIn(g.PID, host)
		if err != nil {
			return err
		}
		if le.Uint32(b[24:])&undecided != 0 {
			n := kern.Notif{ID: nid, PID: uint32(host), Nr: int32(nr), Arch: homeproxy.ArchAMD64, Args: args}
			if le.Uint32(b[24:])&foreign != 0 {
				n.Arch = 0
			}
			// Handle n after the calls in flight are adopted: it may have to wait for one of them.
			defer g.decide(n)
			continue
		}
		c := &call{tid: tid, host: host, id: nid, nr: nr, seq: seq, started: time.Now()}
		if nr == abi.SysRestartSyscall && t.hasBlock() {
			c.nr, c.continued = t.restartBlock, true
		}
		var done int64
		if state := le.Uint32(b[24:]); state&begun != 0 {
			done = int64(state>>begunShift)<<32 | int64(restart)
		} else if restart != 0 {
			c.nr, c.restart = restart, true
		}
		row := homeproxy.Lookup(c.nr)
		if wish, ok := g.wishOf(c.nr, args); ok { // Resend gets the answer from home
			c.wish, c.req = &wish, wish.Request(g.signalState(host).blocked)
			g.children.unfinished++
			g.calls[tid] = c
			continue
		}
		if req, ok := g.anchoredFutexLocked(c, args); ok {
			c.req, g.calls[tid] = req, c
			continue
		}
		switch {
		case row.Classify(args) == homeproxy.Home, actsAtHome(c.nr):
			if g.atPosition(c, &args); c.moves != nil {
				c.moves.busy = c
			}
			row = homeproxy.Lookup(c.nr)
			c.c = homeproxy.NewCall(c.nr, args)
			c.c.PID = int(g.Process.PID)
			c.c.GoOn(done)
			if row.NeedsMask(args) {
				c.mask, c.masked = g.signalState(host).blocked, true
			}
			req, errno, class := c.c.Gather(g)
			if errno != 0 || class != row.Classify(args) {
				return fmt.Errorf("cannot read the arguments of %s of thread %d again", row.Name, tid)
			}
			req.Mask = c.mask
			g.applyTimeout(c, &req)
			c.req = req
			g.calls[tid] = c
		default:
			g.both(c, row, args)
		}
	}
	return nil
}

// actsAtHome reports whether a call of class Both has an effect at home that must not happen twice.
// Adopt starts the other calls of that class again, under a new serial number.
func actsAtHome(nr uint32) bool {
	switch nr {
	case abi.SysTkill, abi.SysTgkill, abi.SysRtSigqueueinfo, abi.SysRtTgsigqueue, abi.SysPrlimit:
		return true
	}
	return false
}

// decideLast handles the last notification from this guest's filter if it has no note. That happens
// if an earlier agent died between receiving and recording it. The caller holds mu.
func (g *Guest) decideLast() {
	n := *g.Den.Keeper.Notice(g.member().Listener)
	tid := g.threads.onHost(int(n.PID)).tid
	if tid == 0 || n.ID == 0 || !g.waitsStill(n.ID) {
		return
	}
	if b := g.Den.noteOf(tid); b != nil && le.Uint64(b[16:]) == n.ID {
		return
	}
	g.log.Info("handling a seccomp notification that the earlier agent left unanswered", "process", g.Process, "thread", tid, "call", n.Nr)
	g.decide(n)
}

// blockedIn reads the system call that a thread waits in.
func blockedIn(pid, tid int) (nr uint32, args [6]uint64, err error) {
	s, err := procfs.Default.Syscall(pid, tid)
	if err == nil && s.NR == abi.NoCall {
		err = fmt.Errorf("thread %d is not in a system call", tid)
	}
	return uint32(s.NR), s.Args, err
}
