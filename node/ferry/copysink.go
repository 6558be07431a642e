package ferry

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/tenth"
	"mosix/internal/wire"
)

// copySink is the snapshot.Sink of a copy. It keeps the frames until flush.
type copySink struct {
	ctx           context.Context
	to            sink // packs the frames
	frames        []wire.Frame
	direct        bool // pages are written at once
	memory, bytes uint64
	space         *space
	used          int // bytes of space
}

func (o *copySink) add(t wire.Type, payload []byte) {
	o.frames = append(o.frames, wire.Frame{Type: t, Epoch: o.to.offer.Epoch, Payload: payload})
}

// Member implements snapshot.Sink.
func (*copySink) Member(int) error { return nil }

// File implements snapshot.Sink.
func (*copySink) File(wire.FileBody) error { return errors.New("a copy contains no files") }

// Layout implements snapshot.Sink. The image has the areas.
func (o *copySink) Layout(b wire.LayoutBody) error {
	if len(b.Zap) > 0 {
		o.add(wire.Layout, wire.Encode(wire.LayoutBody{Zap: b.Zap}))
	}
	return nil
}

// Space implements snapshot.Sink.
func (o *copySink) Space(n int) []byte {
	if o.direct || o.used+n > len(o.space.b) {
		return Buffer(n)
	}
	o.used += n
	return o.space.b[o.used-n : o.used : o.used]
}

// Pages implements snapshot.Sink.
func (o *copySink) Pages(frame []byte) error {
	o.memory += uint64(len(frame)) &^ (mem.PageSize - 1)
	if o.add(wire.Pages, frame); o.direct {
		return o.flush()
	}
	return nil
}

// flush writes the frames. Calls of the guest can pass between large ones.
func (o *copySink) flush() error {
	var small []wire.Frame
	for i, f := range o.frames {
		if o.frames[i].Payload = nil; o.ctx.Err() != nil {
			return fmt.Errorf("the copy was given up: %w", context.Cause(o.ctx))
		}
		if EndsCopy(f) {
			if err := atCopyPages.Hit(); err != nil {
				return err
			}
		}
		large := (f.Type == wire.Pages || f.Type == wire.Patch) && len(f.Payload) > smallCopy/tenth.Divisor
		if large {
			o.to.s.Pace()
		}
		if large && f.Type == wire.Pages || isDense(f) {
			f = o.to.pack(f.Type, f.Payload)
		}
		small, o.bytes = append(small, f), o.bytes+uint64(len(f.Payload))
		if large || i == len(o.frames)-1 {
			t0 := time.Now()
			if err := o.to.s.SendAll(small); err != nil {
				return err
			}
			if small = small[:0]; large {
				o.to.codecs.Sent(len(f.Payload), time.Since(t0))
			}
			Reuse(f.Payload)
		}
	}
	o.frames = o.frames[:0]
	return nil
}

// space is memory for the pages of a large copy, outside of the heap.
type space struct {
	b      []byte
	needed time.Time
}

// WarmTime is how long host and home keep the memory of a large copy for the next one.
const WarmTime = 2 * time.Second

// warmSpace limits the memory that a host keeps so for one guest.
const warmSpace = 64 << 20

// reserve gets memory for a copy of the given size, unless s has half of that. The kernel takes longer to provide
// the pages than the agent takes to fill them. So this is best done while the guest still runs.
func (s *space) reserve(bytes uint64) {
	const least, headers = 8 << 20, 64 // frames have headers of 1/64 of their size at most
	if bytes < least || bytes > mostBuffered {
		return
	}
	if s.needed = time.Now(); bytes < 2*uint64(len(s.b)) {
		return
	}
	s.release()
	s.b, _ = kern.MapAnonymous(int(bytes + bytes/headers)) // without it, Space uses the heap
	for at := 0; at < len(s.b); at += mem.PageSize {
		s.b[at] = 1
	}
}

func (s *space) release() {
	if s.b != nil {
		_ = kern.Unmap(s.b) // fails only for a wrong address
	}
	s.b = nil
}
