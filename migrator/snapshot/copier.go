// Package snapshot copies the memory and the state of processes into a Sink: in rounds while they
// run, and in a cut while they stand still. It knows no connection and no lease. Its one invariant:
// after a cut the sink has the processes exactly as they stood. Rounds and cuts may follow in any
// order, and each sends only what the sink lacks.
package snapshot

import (
	"fmt"
	"slices"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/internal/wire"
	"mosix/migrator/pages"
)

// Sink takes a copy. Only Pages may keep its argument.
type Sink interface {
	// Member names the member of the family to which the next calls belong.
	Member(n int) error
	// File gives the size of a mapped object, and perhaps a part of its content.
	File(wire.FileBody) error
	Layout(wire.LayoutBody) error
	// Space returns the buffer of n bytes for the next call of Pages.
	Space(n int) []byte
	// Pages gives memory, in the form that pages.Parse reads.
	Pages(frame []byte) error
}

// Subject is a process at home, or a guest.
type Subject interface {
	// Areas returns its areas while it runs.
	Areas() ([]image.Area, error)
	// Interrupt calls f while its only thread is stopped. It may leave the call out.
	Interrupt(f func() error) error
	// Capture returns its image while all members stand still.
	Capture() (image.Process, error)
}

// Copier copies one family. Its zero value has no members.
type Copier struct {
	Members []*Member
	// Quiet is how many bytes of mapped files a cut may read from the memory of a process. Watchers
	// of a file (inotify, leases) do not notice that. But it prolongs the cut, because a running
	// process could map something else at any moment.
	Quiet uint64
	// Again says that further cuts follow, so a cut goes on tracking written pages.
	Again bool

	seen   objectSet
	common commons
}

// Member is one process of the family.
type Member struct {
	Subject
	Pages *pages.Source
	// StopsAll means that all threads are stopped during Track and Interrupt, not only the first.
	StopsAll bool

	p     *tracer.Process
	objs  *objects // nil: the sink has the mapped files itself
	blind bool     // a read with O_DIRECT may have been in progress during a scan
	lent  bool     // Pages outlives the Copier
}

// Add adds the process p, which must stay open until Close. files says whether the sink needs the
// files that p maps. Otherwise the sink is the shadow of p, which may still hold old memory.
func (c *Copier) Add(s Subject, p *tracer.Process, files bool) (*Member, error) {
	src, err := pages.Open(p)
	if err != nil {
		return nil, err
	}
	m := &Member{Subject: s, Pages: src, p: p}
	if c.seen == nil {
		c.seen = objectSet{}
	}
	if src.Stale = !files; files {
		m.objs = &objects{pid: p.PID, mem: p.Mem, src: src, seen: c.seen}
	}
	c.Members = append(c.Members, m)
	return m, nil
}

// AddTracked is like Add for a guest whose shadow has an earlier copy. src knows what that copy lacks,
// and stays open after Close.
func (c *Copier) AddTracked(s Subject, p *tracer.Process, src *pages.Source) *Member {
	m := &Member{Subject: s, Pages: src, p: p, lent: true}
	src.Held = kern.Threads(p.PID) == 1
	c.Members = append(c.Members, m)
	return m
}

// Only returns a Copier for a round of member m alone, whose failure does not concern the other members.
// It needs no Close.
func (c *Copier) Only(m *Member) *Copier { return &Copier{Members: []*Member{m}, seen: c.seen} }

// Drop removes a member. The later members move up.
func (c *Copier) Drop(m *Member) {
	m.Pages.Close()
	c.Members = slices.DeleteFunc(c.Members, func(x *Member) bool { return x == m })
}

// Seed says that the sink has the memory that a stopped process has now in the areas as.
func Seed(src *pages.Source, as []image.Area) error { return src.Seed(as, isCommon) }

// Close ends the tracking of written pages.
func (c *Copier) Close() {
	for _, m := range c.Members {
		if !m.lent {
			m.Pages.Close()
		}
	}
	c.seen.close()
}

// Track starts to track the pages that the process writes. Its thread t is stopped.
func (m *Member) Track(t *tracer.Thread) error {
	if err := m.Pages.Track(t); err != nil {
		return err
	}
	return m.register()
}

// register tracks written pages in the current areas of a process, if all its threads are stopped.
// Otherwise pages.Source.Round registers the areas.
func (m *Member) register() error {
	if m.Pages.Held = m.StopsAll || kern.Threads(m.Pages.PID) == 1; !m.Pages.Held {
		return nil
	}
	as, err := m.maps()
	m.Pages.Register(as, isCommon)
	return err
}

func (m *Member) maps() ([]image.Area, error) {
	var region mem.Range
	if m.p.Region != nil {
		region = m.p.Region.Range()
	}
	as, _, err := procfs.Default.Areas(m.p.PID, "maps", region)
	if err != nil {
		return nil, fmt.Errorf("%w (%v)", tracer.ErrGone, err)
	}
	return as, nil
}

// missedMuch is the number of bytes in untracked areas above which a stop to register them is
// worthwhile.
const missedMuch = 1 << 20

// Batch is what a round or a cut must send. Send must follow before the next round or cut.
type Batch struct {
	Bytes  uint64          // its memory and files; Send leaves out the zeros
	Images []image.Process // for a cut: the image of each member

	c     *Copier
	parts []part
}

type part struct {
	areas []image.Area
	dirty pages.Dirty
	bytes uint64
}

// Round finds the memory that the sink lacks, while the processes run.
func (c *Copier) Round(sink Sink) (*Batch, error) {
	b := &Batch{c: c}
	c.common = commons{}
	for n, m := range c.Members {
		as, err := m.Areas()
		if err == nil && m.Pages.Held && m.Pages.Untracked(as) > missedMuch {
			err = m.Interrupt(m.register)
		}
		if err == nil {
			err = b.scan(sink, n, as)
		}
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

// Cut takes the images of the processes, and finds all that the sink still lacks. The processes
// must stand still until the batch is sent.
func (c *Copier) Cut(sink Sink) (*Batch, error) {
	b := &Batch{c: c}
	c.common.allStopped()
	for n, m := range c.Members {
		img, err := m.Capture()
		if err == nil {
			err = b.scan(sink, n, img.Areas)
		}
		if err != nil {
			return nil, err
		}
		guards, err := m.Pages.Guards()
		if err != nil {
			return nil, err
		}
		img.Guards = append(img.Guards, guards...)
		b.Images = append(b.Images, img)
	}
	return b, nil
}

// scan adds member n, whose areas are as. The sink gets the sizes of new objects at once.
func (b *Batch) scan(sink Sink, n int, as []image.Area) error {
	m, stopped := b.c.Members[n], b.c.common.sent != nil
	m.Pages.Held = m.Pages.Held && !stopped
	if stopped && m.blind {
		m.Pages.Untrack()
	}
	d, err := m.Pages.Round(as, stopped && !b.c.Again, isCommon)
	if err != nil {
		return err
	}
	// A read that has ended by now has filled its pages before they are sent. A guest makes no reads.
	m.blind = !stopped && !m.Pages.Stale && (m.blind || pages.ReadsDirectly(m.Pages.PID))
	d.Send = append(d.Send, b.c.common.unsent(as, m.Pages.PID)...)
	p := part{areas: as, dirty: d, bytes: mem.Bytes(d.Send)}
	if m.objs != nil {
		if err := m.objs.sendSizes(sink, n, as); err != nil {
			return err
		}
		if stopped {
			if err := m.objs.markChanged(sink, as); err != nil {
				return err
			}
		}
		p.bytes += m.objs.lacking(as)
	}
	b.parts, b.Bytes = append(b.parts, p), b.Bytes+p.bytes
	return nil
}

// Send gives the batch to the sink. It touches no thread, so any goroutine may call it.
func (b *Batch) Send(sink Sink) error {
	running := b.c.common.sent == nil
	for n, p := range b.parts {
		m := b.c.Members[n]
		if err := sink.Member(n); err != nil {
			return err
		}
		if err := sink.Layout(wire.LayoutBody{Areas: p.areas, Zap: p.dirty.Zap, Running: running, Bytes: p.bytes}); err != nil {
			return err
		}
		if m.objs != nil {
			if err := m.objs.send(sink, p.areas, !running, b.c.Quiet); err != nil {
				return err
			}
		}
		m.Pages.Space = sink.Space
		if _, err := m.Pages.Send(p.dirty.Send, sink.Pages); err != nil {
			return err
		}
		if running {
			continue
		}
		err := m.Pages.CheckSent()
		// The memory of a dying process reads as missing or as zeros, without an error.
		if tracer.IsKilled(m.Pages.PID) {
			err = fmt.Errorf("process %d was killed while its memory was read: %w", m.Pages.PID, tracer.ErrGone)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Written returns how many bytes of their own memory the processes have written since the last round
// began. It may be called during Send.
func (c *Copier) Written() (bytes uint64) {
	for _, m := range c.Members {
		as, _ := m.maps() // the next round notices that the process has ended
		bytes += m.Pages.Written(as)
	}
	return bytes
}

// Left returns how many bytes of mapped files the last round has left for the cut, because of Quiet.
func (c *Copier) Left() (bytes uint64) {
	for _, m := range c.Members {
		if m.objs != nil {
			bytes += m.objs.left
		}
	}
	return bytes
}

// FilesChanged reports whether a mapped file has changed since parts of it were sent. The caller
// must already be watching these files, so that it notices later writes.
func (c *Copier) FilesChanged() bool { return c.seen.changed() }

// WatchedError means that another process would notice if the agent opened a mapped file.
type WatchedError struct {
	Watcher int
	Path    string
}

func (e *WatchedError) Error() string {
	if e.Watcher == 0 {
		return "a process may watch " + e.Path
	}
	return fmt.Sprintf("process %d watches %s", e.Watcher, e.Path)
}
