package ferry

import (
	"context"
	"errors"
	"fmt"
	"time"

	"mosix/homeproxy/guest"
	"mosix/internal/fault"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/squeeze"
	"mosix/internal/tracer"
	"mosix/internal/wire"
	"mosix/migrator/pages"
	"mosix/migrator/snapshot"
)

// A copy of a protected guest is a homecoming that stops halfway. Its frames travel on the connection
// for the guest's calls, so home sees the cut at its place among the calls.

// Fault points of a copy, on the host.
var (
	atCopyStop   = fault.Register("copy-after-stop")
	atCopyCut    = fault.Register("copy-after-cut")
	atCopyResume = fault.Register("copy-after-resume")
	atCopyPages  = fault.Register("copy-before-final")
	atCopySent   = fault.Register("copy-after-final")
)

// Tracker knows which pages of a guest the copy at its home lacks. Copies and homecomings use it, one at
// a time.
type Tracker struct {
	reader *tracer.Process
	pages  *pages.Source
	view   snapshot.Adviser
	codecs *squeeze.Chooser
	number uint64 // of the last copy
	tried  bool   // the guest was asked for a userfaultfd
}

// NewTracker returns a Tracker for which home lacks all pages of the guest pid.
func NewTracker(env *Env, pid int) (*Tracker, error) {
	reader, err := tracer.Open(pid, env.Code)
	if err != nil {
		return nil, err
	}
	src, err := pages.Open(reader)
	if err != nil {
		reader.Close()
		return nil, err
	}
	src.Stale = true
	// The numbers must differ from those of an earlier agent.
	return &Tracker{reader: reader, pages: src, view: snapshot.Adviser{Often: true}, number: uint64(time.Now().UnixMicro())}, nil
}

// Close ends the tracking.
func (k *Tracker) Close() {
	k.pages.Close()
	k.reader.Close()
}

// track starts to track written pages with the help of the held thread t. Without that, each copy is whole.
func (k *Tracker) track(t *tracer.Thread) {
	if !k.tried {
		k.tried = true
		_ = k.pages.Track(t)
	}
}

// seed notes that home has the memory of the guest that is being built, whose held thread is t.
func (k *Tracker) seed(t *tracer.Thread, as []image.Area) error {
	if k.track(t); k.pages.Uffd == nil {
		return nil
	}
	return snapshot.Seed(k.pages, as)
}

// Settle says whether home has taken the last copy.
func (k *Tracker) Settle(taken bool) {
	if taken {
		k.pages.Confirm()
	} else {
		k.pages.Rewind()
	}
}

// Copied describes a copy that was sent.
type Copied struct {
	Number uint64
	Cut    time.Time
	Stop   time.Duration // how long the guest stood still
	Memory uint64        // bytes of memory
	Bytes  uint64        // bytes on the link
	// Outdated says that the guest has got a result with which it must not continue here. It is killed, and
	// home takes over from this copy.
	Outdated bool
}

const (
	// smallCopy is the size up to which a copy is sent before the guest continues. The call that waits for
	// it then follows at once.
	smallCopy = 256 << 10
	// mostBuffered is the size up to which a copy waits in this agent's memory. The guest stands still
	// while a larger one is sent.
	mostBuffered = 1 << 30
	// readRate is how many bytes of a guest can be read in a second.
	readRate = 1 << 30
)

// Copy sends a copy of g over s, the connection for its calls. The caller must then wait for home's
// answer, and call Settle, also after an error.
func (k *Tracker) Copy(ctx context.Context, env *Env, s *Stream, g *guest.Guest) (c Copied, err error) {
	if k.codecs == nil {
		k.codecs = squeeze.NewChooser(env.LinkTo(g.Process.Home).Bandwidth)
	}
	k.number++
	c.Number, k.reader.Region, k.pages.Writers = k.number, g.Region, g.Writers()
	m := &homeward{source: source{env: env, copier: snapshot.Copier{Again: true}}}
	t := &backMember{m: m, id: g.Process, g: g, view: &k.view, copying: true, service: Service{Lost: func() bool { return ctx.Err() != nil }}}
	m.all, t.copy = []*backMember{t}, m.copier.AddTracked(t, k.reader, k.pages)
	out := &copySink{ctx: ctx, to: sink{s: s, offer: &Offer{Epoch: g.Epoch}, codecs: k.codecs}}
	out.add(wire.Copy, nil)
	if err := k.precopy(m, out); err != nil {
		return c, err
	}
	c.Cut = time.Now()
	err = tracer.Run(func() error {
		sent, err := k.cut(m, out, c.Number)
		if t.p == nil {
			return err
		}
		defer t.p.Close()
		if c.Outdated = guest.KnowsTooMuch(g); c.Outdated {
			if err == nil {
				err = out.flush()
			}
			g.Copies.Abandon()
			t.p.AwaitEnd()
			return err
		}
		number := c.Number
		if t.plainTracer(); err != nil {
			number = 0
		}
		return errors.Join(err, g.Copies.Resume(t.p, number, sent))
	})
	if c.Stop = time.Since(c.Cut); err == nil {
		err = errors.Join(atCopyResume.Hit(), out.flush(), atCopySent.Hit())
	}
	c.Memory, c.Bytes = out.memory, out.bytes
	env.Log.Debug("copy sent; time of each phase", append([]any{"process", g.Process, "bytes", c.Memory, "stop", c.Stop, "err", err}, m.took.took...)...)
	return c, err
}

// precopy sends pages while the guest runs, if it would otherwise stand still for too long and its
// writes leave a chance.
func (k *Tracker) precopy(m *homeward, out *copySink) error {
	most := uint64(m.env.MaxFreeze.Seconds() * readRate)
	if k.pages.Uffd == nil || k.pages.Size() <= most {
		return nil
	}
	for before, left := k.pages.Size(), m.copier.Written(); left > most && left < before*3/4; before, left = left, m.copier.Written() {
		b, err := m.copier.Round(out)
		if err != nil {
			return err
		}
		out.direct = true
		if err := b.Send(out); err != nil {
			return err
		}
	}
	return nil
}

// cut stops the guest, and reads the rest of the copy. sent says that all frames are written.
func (k *Tracker) cut(m *homeward, out *copySink, number uint64) (sent bool, err error) {
	t := m.all[0]
	m.took.mark("")
	if err := errors.Join(m.hold(t), atCopyStop.Hit()); err != nil {
		return false, err
	}
	m.took.mark("interrupt")
	k.track(t.p.Held()[0])
	b, err := m.copier.Cut(out)
	if err != nil {
		return false, err
	}
	m.took.mark("scan")
	out.add(wire.Cut, wire.Encode(wire.CutBody{Number: number, Heard: t.heard}))
	if out.direct = b.Bytes > mostBuffered; b.Bytes > smallCopy {
		if err := errors.Join(out.flush(), atCopyCut.Hit()); err != nil {
			return false, err
		}
	}
	if err := b.Send(out); err != nil {
		return false, err
	}
	whole := image.Family{Process: t.id, Epoch: t.g.Epoch, Members: b.Images}
	if out.add(wire.Final, whole.Encode()); b.Bytes > smallCopy {
		return false, nil
	}
	err = out.flush()
	m.took.mark("send")
	return err == nil, err
}

// copySink is the snapshot.Sink of a copy. It keeps the frames until flush.
type copySink struct {
	ctx           context.Context
	to            sink // packs the frames
	frames        []wire.Frame
	direct        bool // pages are written at once
	memory, bytes uint64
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
func (*copySink) Space(n int) []byte { return Buffer(n) }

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
		if f.Type == wire.Final {
			if err := atCopyPages.Hit(); err != nil {
				return err
			}
		}
		large := f.Type == wire.Pages && len(f.Payload) > smallCopy
		if large {
			o.to.s.Pace()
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
