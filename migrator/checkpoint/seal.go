package checkpoint

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"syscall"

	"mosix/internal/kern"
)

// How many bytes at each end of a file its fingerprint covers. That of a file that the job rewrites covers
// all of it, up to mostRewritten.
const (
	readEdge      = 64 << 10
	appendedEdge  = 16 << 20
	mostRewritten = 1 << 30
)

func (f *File) edge() int64 {
	switch {
	case f.Appends():
		return appendedEdge
	case f.Writes():
		return f.Size
	}
	return readEdge
}

// FullyCovered reports whether the fingerprint of f depends on all of its bytes.
func (f *File) FullyCovered() bool { return f.Size-f.edge() <= f.edge() }

// Fingerprint returns a checksum of the first f.Size bytes of file, which is the regular file f or a
// candidate for it. It returns "" if the file cannot be read, or is too large.
func (f *File) Fingerprint(file io.ReaderAt) string {
	edge := f.edge()
	if edge > mostRewritten {
		return ""
	}
	head := min(edge, f.Size)
	tail := max(head, f.Size-edge)
	h := sha256.New()
	n, err := io.Copy(h, io.MultiReader(io.NewSectionReader(file, 0, head), io.NewSectionReader(file, tail, f.Size-tail)))
	if err != nil || n != head+f.Size-tail {
		return ""
	}
	return hex.EncodeToString(h.Sum(nil))
}

// Seal completes a job that the agent has just described: it takes the fingerprints of its files. It also
// writes the file systems of its output to the disk, because a restarted job does not write that again.
func (j *Job) Seal() error {
	synced := map[uint64]bool{}
	sync := func(path Text) error {
		f, st, err := OpenExisting(string(path))
		if err != nil {
			return nil // a restart needs this file, and then says what is wrong with it
		}
		defer f.Close()
		if synced[st.Dev] {
			return nil
		}
		synced[st.Dev] = true
		return kern.SyncFileSystem(f)
	}
	var outputs []Text
	for i := range j.Files {
		if f := &j.Files[i]; f.Kind == Regular {
			if err := f.seal(); err != nil {
				return err
			}
			if f.Writes() {
				outputs = append(outputs, f.Path)
			}
		}
	}
	for _, p := range j.Processes {
		outputs = append(outputs, p.Directory)
	}
	for _, path := range outputs {
		if err := sync(path); err != nil {
			return fmt.Errorf("write the job's output near %s to the disk: %w", path, err)
		}
	}
	return nil
}

func (f *File) seal() error {
	var st syscall.Stat_t
	if err := syscall.Stat(string(f.Path), &st); err != nil || st.Ino != f.Inode {
		return fmt.Errorf("the job has %s open, but that path does not lead to its file any more; try again", f.Path)
	}
	file, _, err := OpenExisting(string(f.Path))
	if err != nil {
		return nil // it has no fingerprint, and counts as changed when its mtime changes
	}
	defer file.Close()
	f.Sum = f.Fingerprint(file)
	if syscall.Fstat(int(file.Fd()), &st) != nil || f.Writes() && !f.Appends() && !f.Untouched(&st) {
		f.Sum = "" // the job has already written on
	}
	return nil
}

// Untouched reports whether a file has the size and the mtime that f had.
func (f *File) Untouched(st *syscall.Stat_t) bool {
	return st.Size == f.Size && st.Mtim.Nano() == f.Mtime
}

// OpenExisting opens a file for reading. It does not wait if that is a FIFO.
func OpenExisting(path string) (*os.File, *syscall.Stat_t, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	if err != nil {
		return nil, nil, err
	}
	st, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, st.Sys().(*syscall.Stat_t), nil
}
