package sharers

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// The events that Watches knows. inotify and fanotify have the same values.
const (
	Access       = 0x1
	Modify       = 0x2
	CloseWrite   = 0x8
	CloseNoWrite = 0x10
	Open         = 0x20
)

// Watches says which files of one process are watched with inotify or fanotify. It lacks the watches of the
// caller, and of processes that the caller may not read. It is not for concurrent use.
type Watches struct {
	marks
	pid   int
	plain map[procfs.Dev]bool // see hasPlainDevice; nil until it is needed
}

// FindWatches searches all processes for watches. Paths and mounts are those that process pid sees.
func FindWatches(pid int) *Watches { return &Watches{marks: findMarks(), pid: pid} }

// Renew searches again, and returns true. If such searches have used up their time, it takes the result of the last one.
func (w *Watches) Renew() (fresh bool) {
	w.marks, fresh = findMarksIfCheap(0)
	if fresh {
		w.plain = nil
	}
	return fresh
}

// Any reports whether any file is watched for one of the events.
func (w *Watches) Any(events uint64) bool { return w.events&events != 0 }

// layeredTypes lists the file systems on which stat can show another device than a watch does.
var layeredTypes = []string{"btrfs", "bcachefs", "overlay", "ecryptfs"}

// hasPlainDevice reports whether each watch of f, or of its directory, shows the device of f.
func (w *Watches) hasPlainDevice(f kern.FileFacts) bool {
	if w.plain == nil {
		w.plain = map[procfs.Dev]bool{}
		mounts, _ := procfs.Default.Mounts(w.pid) // without them, only inodes are compared
		for _, m := range mounts {
			w.plain[m.Dev] = !slices.Contains(layeredTypes, m.FSType)
		}
	}
	return w.plain[FileOf(f).dev]
}

// Near reports whether f may be watched for one of the events. It looks only at the device of f.
func (w *Watches) Near(f kern.FileFacts, events uint64) bool {
	if !w.Any(events) {
		return false
	}
	ofMounts := w.byDevice[procfs.Dev{}]
	return (w.byDevice[FileOf(f).dev]|ofMounts)&events != 0 || !w.hasPlainDevice(f)
}

// Of returns a process that gets one of the events of an open file. link is a link to the file in /proc.
// A watch of its directory, mount or file system counts too.
func (w *Watches) Of(link string, events uint64) (pid int, _ Answer) {
	if !w.Any(events) {
		return 0, Alone
	}
	f, err := kern.Cached(link)
	if isDenied(err) { // a user's FUSE mount shows root only its device
		f, err = kern.DeviceOnly(link)
		if err == nil && w.Near(f, events) {
			return 0, Unknown
		}
	}
	if err != nil {
		return 0, Unknown
	}
	if !w.Near(f, events) {
		return 0, Alone
	}
	path, err := os.Readlink(link)
	if err != nil {
		return 0, Unknown
	}
	inodes := []uint64{f.Inode, procfs.WholeMount}
	plain, answer := true, Alone
	if strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "/memfd:") {
		plain = w.hasPlainDevice(f)
		dirs := w.directoriesOf(path, f)
		inodes = append(inodes, dirs...)
		if len(dirs) == 0 && f.Nlink > 0 {
			answer = Unknown
		}
	}
	for _, inode := range inodes {
		for _, m := range w.byInode[inode] {
			if m.Events&events != 0 && m.reaches(f, plain) {
				return m.pid, Shared
			}
		}
	}
	return 0, answer
}

// directoriesOf returns the inodes that may be the directory of f. Its path in /proc starts at the caller's root
// after a chroot, and if a container has inherited f.
func (w *Watches) directoriesOf(path string, f kern.FileFacts) (inodes []uint64) {
	for _, root := range []string{procfs.Default.Path(w.pid, "root"), ""} {
		dir, err := kern.Cached(root + filepath.Dir(path))
		if err != nil {
			continue
		}
		inodes = append(inodes, dir.Inode)
		if dir.Mount == f.Mount {
			break
		}
	}
	return inodes
}

// reaches reports whether m may be on the mount or the file system of f.
func (m mark) reaches(f kern.FileFacts, plain bool) bool {
	if m.Mount != 0 {
		return m.Mount == f.Mount
	}
	return !plain || m.Dev == FileOf(f).dev
}
