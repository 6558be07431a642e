package kern

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file reads the state of pipes and sockets without changing it, and makes descriptors with a given state.

// HangsUp reports whether the other end of the pipe or socket f is closed, and whether it will send no more.
func HangsUp(f *os.File) (closed, ended bool) {
	_ = control(f, func(fd int) {
		p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		if _, err := ready(p); err == nil {
			closed, ended = p[0].Revents&(unix.POLLHUP|unix.POLLERR) != 0, p[0].Revents&unix.POLLRDHUP != 0
		}
	})
	return closed, ended
}

// PeekPipe returns the unread bytes of a pipe, and leaves them there. f is its end for reading.
func PeekPipe(f *os.File) (b []byte, err error) {
	size, unread := PipeFill(f)
	if unread == 0 {
		return nil, nil
	}
	var p [2]int
	if err := unix.Pipe2(p[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
		return nil, err
	}
	defer unix.Close(p[0])
	defer unix.Close(p[1])
	if _, err = unix.FcntlInt(uintptr(p[1]), unix.F_SETPIPE_SZ, size); err != nil {
		return nil, err
	}
	_ = control(f, func(fd int) { _, err = unix.Tee(fd, p[1], unread, unix.SPLICE_F_NONBLOCK) })
	b = make([]byte, unread)
	if n, _ := unix.Read(p[0], b); n != unread {
		return nil, errors.Join(fmt.Errorf("got %d of the %d bytes in a pipe", n, unread), err)
	}
	return b, nil
}

// SocketState is the state of a TCP socket or a Unix socket.
type SocketState struct {
	Domain, Type, Protocol int
	Own, Peer              syscall.Sockaddr // Peer is nil without a connection
	Backlog                int              // above 0 if a TCP socket listens
	Unread                 []byte
	// Busy says that something is under way that Unread does not show: a connection that was not accepted,
	// bytes that have not arrived, a datagram or a descriptor.
	Busy bool
}

// StateOf returns the state of the socket f.
func StateOf(f *os.File) (s SocketState, err error) {
	cerr := control(f, func(fd int) {
		get := func(level, name int) int {
			n, e := unix.GetsockoptInt(fd, level, name)
			err = errors.Join(err, e)
			return n
		}
		s.Domain, s.Type, s.Protocol = get(unix.SOL_SOCKET, unix.SO_DOMAIN), get(unix.SOL_SOCKET, unix.SO_TYPE), get(unix.SOL_SOCKET, unix.SO_PROTOCOL)
		s.Own, _ = syscall.Getsockname(fd)
		s.Peer, _ = syscall.Getpeername(fd)
		if tcp, e := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); e == nil && tcp.State == unix.BPF_TCP_LISTEN {
			s.Backlog, s.Busy = max(int(tcp.Sacked), 1), tcp.Unacked > 0 // a listener has these two in other fields
			return
		} else if e == nil {
			out, _ := unix.IoctlGetInt(fd, unix.SIOCOUTQNSD) // on loopback, all that was sent has arrived
			s.Busy = int32(out) > 0
		}
		in, _ := unix.IoctlGetInt(fd, unix.SIOCINQ) // fails if the socket has no queue
		if s.Type != unix.SOCK_STREAM {
			p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN | unix.POLLRDHUP}}
			_, _ = ready(p)
			s.Busy = int32(in) > 0 || p[0].Revents == unix.POLLIN
		} else if int32(in) > 0 {
			s.Unread = make([]byte, int32(in))
			n, _, flags, _, _ := unix.Recvmsg(fd, s.Unread, nil, unix.MSG_PEEK|unix.MSG_DONTWAIT)
			s.Busy = s.Busy || n != len(s.Unread) || flags&unix.MSG_CTRUNC != 0
		}
	})
	return s, errors.Join(cerr, err)
}

// SocketOption returns an option of the socket f as setsockopt takes it, or nil if it is zero or unknown.
func SocketOption(f *os.File, level, name int) (value []byte) {
	_ = control(f, func(fd int) {
		if level == unix.SOL_SOCKET && (name == unix.SO_RCVTIMEO || name == unix.SO_SNDTIMEO) {
			if t, err := unix.GetsockoptTimeval(fd, level, name); err == nil && t.Nano() != 0 {
				value, _ = binary.Append(nil, binary.LittleEndian, t)
			}
		} else if n, err := unix.GetsockoptInt(fd, level, name); err == nil && n != 0 {
			value = binary.LittleEndian.AppendUint32(nil, uint32(n))
		}
	})
	return value
}

// UnixPeer returns the inode of the other end of the Unix socket with this inode, or 0 if that is closed.
// See sock_diag(7).
func UnixPeer(inode uint64) (uint64, error) {
	const showPeer, peerAttribute, headers = 4, 2, unix.SizeofNlMsghdr + 16
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	le, all := binary.LittleEndian, ^uint32(0)
	b, _ := binary.Append(nil, le, [...]uint32{40, unix.SOCK_DIAG_BY_FAMILY | unix.NLM_F_REQUEST<<16, 0, 0, unix.AF_UNIX, all, uint32(inode), showPeer, all, all})
	if _, err := unix.Write(fd, b); err != nil {
		return 0, err
	}
	b = make([]byte, 256)
	n, err := unix.Read(fd, b)
	if err != nil || n < headers || le.Uint16(b[4:]) == unix.NLMSG_ERROR {
		return 0, errors.New("the kernel does not show the other end (CONFIG_UNIX_DIAG)")
	}
	for b = b[headers:n]; len(b) >= 8; b = b[8:] { // each attribute has at most four bytes
		if le.Uint16(b[2:]) == peerAttribute {
			return uint64(le.Uint32(b[4:])), nil
		}
	}
	return 0, nil
}

// Eventfd returns a new eventfd with this count.
func Eventfd(count uint64, semaphore bool) (fd int, err error) {
	flags := unix.EFD_CLOEXEC | unix.EFD_NONBLOCK
	if semaphore {
		flags |= unix.EFD_SEMAPHORE
	}
	if fd, err = unix.Eventfd(0, flags); err == nil {
		_, err = unix.Write(fd, binary.LittleEndian.AppendUint64(nil, count))
	}
	return fd, err
}

// Signalfd returns a new signalfd for these signals.
func Signalfd(mask uint64) (int, error) {
	return unix.Signalfd(-1, &unix.Sigset_t{Val: [16]uint64{mask}}, unix.SFD_CLOEXEC)
}

// SyncFileSystem writes all changes of the file system of f to the disk.
func SyncFileSystem(f *os.File) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))) }

// BeginWriteback lets the disk write a part of f now, so that a later fsync has less to do.
func BeginWriteback(f *os.File, off, n int64) {
	_ = unix.SyncFileRange(int(f.Fd()), off, n, unix.SYNC_FILE_RANGE_WRITE) // only a hint
}

// Fcntl calls fcntl with a number as its argument.
func Fcntl(fd, command, arg int) (int, error) { return unix.FcntlInt(uintptr(fd), command, arg) }

// Commands of Fcntl for the seals of a memfd, and the seal that forbids further ones.
const GetSeals, AddSeals, SealSeal = unix.F_GET_SEALS, unix.F_ADD_SEALS, unix.F_SEAL_SEAL

// GrowingMemfd is like Memfd, but has no seals yet.
func GrowingMemfd(name string, size uint64) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, fmt.Errorf("memfd_create %s: %w", name, err)
	}
	f := os.NewFile(uintptr(fd), name)
	if err := f.Truncate(int64(size)); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
