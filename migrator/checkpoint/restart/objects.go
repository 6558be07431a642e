package restart

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/migrator/checkpoint"
)

// openObjects opens the files that the job maps. It takes an installed library if that has the saved content,
// and otherwise makes a file in memory.
func (f *files) openObjects() error {
	all := f.r.Objects
	f.objects = make([]int, len(all))
	mapped := f.mapped()
	differs := make([]atomic.Bool, len(all))
	var targets []checkpoint.Target
	for i := range all {
		o := &all[i]
		file, err := f.openObject(o)
		if file == nil {
			if differs[i].Store(true); o.Use == checkpoint.Shared {
				f.refuseMissing(f.path(o.Path), err)
			}
			continue
		}
		defer file.Close()
		if f.objects[i], err = f.own(kern.Fcntl(int(file.Fd()), syscall.F_DUPFD_CLOEXEC, 0)); err != nil {
			return err
		}
		if f.isWritten(o) || f.rehearsal || isDevZero(o) {
			continue
		}
		size, _ := file.Seek(0, io.SeekEnd)
		differs[i].Store(size != o.Size || !isZero(file, mem.Subtract(mem.Within(mapped[o.ID()], mem.Range{End: mem.Addr(size)}), o.Pages.Ranges())))
		targets = append(targets, checkpoint.Target{Runs: o.Pages, Put: func(at mem.Addr, b []byte) error {
			if !differs[i].Load() && !has(file, at, b[:min(int64(len(b)), o.Size-int64(at))]) {
				differs[i].Store(true)
			}
			return nil
		}})
	}
	if err := f.r.Load(targets...); err != nil {
		return err
	}
	var copies []int
	for i := range all {
		switch o := &all[i]; {
		case differs[i].Load() && f.objects[i] != 0 && (o.Use == checkpoint.Shared || o.Born != 0 && isSame(f.objects[i], o.Inode, o.Born)):
			f.refuseChanged(f.path(o.Path), "has changed since the checkpoint")
		case o.Use != checkpoint.Shared && differs[i].Load():
			copies = append(copies, i)
		}
	}
	if len(f.refusals) > 0 {
		return nil
	}
	err := f.makeObjects(copies, true)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = f.makeObjects(copies, false)
	}
	if err != nil {
		return err
	}
	f.readOnly = slices.Clone(f.objects)
	for i := range all {
		if all[i].Use != checkpoint.Library {
			if f.readOnly[i], err = f.own(syscall.Open(pathOf(f.objects[i]), syscall.O_RDONLY|syscall.O_CLOEXEC, 0)); err != nil {
				return err
			}
			kern.SpareAtime(f.readOnly[i])
		}
	}
	return nil
}

// isWritten reports whether the job writes the file o, so that a restart gives it its saved content in another way.
func (f *files) isWritten(o *checkpoint.Object) bool {
	return f.r.HasCopy(o.Path) || o.Use == checkpoint.Library &&
		slices.ContainsFunc(f.r.Files, func(x checkpoint.File) bool { return x.Path == o.Path && x.Appends() })
}

// mapped returns the parts of each object that the job maps.
func (f *files) mapped() map[image.Object][]mem.Range {
	out := map[image.Object][]mem.Range{}
	for i := range f.r.Processes {
		for _, a := range f.r.Processes[i].Areas() {
			out[a.Object] = mem.Add(out[a.Object], mem.Range{Start: mem.Addr(a.Offset), End: mem.Addr(a.Offset + a.Len())})
		}
	}
	return out
}

// isDevZero reports whether o stands for private mappings of /dev/zero. Unlike a file in memory, it has no end.
func isDevZero(o *checkpoint.Object) bool {
	return o.Use == checkpoint.Library && o.Path == "/dev/zero"
}

// isCache reports whether o is a cache of SSSD. The job gets a copy without a name; see checkpoint.IsSSSDCache.
func isCache(o checkpoint.Object) bool {
	return o.Use == checkpoint.Library && checkpoint.IsSSSDCache(o.Path)
}

// cacheOf returns the index of the object that is the file x and a cache, or checkpoint.None.
func (f *files) cacheOf(x *checkpoint.File) int {
	if x.Kind != checkpoint.Regular || x.Writes() {
		return checkpoint.None
	}
	return slices.IndexFunc(f.r.Objects, func(o checkpoint.Object) bool { return o.Path == x.Path && isCache(o) })
}

// openObject opens /dev/zero, or the regular file that is now at the path of o. It returns nil if there is none.
func (f *files) openObject(o *checkpoint.Object) (*os.File, error) {
	access := os.O_RDONLY
	switch o.Use {
	case checkpoint.Memory:
		return nil, nil
	case checkpoint.Shared:
		access = os.O_RDWR
		f.refuseInUse(o.Path)
	}
	if isCache(*o) {
		return nil, nil
	}
	if isDevZero(o) {
		return os.Open(string(o.Path))
	}
	path := f.path(o.Path)
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() {
		return nil, cmp.Or(err, error(syscall.EINVAL))
	}
	fd, err := f.openPath(path, access, o.Inode)
	if err != nil {
		return nil, err
	}
	kern.SpareAtime(fd)
	return os.NewFile(uintptr(fd), path), nil
}

// has reports whether file has the bytes want at an offset.
func has(file *os.File, at mem.Addr, want []byte) bool {
	var b [64 << 10]byte
	for piece := range slices.Chunk(want, len(b)) {
		if n, _ := file.ReadAt(b[:len(piece)], int64(at)); !bytes.Equal(b[:n], piece) {
			return false
		}
		at += mem.Addr(len(piece))
	}
	return true
}

// isZero reports whether file has only zeros in the ranges rs.
func isZero(file *os.File, rs []mem.Range) bool {
	zeros := make([]byte, 64<<10)
	for _, r := range rs {
		for at := r.Start; at < r.End; {
			data, _, found, err := kern.NextData(file, int64(at))
			if err == nil && !found {
				return true
			}
			if at = max(at, mem.Addr(data)); at >= r.End {
				break
			}
			n := min(mem.Addr(len(zeros)), r.End-at)
			if !has(file, at, zeros[:n]) {
				return false
			}
			at += n
		}
	}
	return true
}

// seal gives the memfds their seals, after the job has mapped them.
func (f *files) seal() error {
	for i, o := range f.r.Objects {
		if o.Use == checkpoint.Memory {
			if _, err := kern.Fcntl(f.objects[i], kern.AddSeals, *cmp.Or(o.Seals, new(kern.SealSeal))); err != nil && o.IsMemfd() {
				return fmt.Errorf("seal %s again: %w", o.Path, err)
			}
		}
	}
	return nil
}

// makeObjects makes the objects with these indices from their saved pages.
func (f *files) makeObjects(indices []int, inPlace bool) error {
	var targets []checkpoint.Target
	for _, i := range indices {
		o := &f.r.Objects[i]
		fd, err := f.own(f.newObject(i, inPlace))
		if err == nil {
			err = syscall.Ftruncate(fd, o.Size)
		}
		if f.objects[i] = fd; err == nil && o.Use == checkpoint.Library {
			f.objects[i], err = f.again(fd, syscall.O_RDONLY)
		}
		if err != nil {
			return fmt.Errorf("make %s again: %w", o.Path, err)
		}
		if f.rehearsal && o.Use == checkpoint.Memory {
			continue
		}
		targets = append(targets, checkpoint.Target{Runs: o.Pages, Put: func(at mem.Addr, b []byte) error {
			return writeSparse(fd, b[:min(int64(len(b)), o.Size-int64(at))], int64(at))
		}})
	}
	return f.r.Load(targets...)
}

// writeSparse leaves a hole for each page of zeros.
func writeSparse(fd int, b []byte, at int64) (err error) {
	from := 0
	for i := 0; i < len(b); i += mem.PageSize {
		if end := min(i+mem.PageSize, len(b)); allZero(b[i:end]) {
			err, from = cmp.Or(err, writeAt(fd, b[from:i], at+int64(from))), end
		}
	}
	return cmp.Or(err, writeAt(fd, b[from:], at+int64(from)))
}

// newObject returns an empty file for object i. With inPlace, an open file stays on its file system if that is possible.
func (f *files) newObject(i int, inPlace bool) (fd int, err error) {
	o := &f.r.Objects[i]
	dir, name := filepath.Split(f.path(o.Path))
	if n := slices.IndexFunc(f.r.Files, func(x checkpoint.File) bool { return x.Kind == checkpoint.Unnamed && x.Ref == i }); inPlace && n >= 0 && !o.IsMemfd() {
		flags := checkpoint.OTmpfile | syscall.O_RDWR | syscall.O_CLOEXEC
		if !strings.HasPrefix(name, "#") { // linkat can name only a file from O_TMPFILE
			flags |= syscall.O_EXCL
		}
		if f.asOwner(f.r.Files[n].Owner, func() (err error) { fd, err = syscall.Open(dir, flags, 0o600); return err }) == nil {
			return fd, nil
		}
	}
	name = strings.TrimPrefix(strings.TrimSuffix(string(o.Path), checkpoint.Deleted), "/memfd:")
	return kern.UnsealedMemfd(name[max(0, len(name)-200):])
}
