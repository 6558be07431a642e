package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/samefile"
	"mosix/internal/sharers"
	"mosix/internal/wire"
	"mosix/migrator/pages"
)

// objects sends the content of the files and other objects that one process maps.
type objects struct {
	pid  int
	mem  *os.File
	src  *pages.Source
	seen objectSet
	left uint64 // bytes that the last call of send has left for the cut
}

// objectSet holds the objects that the processes of a family map.
type objectSet map[image.Object]*object

type object struct {
	f     *os.File // from kern.Handle; nil if the object is no regular file: it is then read from process memory
	zeros bool     // it is /dev/zero. What a mapping shows is private to that mapping, and travels as pages
	open  bool     // f was replaced by a descriptor that can read
	holes bool     // f is sparse and on tmpfs, where a read through a mapping fills the holes
	path  string   // path of f
	size  uint64
	sent  []mem.Range // ranges of the object that were sent; ascending
	stamp stamp       // the file's stamp before the first range was sent
	data  []mem.Range // ranges that may be non-zero at the target; ascending
}

// stamp is the samefile.Stamp of a file, with the time at which it was taken.
type stamp struct {
	samefile.Stamp
	at time.Time
}

func stampOf(f *os.File) (stamp, error) {
	now := time.Now()
	s, err := samefile.StampOf(f)
	return stamp{s, now}, err
}

// changed reports whether the file may have changed since s was taken.
func (s stamp) changed(now stamp) bool {
	return s.Stamp != now.Stamp || max(s.Mtime, s.Ctime) > s.at.Add(-samefile.Settled).UnixNano()
}

// markChanged runs when all processes are stopped. It marks the files that may have changed since
// parts of them were sent, so that send sends these parts again.
func (o *objects) markChanged(sink Sink, as []image.Area) error {
	mapped := objectSet{}
	for _, a := range as {
		if x := o.seen[a.Object]; a.File && x != nil && (!a.Shared || a.Fixed()) {
			mapped[a.Object] = x
		}
	}
	stamps, err := mapped.stamps()
	if err != nil {
		return err
	}
	for object, now := range stamps {
		x := mapped[object]
		if !x.stamp.changed(now) {
			continue
		}
		x.sent, x.stamp = nil, now
		// The stopped family cannot write the file, so sending it once more is enough.
		x.stamp.at = now.at.Add(samefile.Settled)
		if size := uint64(now.Size); size != x.size {
			x.size = size
			if err := sink.File(wire.FileBody{Object: object, Size: x.size}); err != nil {
				return err
			}
		}
	}
	return nil
}

// changed reports whether a file has changed since parts of it were sent.
func (s objectSet) changed() bool {
	sent := maps.Clone(s)
	maps.DeleteFunc(sent, func(_ image.Object, x *object) bool { return len(x.sent) == 0 })
	stamps, err := sent.stamps()
	for object, now := range stamps {
		if now.Stamp != s[object].stamp.Stamp {
			return true
		}
	}
	return err != nil
}

// stamps returns the present stamp of each file in s.
func (s objectSet) stamps() (map[image.Object]stamp, error) {
	stamps := map[image.Object]stamp{}
	err := eachInTime(slices.Collect(maps.Keys(s)), func(o image.Object) string { return s[o].path }, func(o image.Object) (err error) {
		if f := s[o].f; f != nil {
			stamps[o], err = stampOf(f)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return stamps, nil
}

// objectFrame is the size of one read from an object. objectPiece is the most data in one File
// frame. Both are in bytes.
const (
	objectFrame = 1 << 20
	objectPiece = 64 << 10
)

// sendSizes sends the size of each new object of member n, before the areas that map it.
func (o *objects) sendSizes(sink Sink, n int, as []image.Area) error {
	if err := sink.Member(n); err != nil {
		return err
	}
	opened, err := o.openNew(as)
	defer opened.close()
	if err != nil {
		return err
	}
	for _, a := range as {
		if !a.File {
			continue
		}
		x := o.seen[a.Object]
		if x == nil {
			if x = opened[a.Object]; x == nil {
				continue // the area is gone; the next round sees what replaced it
			}
			o.seen[a.Object] = x
			delete(opened, a.Object)
		} else if x.f != nil || x.size >= a.Offset+a.Len() {
			continue
		}
		if x.f == nil {
			x.size = max(x.size, a.Offset+a.Len())
		}
		if err := sink.File(wire.FileBody{Object: a.Object, Size: x.size}); err != nil {
			return err
		}
	}
	return nil
}

// openNew opens the objects of the areas as that o has not seen. The caller closes them, also after an error.
func (o *objects) openNew(as []image.Area) (objectSet, error) {
	opened := objectSet{}
	unseen := slices.DeleteFunc(slices.Clone(as), func(a image.Area) bool { return !a.File || o.seen[a.Object] != nil })
	err := eachInTime(unseen, func(a image.Area) string { return a.Name }, func(a image.Area) error {
		if opened[a.Object] != nil {
			return nil
		}
		x, err := o.open(a)
		if x != nil {
			opened[a.Object] = x
		}
		return err
	})
	if errors.Is(err, kern.ErrNoAnswer) {
		return nil, err // opened is still in use, so the garbage collector must close its files
	}
	return opened, err
}

// open returns the object that area a maps, or nil if the area is gone.
func (o *objects) open(a image.Area) (*object, error) {
	path := procfs.Default.MapFile(o.pid, a.Range)
	f, err := kern.Handle(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, nil
	case errors.Is(err, os.ErrPermission):
		return &object{}, nil
	case err != nil:
		return nil, err
	}
	var st syscall.Stat_t
	var fs syscall.Statfs_t
	x := &object{f: f}
	if x.stamp, err = stampOf(f); err == nil {
		err = os.NewSyscallError("fstat", syscall.Fstat(int(f.Fd()), &st))
	}
	if err != nil || st.Mode&syscall.S_IFMT != syscall.S_IFREG { // opening a device can have side effects
		const devZero = 1<<8 | 5
		return &object{zeros: st.Mode&syscall.S_IFMT == syscall.S_IFCHR && st.Rdev == devZero}, errors.Join(err, f.Close())
	}
	if kern.IsSparse(&st) { // on NFS, each fstatfs asks the server
		x.holes = syscall.Fstatfs(int(f.Fd()), &fs) == nil && kern.FillsHoles(fs.Type, &st)
	}
	x.size = uint64(x.stamp.Size)
	x.path, _ = os.Readlink(path) // empty if the area has just gone
	return x, nil
}

// mapped returns the object that area a maps, and the mapped part of it. x is nil if a maps none, or
// /dev/zero, or writable shared memory, which travels as pages.
func (o *objects) mapped(a image.Area) (x *object, in mem.Range) {
	if x = o.seen[a.Object]; !a.File || isCommon(a) || x == nil || x.zeros {
		return nil, in
	}
	return x, mem.Range{Start: mem.Addr(a.Offset), End: min(mem.Addr(a.Offset+a.Len()), mem.Addr(x.size))}
}

// lacking returns how many bytes of the mapped objects were not sent yet.
func (o *objects) lacking(as []image.Area) (bytes uint64) {
	for _, a := range as {
		if x, in := o.mapped(a); x != nil {
			bytes += mem.Bytes(mem.Subtract([]mem.Range{in}, x.sent))
		}
	}
	return bytes
}

// send sends the parts of objects that are mapped by the areas in as and that the target lacks.
// Until the process is stopped, it leaves out up to room bytes that it can read without opening
// their files. Each range counts as at least objectPiece.
func (o *objects) send(sink Sink, as []image.Area, stopped bool, room uint64) error {
	data := map[*object][]mem.Range{}
	o.left = 0
	for _, a := range as {
		x, in := o.mapped(a)
		if x == nil {
			continue
		}
		for _, r := range mem.Subtract([]mem.Range{in}, x.sent) {
			at := a.Start + (r.Start - in.Start)
			parts, read := []mem.Range{r}, func(b []byte, off mem.Addr) error { return o.readPages(b, at+(off-r.Start), stopped) }
			var quiet []byte
			// The loader has written to the data of a program or library, so its file must be opened.
			if x.f != nil && !x.open && !x.holes && a.Prot&abi.ProtExec == 0 && r.Len() <= room {
				if room -= min(room, max(r.Len(), objectPiece)); !stopped {
					o.left += r.Len()
					continue
				}
				var err error
				if quiet, err = inTime(func() ([]byte, error) {
					return o.src.FileBytes(a, mem.Range{Start: at, End: at + mem.Addr(r.Len())}), nil
				}); err != nil {
					return fmt.Errorf("%s: %w", a.Name, err)
				}
			}
			switch {
			case quiet != nil:
				read = func(b []byte, off mem.Addr) error { copy(b, quiet[off-r.Start:]); return nil }
			case x.f != nil:
				if _, ok := data[x]; !ok {
					var err error
					if data[x], err = x.openData(o.pid, as, a.Object); err != nil {
						return err
					}
				}
				// Holes are not read, except where the target has older data.
				parts = mem.Normalize(append(mem.Within(data[x], r), mem.Within(x.data, r)...))
				read = x.readFile
			}
			switch err := x.sendParts(sink, a, parts, read); {
			case err == nil:
				x.sent = mem.Add(x.sent, r)
			case stopped || !errors.Is(err, errShrunk): // otherwise the cut finds the new size, and sends r again
				return err
			}
		}
	}
	return nil
}

// openData makes x.f readable, and returns the ranges of the file that are no holes. x is the object o of process pid.
func (x *object) openData(pid int, as []image.Area, o image.Object) ([]mem.Range, error) {
	if !x.open {
		if err := x.refuseWatched(pid, as, o); err != nil {
			return nil, err
		}
		handle := x.f
		f, err := inTime(func() (*os.File, error) { return procfs.Default.ReopenFor(pid, handle) })
		if err != nil {
			return nil, fmt.Errorf("%s: %w", x.path, err)
		}
		x.f.Close()
		x.f, x.open = f, true
	}
	return inTime(func() ([]mem.Range, error) { return dataIn(x.f), nil })
}

// refuseWatched returns a WatchedError if a process would notice that this agent opens the file of object
// o. The search is too slow for programs, libraries and the files of the system.
func (x *object) refuseWatched(pid int, as []image.Area, o image.Object) error {
	if samefile.Shared(x.path) || slices.ContainsFunc(as, func(a image.Area) bool { return a.Object == o && a.Prot&abi.ProtExec != 0 }) {
		return nil
	}
	watcher, answer := watcherOf(pid, fmt.Sprint("/proc/self/fd/", x.f.Fd()))
	if answer != sharers.Alone {
		return &WatchedError{watcher, x.path}
	}
	return nil
}

// watcherOf returns a process that would notice a reader of a file of process pid. link is a link to it in /proc.
func watcherOf(pid int, link string) (int, sharers.Answer) {
	return sharers.FindWatches(pid).Of(link, sharers.Open|sharers.Access|sharers.CloseNoWrite)
}

// sendParts sends ranges of the object of area a. read fills a buffer from an offset. sendParts skips
// zeros, except where the target has older data.
func (x *object) sendParts(sink Sink, a image.Area, parts []mem.Range, read func([]byte, mem.Addr) error) error {
	buf := make([]byte, min(objectFrame, mem.Bytes(parts)))
	for _, p := range parts {
		for at := p.Start; at < p.End; at += mem.Addr(len(buf)) {
			b, from := buf[:min(uint64(len(buf)), uint64(p.End-at))], at
			if _, err := inTime(func() ([]byte, error) { return b, read(b, from) }); err != nil {
				return fmt.Errorf("read %s at offset %d: %w", a.Name, uint64(from), err)
			}
			for i := 0; i < len(b); i += objectPiece {
				piece := b[i:min(i+objectPiece, len(b))]
				in := mem.Range{Start: at + mem.Addr(i), End: at + mem.Addr(i+len(piece))}
				if allZero(piece) && len(mem.Within(x.data, in)) == 0 {
					continue
				}
				if err := sink.File(wire.FileBody{Object: a.Object, Size: x.size, Offset: uint64(in.Start), Data: piece}); err != nil {
					return err
				}
				x.data = mem.Add(x.data, in)
			}
		}
	}
	return nil
}

// errShrunk says that a file or a mapping ends before the part that must be sent.
var errShrunk = errors.New("it has become shorter; try again")

// readFile fills b from an offset of the file.
func (x *object) readFile(b []byte, off mem.Addr) error {
	var failure *os.PathError // it names the file by the agent's descriptor
	switch _, err := x.f.ReadAt(b, int64(off)); {
	case errors.Is(err, io.EOF):
		return errShrunk
	case errors.As(err, &failure):
		return fmt.Errorf("%w; try again when its disk or file server works", failure.Err)
	default:
		return err
	}
}

// readPages fills b with memory of the process. Pages without content become zeros if it is stopped.
func (o *objects) readPages(b []byte, at mem.Addr, stopped bool) error {
	var unread []mem.Range
	for p := range slices.Chunk(b, mem.PageSize) {
		if _, err := o.mem.ReadAt(p, int64(at)); err != nil {
			clear(p)
			unread = append(unread, mem.Range{Start: at, End: at + mem.PageSize})
		}
		at += mem.PageSize
	}
	if len(unread) > 0 && !stopped {
		return errShrunk
	}
	return pages.CheckSkipped(o.pid, unread)
}

func (s objectSet) close() {
	if len(s) == 0 {
		return
	}
	_ = kern.InTime(100*time.Millisecond, func() { // a server that hangs delays only this goroutine
		for _, x := range s {
			x.f.Close() // f may be nil
		}
	})
}

var zeros [objectPiece]byte

func allZero(b []byte) bool { return bytes.Equal(b, zeros[:len(b)]) }
