package kern

import (
	"encoding/binary"
	"errors"

	"golang.org/x/sys/unix"
)

// Parked has copies of descriptors that wait in a Unix socket (SCM_RIGHTS). They are plain numbers,
// because an os.File could change the flags of the open file.
type Parked struct {
	FDs  []int // those of the first message that has any
	Peer int   // the user that has made the other end of the socket; -1 if there is none
	all  []int
}

// PeekParked looks into the socket fd of process pid with MSG_PEEK, which leaves the message in its queue.
// inode identifies the socket. The caller must call Close, also after an error. A user can make both wait,
// for example with a file on FUSE.
func PeekParked(pid, fd int, inode uint64) (*Parked, error) {
	p := &Parked{Peer: -1}
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return p, err
	}
	p.all = append(p.all, pidfd)
	socket, err := unix.PidfdGetfd(pidfd, fd, 0)
	if err != nil {
		return p, err
	}
	p.all = append(p.all, socket)
	facts, err := cached(socket, "", unix.AT_EMPTY_PATH)
	if err != nil || !facts.IsSocket() || facts.Inode != inode {
		return p, errors.New("the socket was replaced")
	}
	p.Peer = peerOf(socket)
	if peekLeavesTrace(socket) {
		return p, errors.New("a peek would change the socket")
	}
	return p, p.peek(socket)
}

func peerOf(socket int) int {
	if _, err := unix.Getpeername(socket); err != nil { // SO_PEERCRED of a listener shows its own user
		return -1
	}
	cred, err := unix.GetsockoptUcred(socket, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil || int32(cred.Uid) == -1 {
		return -1
	}
	return int(cred.Uid)
}

// peekLeavesTrace reports whether MSG_PEEK would advance SO_PEEK_OFF, or take a pending error.
func peekLeavesTrace(socket int) bool {
	offset, err := unix.GetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_PEEK_OFF)
	if err != nil || offset >= 0 {
		return true
	}
	polls := []unix.PollFd{{Fd: int32(socket), Events: unix.POLLIN}}
	_, err = unix.Poll(polls, 0)
	return err != nil || polls[0].Revents&unix.POLLERR != 0
}

func (p *Parked) peek(socket int) error {
	data := make([]byte, 16<<10) // in a stream, plain bytes can precede the descriptors
	control := make([]byte, 4<<10)
	_, n, _, _, err := unix.Recvmsg(socket, data, control, unix.MSG_PEEK|unix.MSG_DONTWAIT|unix.MSG_CMSG_CLOEXEC)
	clear(data)
	if err != nil {
		return err
	}
	messages, err := unix.ParseSocketControlMessage(control[:n])
	for _, m := range messages {
		if fds, err := unix.ParseUnixRights(&m); err == nil {
			p.FDs = append(p.FDs, fds...)
			p.all = append(p.all, fds...)
		} else if m.Header.Type == unix.SCM_PIDFD && len(m.Data) == 4 {
			p.all = append(p.all, int(int32(binary.NativeEndian.Uint32(m.Data))))
		}
	}
	return err
}

// Close closes the copies.
func (p *Parked) Close() {
	for _, fd := range p.all {
		_ = unix.Close(fd) // nothing was written
	}
}
