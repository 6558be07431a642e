package checkpoint

import (
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/wire"
)

// MaxCopy is the size of the largest file that a checkpoint has. The job stands still while it is read.
const MaxCopy = 1 << 30

// MtimeTick is how long a job must stand still after a write. A restart trusts an unchanged mtime, so the next write
// must get another one.
const MtimeTick = 10 * time.Millisecond

// Copy is the content of a file that the job writes, or that is in a Folder.
type Copy struct {
	Path  Text   `json:"path"`
	Inode uint64 `json:"inode"`
	Born  int64  `json:"born_ns"`
	Size  int64  `json:"size"`
	Mtime int64  `json:"mtime_ns"`
	Owner Owner  `json:"owner"`
	Pages Runs   `json:"pages,omitempty"` // all of them
	Spare bool   `json:"spare,omitempty"` // see AddSpares
}

// copyID returns the name under which a stream carries Job.Copies[i].
func copyID(i int) image.Object { return image.Object{Dev: ^uint64(0), Inode: uint64(i)} }

// Rewritten returns the files that the job may change in the middle. With appended, it adds the other ones that it writes.
func (j *Job) Rewritten(appended bool) (paths []Text) {
	for _, f := range j.Files {
		if f.Kind == Regular && f.Writes() && (appended || !f.Appends()) && f.Size <= MaxCopy {
			paths = append(paths, f.Path)
		}
	}
	for _, o := range j.Objects {
		if o.Use == Shared && o.Size <= MaxCopy {
			paths = append(paths, o.Path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// Uncopied returns a file that the job rewrites, but of which j has no copy; or "".
func (j *Job) Uncopied() Text {
	for _, f := range j.Files {
		if f.Kind == Regular && f.Writes() && !f.Appends() && !j.HasCopy(f.Path) {
			return f.Path
		}
	}
	for _, o := range j.Objects {
		if o.Use == Shared && !j.HasCopy(o.Path) {
			return o.Path
		}
	}
	return ""
}

// IsContested reports whether the job writes f without O_APPEND, beside another process.
func (j *Job) IsContested(f File) bool {
	return f.Writes() && f.Flags&syscall.O_APPEND == 0 && slices.Contains(j.Crowded, f.Path)
}

// HasCopy reports whether j has the content of a file.
func (j *Job) HasCopy(path Text) bool {
	return slices.ContainsFunc(j.Copies, func(c Copy) bool { return c.Path == path })
}

// AddCopies passes the files of Rewritten to take, if the agent holds the job.
func (j *Job) AddCopies(appended bool, take func(Frame) error) error {
	if err := j.findNames(); err != nil || !j.Held {
		return err
	}
	for _, path := range j.Rewritten(appended) {
		if err := j.addCopy(path, func(inode uint64) bool { return j.Uses(path, inode) }, take); err != nil {
			return fmt.Errorf("copy %s: %w", path, err)
		}
	}
	return nil
}

// Uses reports whether the job has a file open or mapped.
func (j *Job) Uses(path Text, inode uint64) bool {
	return slices.ContainsFunc(j.Files, func(f File) bool { return f.Path == path && f.Inode == inode }) ||
		slices.ContainsFunc(j.Objects, func(o Object) bool { return o.Path == path && o.Inode == inode })
}

// addCopy reads only the job's own file. If root saves the job, its user must not get another one by changing the path.
func (j *Job) addCopy(path Text, isOwn func(inode uint64) bool, take func(Frame) error) error {
	fd, err := kern.OpenDirectly(string(path), syscall.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY|syscall.O_CLOEXEC)
	if err != nil {
		return nil // the job may only write it; see Uncopied
	}
	kern.SpareAtime(fd)
	file := os.NewFile(uintptr(fd), string(path))
	defer file.Close()
	var st syscall.Stat_t
	if err := syscall.Fstat(fd, &st); err != nil || st.Size > MaxCopy || !isOwn(st.Ino) {
		return err
	}
	facts, err := kern.CachedOf(file)
	b := make([]byte, min(blockPages*mem.PageSize, st.Size))
	for at := int64(0); at < st.Size && err == nil; at += int64(len(b)) {
		piece := b[:min(int64(len(b)), st.Size-at)]
		var n int
		if n, err = file.ReadAt(piece, at); err == io.EOF && !j.Uses(path, st.Ino) { // another program is rewriting it
			clear(piece[n:])
			err = nil
		}
		if err == nil {
			err = take(Frame{fileFrame, wire.Encode(wire.FileBody{Object: copyID(len(j.Copies)), Size: uint64(st.Size), Offset: uint64(at), Data: piece})})
		}
	}
	j.Copies = append(j.Copies, Copy{Path: path, Inode: st.Ino, Born: facts.Born, Size: st.Size, Mtime: st.Mtim.Nano(), Owner: Owner{st.Uid, st.Gid, st.Mode &^ syscall.S_IFMT}})
	return err
}
