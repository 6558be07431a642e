package procfs

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// mostKept limits the open files of an FS.
const mostKept = 16

// kept has files that stay open, because an open and a close cost more than the read of a small file.
type kept struct {
	mu   sync.Mutex
	open map[string]int // by path; nil after Close
}

// Keeping returns an FS for one process that is read very often, and executes no other program. Each read
// returns the present content. Only maps and files of one record, such as stat, may be read through it.
func (fs FS) Keeping() FS {
	fs.kept = &kept{open: map[string]int{}}
	return fs
}

// Close closes the files of a result of Keeping. Later reads open their files again.
func (fs FS) Close() {
	k := fs.kept
	k.mu.Lock()
	defer k.mu.Unlock()
	for path := range k.open {
		k.dropLocked(path)
	}
	k.open = nil
}

func (k *kept) dropLocked(path string) {
	_ = syscall.Close(k.open[path]) // it was only read
	delete(k.open, path)
}

// withFile is WithFile. k may be nil.
func (k *kept) withFile(path string, f func([]byte) error) error {
	if k == nil {
		return WithFile(path, f)
	}
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	if !k.read(path, buffer) { // a new thread may have the TID of one that has ended
		return WithFile(path, f)
	}
	return f(*buffer)
}

// read puts the content of a file into buffer, and reports whether it could.
func (k *kept) read(path string, buffer *[]byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	fd, ok := k.openLocked(path)
	if !ok {
		return false
	}
	inPieces := strings.HasSuffix(path, "maps")
	for b := (*buffer)[:0]; ; b = slices.Grow(b, 1) {
		n, err := syscall.Pread(fd, b[len(b):cap(b)], int64(len(b)))
		if err != nil {
			k.dropLocked(path)
			return false
		}
		b = b[:len(b)+n]
		if n == 0 || !inPieces && len(b) < cap(b) {
			*buffer = b
			return true
		}
	}
}

func (k *kept) openLocked(path string) (fd int, ok bool) {
	if fd, ok := k.open[path]; ok || k.open == nil {
		return fd, ok
	}
	fd, err := openRead(path)
	if err != nil {
		return 0, false
	}
	for other := range k.open {
		if len(k.open) < mostKept {
			break
		}
		k.dropLocked(other)
	}
	k.open[path] = fd
	return fd, true
}

// KnownMaps is the last reading of /proc/PID/maps.
type KnownMaps struct {
	Areas []Area
	text  []byte
}

// Update reads the file again, and parses it if its text has changed.
func (m *KnownMaps) Update(fs FS, pid int) (changed bool, err error) {
	err = fs.with(pid, func(text []byte) error {
		if bytes.Equal(text, m.text) {
			return nil
		}
		as, err := ParseMaps(text)
		if err == nil {
			m.Areas, m.text, changed = as, bytes.Clone(text), true
		}
		return err
	}, "maps")
	return changed, err
}
