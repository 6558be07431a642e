package kern

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Fanotify reports which processes read certain files. The kernel only queues these events, so no
// reader ever waits for this program.
type Fanotify struct {
	f       *os.File
	scratch [64 * unix.FAN_EVENT_METADATA_LEN]byte
}

// FileRead is an event of Fanotify. The kernel merges equal events that wait.
type FileRead struct {
	PID  int // 0 for a process outside the PID namespace of this program
	File Inode
}

// Inode identifies a file.
type Inode struct{ Dev, Number uint64 }

func inodeOf(fd int) (Inode, error) {
	var st unix.Stat_t
	err := unix.Fstat(fd, &st)
	return Inode{st.Dev, st.Ino}, err
}

// FanotifyOpen creates a fanotify group. It needs CAP_SYS_ADMIN in the first user namespace.
func FanotifyOpen() (*Fanotify, error) {
	fd, err := unix.FanotifyInit(unix.FAN_CLOEXEC|unix.FAN_NONBLOCK|unix.FAN_UNLIMITED_MARKS, unix.O_RDONLY|unix.O_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("fanotify_init: %w", err)
	}
	return &Fanotify{f: os.NewFile(uintptr(fd), "fanotify")}, nil
}

// Watch reports the reads of the file behind f, which may have O_PATH. A file in /proc must stay
// open: otherwise the kernel can give its name a new inode.
func (n *Fanotify) Watch(f *os.File) (Inode, error) {
	inode, err := inodeOf(int(f.Fd()))
	if err != nil {
		return Inode{}, err
	}
	return inode, n.mark(unix.FAN_MARK_ADD, f)
}

// Forget ends the watch of f.
func (n *Fanotify) Forget(f *os.File) {
	_ = n.mark(unix.FAN_MARK_REMOVE, f) // fails only if the watch has ended
}

func (n *Fanotify) mark(how uint, f *os.File) error {
	return WithNumber(n.f, func(fd int) error {
		return unix.FanotifyMark(fd, how, unix.FAN_ACCESS, unix.AT_FDCWD, fmt.Sprintf("/proc/thread-self/fd/%d", f.Fd()))
	})
}

// Next waits for events. It returns os.ErrClosed after Close. Each other error stands for one lost
// event, whose file the kernel could not open. Next must not be called concurrently.
func (n *Fanotify) Next() (reads []FileRead, err error) {
	size, err := n.f.Read(n.scratch[:])
	le := binary.LittleEndian
	for e := n.scratch[:size]; len(e) > 0; e = e[le.Uint32(e):] {
		fd, pid := int(int32(le.Uint32(e[16:]))), int(le.Uint32(e[20:]))
		if fd == unix.FAN_NOFD { // the queue has overflowed
			continue
		}
		inode, failure := inodeOf(fd)
		err = errors.Join(err, failure, unix.Close(fd))
		reads = append(reads, FileRead{pid, inode})
	}
	return reads, err
}

// Close ends all watches.
func (n *Fanotify) Close() error { return n.f.Close() }
