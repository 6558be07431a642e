package ferry

import (
	"context"
	"errors"
	"slices"
	"time"

	"mosix/homeproxy/guest"
	"mosix/homeproxy/hostend"
	"mosix/internal/fault"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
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
	reader  *tracer.Process
	pages   *pages.Source
	view    snapshot.Adviser
	known   known
	codecs  *squeeze.Chooser
	space   space
	series  series
	command string // image.Process.Command of the last copy
	number  uint64 // of the last copy
	last    uint64 // bytes of memory in the last copy that no call has forced
	huge    bool
	tried   bool // the guest was asked for a userfaultfd
}

// NewTracker returns a Tracker for which home lacks all pages of the guest pid.
func NewTracker(env *Env, pid int) (*Tracker, error) {
	reader, err := tracer.OpenGuest(pid, env.Code)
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
	k.space.release()
}

// Cool frees the memory that k keeps for a large copy, unless it was needed within WarmTime. It also ends an
// unused series.
func (k *Tracker) Cool() {
	if time.Since(k.series.forced) > seriesTime {
		k.series = series{}
	}
	if time.Since(k.space.needed) > WarmTime {
		k.space.release()
	}
}

// Size returns the private memory that the last copy has found, in bytes.
func (k *Tracker) Size() uint64 { return k.pages.Size() }

// Written estimates the bytes of memory in the next copy. region is that of the guest.
func (k *Tracker) Written(region mem.Range) uint64 {
	areas, _, _ := procfs.Default.Areas(k.pages.PID, "maps", region) // empty if it has ended
	return k.pages.Written(areas)
}

// track starts to track written pages with the help of the held thread t. Without that, each copy is whole.
func (k *Tracker) track(t *tracer.Thread) {
	if !k.tried {
		k.tried = true
		_ = k.pages.Track(t)
	}
}

// seed notes that home has the memory of the guest that is being built, whose held thread is t. last says that no
// more pages arrive. Checksums must be taken then, or they would miss a page that changes back. With the kernel's
// tracking an earlier seed spares the freeze, and the first copy repeats the last pages.
func (k *Tracker) seed(t *tracer.Thread, as []image.Area, last bool) error {
	seeded := k.tried
	if k.track(t); !k.pages.Tracks() || k.pages.Uffd == nil && !last || k.pages.Uffd != nil && last && seeded {
		return nil
	}
	err := snapshot.Seed(k.pages, as)
	k.last = k.pages.Size()
	k.huge = k.pages.Uffd != nil && slices.ContainsFunc(as, func(a image.Area) bool { return pages.IsHuge(a) && min(a.Len(), k.last) >= pages.LargeArea })
	return err
}

// HasHugePages reports whether the guest has arrived with many huge pages. They are split until its first copy.
func (k *Tracker) HasHugePages() bool { return k.huge }

// Settle says whether home has taken the last copy.
func (k *Tracker) Settle(taken bool) {
	k.series.settle(taken)
	if !taken {
		k.command = "" // home may have an older one
	}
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

// Copy sends a copy of g over s, the connection for its calls. forced says that a call waits for it. The
// caller must then wait for home's answer, and call Settle, also after an error.
func (k *Tracker) Copy(ctx context.Context, env *Env, s *Stream, g *guest.Guest, forced bool) (c Copied, err error) {
	if k.codecs == nil {
		k.codecs = squeeze.NewChooser(env.LinkTo(g.Process.Home).Bandwidth)
	}
	k.number++
	c.Number, k.reader.Region, k.pages.Writers = k.number, g.Region, g.Writers()
	m := &homeward{source: source{env: env, copier: snapshot.Copier{Again: true}}}
	t := &backMember{m: m, id: g.Process, g: g, view: &k.view, known: &k.known, copying: true, ctx: ctx}
	m.all, t.copy = []*backMember{t}, m.copier.AddTracked(t, k.reader, k.pages)
	out := &copySink{ctx: ctx, space: &k.space, to: sink{s: s, offer: &Offer{Epoch: g.Epoch}, codecs: k.codecs}}
	out.add(wire.Copy, nil)
	if err := k.precopy(m, out); err != nil {
		return c, err
	}
	defer func() {
		if !forced || len(k.space.b) > warmSpace {
			k.space.release()
		}
	}()
	if !forced {
		k.space.reserve(k.last)
	}
	var split []mem.Range
	c.Cut = time.Now()
	var touch func()
	err = tracer.RunAhead(func() error {
		sent, err := k.cut(m, out, c.Number, forced)
		if t.p == nil {
			return err
		}
		if c.Outdated = g.Is((*hostend.Machine).KnowsTooMuch); c.Outdated {
			if err == nil {
				err = out.flush()
			}
			g.Abandon()
			t.p.AwaitEnd()
			t.p.Close()
			return err
		}
		if forced || err != nil {
			k.pages.SpareNone()
		} else {
			split = k.pages.Spare()
		}
		number := c.Number
		if t.plainTracer(); err != nil {
			number = 0
		}
		var resumed error
		touch, resumed = g.ResumeCopied(t.p, number, sent)
		return errors.Join(err, resumed)
	}, func() {
		if touch != nil {
			touch()
		}
	})
	if c.Stop = time.Since(c.Cut); err == nil {
		err = errors.Join(atCopyResume.Hit(), out.flush(), atCopySent.Hit())
	}
	if c.Memory, c.Bytes = out.memory, out.bytes; !forced {
		k.last = c.Memory
	}
	for _, r := range split {
		kern.Collapse(k.reader.Pidfd, r)
	}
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
func (k *Tracker) cut(m *homeward, out *copySink, number uint64, forced bool) (sent bool, err error) {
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
	t.cut.Number = number
	out.add(wire.Cut, wire.Encode(t.cut))
	whole := image.Family{Process: t.id, Epoch: t.g.Epoch, Members: b.Images, Nested: t.g.Den.Nested}
	img := whole.Encode()
	if k.choosePatch(out, b, len(img), forced) {
		defer m.took.mark("patch")
		return k.cutPatch(out, b, img, number)
	}
	if out.direct = b.Bytes > mostBuffered; b.Bytes > smallCopy {
		if err := out.flush(); err != nil {
			return false, err
		}
	}
	if err := atCopyCut.Hit(); err != nil {
		return false, err
	}
	if !out.direct {
		k.space.reserve(b.Bytes)
	}
	if err := b.Send(out); err != nil {
		return false, err
	}
	out.add(wire.Final, img)
	if b.Bytes > smallCopy {
		return false, nil
	}
	err = out.flush()
	m.took.mark("send")
	return err == nil, err
}

// cutPatch is the end of cut for a copy that travels as a patch.
func (k *Tracker) cutPatch(out *copySink, b *snapshot.Batch, img []byte, number uint64) (sent bool, err error) {
	if err := atCopyCut.Hit(); err != nil {
		return false, err
	}
	payload, err := k.series.next(out, b, img, number)
	if err != nil {
		return false, err
	}
	if len(payload) > smallCopy { // only Cut must be written before the guest continues
		err = out.flush()
		out.add(wire.Patch, payload)
		return false, err
	}
	out.add(wire.Patch, payload)
	err = out.flush()
	return err == nil, err
}
