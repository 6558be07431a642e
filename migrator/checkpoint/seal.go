package checkpoint

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"mosix/internal/image"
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
// A restart ignores the copies in a Scratch that still exists.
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
			if !j.HasCopy(f.Path) || j.ScratchOf(f.Path) != nil && !slices.Contains(j.Rewritten(false), f.Path) {
				if err := f.seal(); err != nil {
					return err
				}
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

// Deleted ends the path that /proc shows for a file that has lost the name by which it was opened.
const Deleted = " (deleted)"

// findNames gives such files another name in the same directory. link and unlink, as in sem_open, leave one there.
func (j *Job) findNames() error {
	var rs image.Refusals
	find := func(path *Text, inode uint64, needed bool) {
		if !strings.HasSuffix(string(*path), Deleted) {
			return
		}
		dir := filepath.Dir(string(*path))
		entries, _ := os.ReadDir(dir) // refused below
		for _, e := range entries {
			if st, err := e.Info(); err == nil && st.Mode().IsRegular() && st.Sys().(*syscall.Stat_t).Ino == inode {
				*path = Text(filepath.Join(dir, e.Name()))
				return
			}
		}
		if needed {
			rs = append(rs, image.Refusal{What: "descriptor", Why: "It uses a file that has lost its name, and has another one elsewhere.", Evidence: string(*path)})
		}
	}
	for i := range j.Files {
		find(&j.Files[i].Path, j.Files[i].Inode, true)
	}
	for i := range j.Objects {
		if o := &j.Objects[i]; o.Use == Shared || o.Use == Library && o.Born != 0 {
			find(&o.Path, o.Inode, o.Use == Shared)
		}
	}
	if len(rs) > 0 {
		return &Failure{Text: "the job cannot be saved", Refusals: slices.Compact(rs)}
	}
	return nil
}

func (f *File) seal() error {
	var st syscall.Stat_t
	if err := syscall.Stat(string(f.Path), &st); err != nil || st.Ino != f.Inode {
		return fmt.Errorf("the job has %s open, but that path does not lead to its file here; try again if it was just renamed, or else use mosixctl redirect", f.Path)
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
	kern.SpareAtime(int(f.Fd()))
	st, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, st.Sys().(*syscall.Stat_t), nil
}
