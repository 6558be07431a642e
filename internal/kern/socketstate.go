package kern

import (
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// SocketState is the state of an IP socket or a Unix socket.
type SocketState struct {
	Domain, Type, Protocol int
	Own, Peer              syscall.Sockaddr // Peer is nil without a connection
	Backlog                int              // above 0 if it listens
	PeerInode, FileInode   uint32           // of a Unix socket: its other end, and the file with its name; or 0
	Shutdown               int              // of a Unix socket: 1 if it cannot receive, plus 2 if it cannot send
	Extras                 bool             // it has a filter, or has joined a multicast group
	Sent, Received         uint64           // of a TCP connection: bytes that were written, and that had arrived before Unread was read
	Unread                 []byte
	Datagrams              []Datagram
	// Busy says that something else is under way: a connection that was not accepted, bytes that have not
	// arrived, urgent data, an error or a descriptor.
	Busy bool
}

// Datagram is a message that waits in a socket.
type Datagram struct {
	From syscall.Sockaddr
	Data []byte
}

// StateOf returns the state of the socket f. It reads the waiting data only if all its users are frozen.
func StateOf(f *os.File, frozen bool) (s SocketState, err error) {
	cerr := control(f, func(fd int) {
		get := func(name int) int {
			n, e := unix.GetsockoptInt(fd, unix.SOL_SOCKET, name)
			err = errors.Join(err, e)
			return n
		}
		s.Domain, s.Type, s.Protocol = get(unix.SO_DOMAIN), get(unix.SO_TYPE), get(unix.SO_PROTOCOL)
		s.Own, _ = syscall.Getsockname(fd)
		s.Peer, _ = syscall.Getpeername(fd)
		if m := SocketOption(fd, unix.SOL_SOCKET, unix.SO_MEMINFO); len(m) > 4*unix.SK_MEMINFO_OPTMEM {
			s.Extras = binary.LittleEndian.Uint32(m[4*unix.SK_MEMINFO_OPTMEM:]) != 0
		}
		if s.Domain == unix.AF_UNIX {
			completeName(s.Own, unix.SYS_GETSOCKNAME, fd)
			completeName(s.Peer, unix.SYS_GETPEERNAME, fd)
			err = errors.Join(err, s.diagnose(fd))
		} else if tcp, e := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); e == nil && tcp.State == unix.BPF_TCP_LISTEN {
			s.Backlog, s.Busy = max(int(tcp.Sacked), 1), tcp.Unacked > 0 // a listener has these two in other fields
		} else if e == nil {
			s.Sent, s.Received = tcp.Bytes_sent-tcp.Bytes_retrans+uint64(tcp.Notsent_bytes), tcp.Bytes_received
			out, _ := unix.IoctlGetInt(fd, unix.SIOCOUTQNSD) // a connection always answers
			s.Busy = int32(out) > 0 || tcp.State == unix.BPF_TCP_SYN_SENT
		} else if out, e := unix.IoctlGetInt(fd, unix.SIOCOUTQ); e == nil { // the beginning of a datagram, after MSG_MORE
			s.Busy = int32(out) > 0
		}
		if frozen && s.Backlog == 0 && err == nil {
			err = s.peek(fd)
		}
	})
	return s, errors.Join(cerr, err)
}

// peek reads the waiting data, and leaves it in the socket.
func (s *SocketState) peek(fd int) error {
	const look = unix.MSG_PEEK | unix.MSG_DONTWAIT
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN | unix.POLLPRI | unix.POLLRDHUP}}
	if _, err := ready(p); err != nil || p[0].Revents&(unix.POLLIN|unix.POLLPRI|unix.POLLERR) == 0 {
		return err
	}
	// A look would clear the error, or move the program's own offset.
	if at, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEEK_OFF); err == nil && at >= 0 || p[0].Revents&(unix.POLLPRI|unix.POLLERR) != 0 {
		s.Busy = true
		return nil
	}
	in, _ := unix.IoctlGetInt(fd, unix.SIOCINQ) // fails if the socket has no queue
	if s.Type == unix.SOCK_STREAM {
		if s.Unread = make([]byte, int32(in)); len(s.Unread) > 0 {
			n, _, flags, _, _ := unix.Recvmsg(fd, s.Unread, nil, look) // n shows an error
			s.Busy = s.Busy || n != len(s.Unread) || flags&unix.MSG_CTRUNC != 0
		}
		return nil
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEEK_OFF, 0); err != nil {
		return err
	}
	for b, left := make([]byte, 1<<20), int(int32(in)); !s.Busy; {
		n, _, flags, from, err := syscall.Recvmsg(fd, b, nil, look)
		if err == unix.EAGAIN || n == 0 && left <= 0 && p[0].Revents&unix.POLLRDHUP != 0 {
			break
		}
		s.Busy, left = n <= 0 || flags&(unix.MSG_CTRUNC|unix.MSG_TRUNC) != 0, left-n
		s.Datagrams = append(s.Datagrams, Datagram{from, slices.Clone(b[:max(n, 0)])})
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PEEK_OFF, -1)
}

// diagnose adds what sock_diag(7) shows of a Unix socket.
func (s *SocketState) diagnose(socket int) error {
	const file, peer, queue, shutdown, headers = 1, 2, 4, 6, unix.SizeofNlMsghdr + 16
	var st unix.Stat_t
	if err := unix.Fstat(socket, &st); err != nil {
		return err
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	le, all := binary.LittleEndian, ^uint32(0)
	b, _ := binary.Append(nil, le, [...]uint32{40, unix.SOCK_DIAG_BY_FAMILY | unix.NLM_F_REQUEST<<16, 0, 0, unix.AF_UNIX, all, uint32(st.Ino), 1<<file | 1<<peer | 1<<queue, all, all}) // an array always fits
	if _, err := unix.Write(fd, b); err != nil {
		return err
	}
	b = make([]byte, 256)
	n, err := unix.Read(fd, b)
	if err != nil || n < headers || le.Uint16(b[4:]) == unix.NLMSG_ERROR {
		return errors.New("the kernel does not show the other end (CONFIG_UNIX_DIAG)")
	}
	listens := b[unix.SizeofNlMsghdr+2] == unix.BPF_TCP_LISTEN
	for b = b[headers:n]; len(b) >= 8; b = b[(le.Uint16(b)+3)&^3:] {
		switch attribute, first := le.Uint16(b[2:]), le.Uint32(b[4:]); {
		case attribute == file:
			s.FileInode = first
		case attribute == peer:
			s.PeerInode = first
		case attribute == shutdown:
			s.Shutdown = int(b[4])
		case attribute == queue && listens:
			s.Backlog, s.Busy = max(int(le.Uint32(b[8:])), 1), first > 0
		}
	}
	return nil
}
