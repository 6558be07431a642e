package ledger

import (
	"slices"

	"mosix/internal/abi"
	"mosix/internal/id"
)

// mostHeld is how many bytes the outbox takes. A further write needs a copy.
const mostHeld = 64 << 20

// Outbox has the calls that were answered and not made, oldest first. A call is due when a copy that
// was taken after it is complete.
type Outbox struct {
	held     []Entry
	issued   *Entry // the Issued entry of held[0], until its Made
	due      int64  // the calls before this position are due
	released bool   // all calls are due
	bytes    int
	files    map[File]int // bytes for each file, plus 1 for each call
	closing  map[int32]bool
	reading  map[int32]int // bytes of the held reads of each descriptor
	visible  int           // calls whose effect a path can show
	closes   int           // those among them that end a descriptor, a mapping or a thread
	last     map[id.HomePID]id.Seq
	preludes int // those among the visible ones that empty a file, or seek
	actions  int // held calls of rt_sigaction
	saves    map[File]*save
	pipes    map[File]pipeUse // of the held writes; the Size of each is the number of its pages
}

func (o *Outbox) add(e Entry) {
	switch {
	case e.Kind == Held:
		if o.files == nil {
			o.files, o.closing, o.last = map[File]int{}, map[int32]bool{}, map[id.HomePID]id.Seq{}
			o.reading, o.saves, o.pipes = map[int32]int{}, map[File]*save{}, map[File]pipeUse{}
		}
		if e.Type == Pipe && e.IsOutput() {
			before := o.pipes[e.File]
			o.pipes[e.File] = before.after(len(e.Data))
			e.Size = int64(o.pipes[e.File].pages - before.pages)
		}
		o.noteSave(e)
		o.held, o.last[e.TID] = append(o.held, e), e.Seq
		o.count(e, 1)
	case len(o.held) == 0 || o.held[0].At != e.Size: // the journal no longer has that call
	case e.Kind == Issued:
		o.issued = &e
	default:
		head := &o.held[0]
		o.issued = nil
		o.count(*head, -1)
		if e.N >= 0 && e.N < int64(len(head.Data)) {
			head.Data, head.N = head.Data[e.N:], head.N+e.N
			o.count(*head, 1)
			return
		}
		o.removeOldest()
	}
}

// removeOldest removes a call that the sums of count no longer include.
func (o *Outbox) removeOldest() {
	e := o.held[0]
	o.held[0], o.held = Entry{}, o.held[1:]
	if o.last[e.TID] == e.Seq {
		delete(o.last, e.TID)
	}
	if e.Empties() && o.saves[e.File] != nil && o.saves[e.File].At == e.At {
		delete(o.saves, e.File)
	}
	if !o.HoldsFor(e.File) {
		delete(o.pipes, e.File)
	} else if e.Type == Pipe && e.IsOutput() {
		o.pipes[e.File] = o.pipes[e.File].without(int(e.Size))
	}
}

// count adds the held call e to the sums if sign is 1, and removes it if sign is -1.
func (o *Outbox) count(e Entry, sign int) {
	const overhead = 128 // so that many small calls fill the outbox too
	o.bytes += sign * (len(e.Data) + overhead)
	if o.files[e.File] += sign * (len(e.Data) + 1); o.files[e.File] == 0 {
		delete(o.files, e.File)
	}
	if e.IsInput() {
		if o.reading[e.FD] += sign * len(e.Data); o.reading[e.FD] == 0 {
			delete(o.reading, e.FD)
		}
	}
	if e.Type != Pipe && e.Type != Terminal {
		o.visible += sign
		if !e.IsOutput() && e.Nr != abi.SysLseek {
			o.closes += sign
		}
	}
	if e.Empties() || e.Nr == abi.SysLseek {
		o.preludes += sign
	}
	if e.Nr == abi.SysRtSigaction {
		o.actions += sign
	}
	if e.Nr == abi.SysClose && sign > 0 {
		o.closing[e.FD] = true
	} else if e.Nr == abi.SysClose {
		delete(o.closing, e.FD)
	}
}

// position returns the position that fd will have after the held calls. d describes it now.
func (o *Outbox) position(fd int32, d Descriptor) (at int64, known bool) {
	for _, e := range slices.Backward(o.held) {
		switch {
		case e.File != d.File:
		case e.FD != fd: // it may share the position
			return 0, false
		case e.Nr == abi.SysLseek:
			return e.N + at, true
		case e.Nr == abi.SysWrite:
			at += int64(len(e.Data))
		}
	}
	_, due := o.Due() // such a call may be under way
	return d.Position + at, !due
}

// Holds reports whether any call is in the outbox.
func (o *Outbox) Holds() bool { return len(o.held) > 0 }

// HoldsFor reports whether the outbox has a call for the file f.
func (o *Outbox) HoldsFor(f File) bool { return o.files[f] > 0 }

// Bytes returns a little more than the size of the held calls' data.
func (o *Outbox) Bytes() int { return o.bytes }

// HoldsAction reports whether the outbox has an rt_sigaction.
func (o *Outbox) HoldsAction() bool { return o.actions > 0 }

// Full reports whether the outbox should take no further writes.
func (o *Outbox) Full() bool { return o.bytes > mostHeld }

// Waits reports whether a call in the outbox needs a further copy.
func (o *Outbox) Waits() bool { return o.Holds() && !o.released && o.held[len(o.held)-1].At >= o.due }

// Due returns the call that must be made now.
func (o *Outbox) Due() (e Entry, ok bool) {
	if !o.Holds() || !o.released && o.held[0].At >= o.due {
		return e, false
	}
	return o.held[0], true
}

// All returns the calls in the outbox.
func (o *Outbox) All() []Entry { return o.held }

// Issued returns the Issued entry of the oldest call, if its result is not recorded.
func (o *Outbox) Issued() *Entry { return o.issued }

// Has reports whether call seq is the last one that the outbox has taken from thread tid.
func (o *Outbox) Has(tid id.HomePID, seq id.Seq) bool { return o.last[tid] == seq }

// IsReleased reports whether the copy is given up.
func (o *Outbox) IsReleased() bool { return o.released }
