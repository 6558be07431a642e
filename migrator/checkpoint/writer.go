package checkpoint

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"

	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/wire"
	"mosix/migrator/pages"
)

// Writer adds a version to a directory.
type Writer struct {
	Version int
	Earlier *Manifest // of the latest version; nil if there is none, or if it is damaged
	// Try gets the complete version before its manifest is written. An error discards the version. It may be nil.
	Try func(*Reader) error
	// Spare is how many more versions than usual stay this time.
	Spare int

	dir     *Dir
	store   *store // nil after Commit or Abort
	spaces  map[int]*space
	current *space
	objects map[image.Object]*space
}

// NewVersion begins a version. The caller passes it the frames of a stream, and then calls Commit or Abort.
func (d *Dir) NewVersion() (*Writer, error) {
	w := &Writer{dir: d, Version: 1, spaces: map[int]*space{}, objects: map[image.Object]*space{}}
	names, err := d.names()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		w.Version = max(w.Version, numberOf(name, manifestSuffix)+1)
	}
	earlier, err := d.Read(0)
	switch {
	case errors.Is(err, ErrNewer):
		return nil, err
	case err == nil:
		defer earlier.Close()
		w.Earlier = earlier.Manifest
	}
	// A file with this name is the rest of a failed attempt.
	f, err := d.root.OpenFile(nameOf(w.Version, pagesSuffix), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	w.store, w.current = newStore(f, w.Version, earlier), spaceIn(w.spaces, 0)
	return w, nil
}

// Take applies a frame with memory.
func (w *Writer) Take(f Frame) (err error) {
	switch f.kind {
	case memberFrame:
		var b wire.MemberBody
		err = wire.Decode(f.payload, &b)
		w.current = spaceIn(w.spaces, int(b.Index))
	case layoutFrame:
		var b wire.LayoutBody
		if err = wire.Decode(f.payload, &b); err == nil {
			w.current.layOut(b.Areas, b.Zap)
		}
	case fileFrame:
		var b wire.FileBody
		if err = wire.Decode(f.payload, &b); err == nil {
			w.put(spaceIn(w.objects, b.Object), mem.Addr(b.Offset), b.Data)
		}
	case pagesFrame:
		err = w.takePages(f.payload)
	default:
		err = errStream
	}
	return cmp.Or(err, w.store.failure())
}

func (w *Writer) takePages(frame []byte) error {
	rs, data, err := pages.Parse(frame)
	for _, r := range rs {
		for r.Len() > 0 {
			a := image.Find(w.current.areas, r.Start)
			if a == nil {
				return fmt.Errorf("the agent has sent pages at %v, outside of the areas of the process", r)
			}
			part := a.At(r.Intersect(a.Range))
			if a.Shared {
				w.put(spaceIn(w.objects, a.Object), mem.Addr(part.Offset), data[:part.Len()])
			} else {
				w.put(w.current, part.Start, data[:part.Len()])
			}
			r.Start, data = part.End, data[part.Len():]
		}
	}
	return err
}

// put stores the content of s from the beginning of a page on. It fills the last page with zeros.
func (w *Writer) put(s *space, at mem.Addr, b []byte) {
	for page := range slices.Chunk(b, mem.PageSize) {
		s.set(at, w.store.put(append(page, make([]byte, mem.PageSize-len(page))...)))
		at += mem.PageSize
	}
}

// Abort removes what the Writer has written, unless Commit has succeeded.
func (w *Writer) Abort() {
	if w.store != nil {
		_ = w.store.close(false)
		w.store = nil
	}
	if _, err := w.dir.root.Stat(nameOf(w.Version, manifestSuffix)); errors.Is(err, os.ErrNotExist) {
		_ = w.dir.root.Remove(nameOf(w.Version, pagesSuffix))
	}
}

// Commit writes the manifest for job, and then removes all versions but the last keep ones.
func (w *Writer) Commit(job *Job, keep int) (*Manifest, error) {
	s := w.store
	w.store = nil
	if err := cmp.Or(s.close(true), w.dir.sync()); err != nil {
		return nil, err
	}
	m := &Manifest{Job: *job, Keep: keep, Written: s.written}
	for i := range m.Processes {
		if p := &m.Processes[i]; p.Zombie == nil {
			p.Memory = spaceIn(w.spaces, p.Space).runs(maxAddress)
		}
	}
	for i := range m.Objects {
		o := &m.Objects[i]
		o.Pages = spaceIn(w.objects, o.ID()).runs(mem.Addr(o.Size))
	}
	for i := range m.Copies {
		m.Copies[i].Pages = spaceIn(w.objects, copyID(i)).runs(maxAddress)
	}
	m.Held = false
	index := map[uint32]uint32{} // the manifest lists only the blocks that it uses
	for _, runs := range m.allRuns() {
		for i, r := range *runs {
			if _, ok := index[r.Block]; !ok {
				index[r.Block], m.Blocks = uint32(len(m.Blocks)), append(m.Blocks, s.blocks[r.Block])
			}
			(*runs)[i].Block = index[r.Block]
		}
	}
	b, err := m.Encode()
	if err == nil {
		err = w.try(b)
	}
	if err == nil {
		err = w.dir.writeFile(nameOf(w.Version, manifestSuffix), b)
	}
	if err != nil {
		return nil, err
	}
	return m, w.dir.Prune(keep + w.Spare)
}

// try reads a manifest back. A version that cannot be used must not replace an earlier one.
func (w *Writer) try(manifest []byte) (err error) {
	r := &Reader{Version: w.Version, files: map[uint32]*os.File{}}
	defer r.Close()
	if r.Manifest, err = Decode(manifest); err != nil || w.Try == nil {
		return err
	}
	if err := r.open(w.dir); err != nil {
		return err
	}
	return w.Try(r)
}
