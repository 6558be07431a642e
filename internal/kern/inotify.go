package kern

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Inotify reports changes of files, names and mounts, but no store through a mapping. The kernel
// queues the event before the system call that caused it returns.
type Inotify struct {
	f       *os.File // inotify
	polls   []unix.PollFd
	scratch [4096]byte
}

// InotifyEvent is an event of inotify.
type InotifyEvent struct {
	WD   int32
	Mask uint32
	Name string // entry in the watched directory; "": the watched object itself
}

// Bits of InotifyEvent.Mask.
const (
	NamesChanged = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVED_FROM | unix.IN_MOVED_TO
	// NameEvents are all changes of an object's owner, permissions and names, and of the names in it.
	NameEvents   = NamesChanged | unix.IN_ATTRIB | unix.IN_DELETE_SELF | unix.IN_MOVE_SELF
	OneTimeSet   = unix.IN_ACCESS | unix.IN_MODIFY // utimensat reports these if it sets only one time
	FileModified = unix.IN_MODIFY
	FileWritten  = unix.IN_MODIFY | unix.IN_CLOSE_WRITE
	FileOpened   = unix.IN_OPEN
	FileVisited  = unix.IN_OPEN | unix.IN_ACCESS | unix.IN_ATTRIB | unix.IN_MOVE_SELF
	WatchEnded   = unix.IN_DELETE_SELF | unix.IN_MOVE_SELF | unix.IN_UNMOUNT | unix.IN_IGNORED
	EventsLost   = unix.IN_Q_OVERFLOW
)

// InotifyOpen creates an inotify instance. The kernel limits how many a user may have.
func InotifyOpen() (*Inotify, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("inotify_init1: %w; the limit is fs.inotify.max_user_instances", err)
	}
	return &Inotify{f: os.NewFile(uintptr(fd), "inotify"), polls: []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}}, nil
}

func (n *Inotify) fd() int { return int(n.polls[0].Fd) }

// Watch adds events to the watch on the object behind f, and returns its watch descriptor.
func (n *Inotify) Watch(f *os.File, events uint32) (int32, error) {
	wd, err := unix.InotifyAddWatch(n.fd(), fmt.Sprintf("/proc/thread-self/fd/%d", f.Fd()), events|unix.IN_MASK_ADD)
	if err != nil {
		return 0, fmt.Errorf("inotify_add_watch %s: %w; the limit is fs.inotify.max_user_watches", f.Name(), err)
	}
	return int32(wd), nil
}

// Forget removes the watch wd.
func (n *Inotify) Forget(wd int32) { _, _ = unix.InotifyRmWatch(n.fd(), uint32(wd)) }

// WatchMounts opens path, which must be /proc/PID/mountinfo. News then reports changes of these
// mounts until ForgetMounts is called.
func (n *Inotify) WatchMounts(path string) (fd int32, err error) {
	// Not an os.File: the runtime would poll it, and the kernel reports each change only once.
	got, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open %s: %w", path, err)
	}
	n.polls = append(n.polls, unix.PollFd{Fd: int32(got), Events: unix.POLLPRI})
	_, _ = unix.Poll(n.polls[len(n.polls)-1:], 0) // discards earlier events
	return int32(got), nil
}

// ForgetMounts ends a watch on mounts. fd is the result of WatchMounts.
func (n *Inotify) ForgetMounts(fd int32) {
	n.polls = slices.DeleteFunc(n.polls, func(p unix.PollFd) bool { return p.Fd == fd })
	unix.Close(int(fd))
}

// News calls take for each event since the last call, and reports whether mounts have changed. It
// does not block. Except for Wait, the methods of n must not be called concurrently.
func (n *Inotify) News(take func(InotifyEvent)) (mounts bool) {
	k, err := ready(n.polls)
	if err != nil || k == 0 {
		return false
	}
	for _, p := range n.polls[1:] {
		mounts = mounts || p.Revents != 0
	}
	if n.polls[0].Revents != 0 {
		n.read(take)
	}
	return mounts
}

func (n *Inotify) read(take func(InotifyEvent)) {
	b := n.scratch[:]
	for {
		k, err := unix.Read(n.fd(), b)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if k <= 0 {
			return
		}
		for at := 0; at+unix.SizeofInotifyEvent <= k; {
			e := b[at:]
			size := int(binary.LittleEndian.Uint32(e[12:]))
			name, _, _ := strings.Cut(string(e[unix.SizeofInotifyEvent:][:size]), "\x00")
			take(InotifyEvent{WD: int32(binary.LittleEndian.Uint32(e)), Mask: binary.LittleEndian.Uint32(e[4:]), Name: name})
			at += unix.SizeofInotifyEvent + size
		}
	}
}

// Wait calls take immediately, and again after each inotify event, until take returns true. Changes
// of mounts do not wake it.
func (n *Inotify) Wait(take func() bool) error {
	c, err := n.f.SyscallConn()
	if err != nil {
		return err
	}
	return c.Read(func(uintptr) bool { return take() })
}

// Close ends all watches.
func (n *Inotify) Close() error {
	for _, p := range n.polls[1:] {
		unix.Close(int(p.Fd))
	}
	return n.f.Close()
}
