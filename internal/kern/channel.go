package kern

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Channel is one direction of a pipe or of a stream socket, as one of its ends shows it.
type Channel struct {
	Name  string // equal at both ends; empty if there is no such direction
	Ready bool   // at the reading end: it is empty and open; at the writing end: it takes data
	Bytes uint64 // bytes that have passed this end, if it is a TCP socket
}

// ChannelsOf returns the channel from which f reads, and the one to which it writes. f must be a
// pipe, a FIFO, a Unix stream socket or a TCP socket. Both names are empty for other files, and if
// a read or write of f does more than to wait and to copy bytes.
func ChannelsOf(f *os.File) (in, out Channel) {
	_ = control(f, func(fd int) {
		var st unix.Statx_t
		flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
		if err != nil || flags&(unix.O_NONBLOCK|unix.O_ASYNC|unix.O_DIRECT|unix.O_PATH) != 0 ||
			unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE|unix.STATX_INO, &st) != nil {
			return
		}
		switch st.Mode & unix.S_IFMT {
		case unix.S_IFIFO:
			name := fmt.Sprint("pipe ", st.Dev_major, st.Dev_minor, st.Ino)
			if flags&unix.O_ACCMODE != unix.O_WRONLY {
				in = Channel{Name: name, Ready: true}
			}
			if flags&unix.O_ACCMODE != unix.O_RDONLY {
				out = Channel{Name: name, Ready: true}
			}
		case unix.S_IFSOCK:
			in, out = socketChannels(fd, st.Ino)
		default:
			return
		}
		p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN | unix.POLLPRI | unix.POLLRDHUP | unix.POLLOUT}}
		_, err = ready(p)
		in.Ready = in.Ready && err == nil && p[0].Revents&^unix.POLLOUT == 0
		out.Ready = out.Ready && err == nil && p[0].Revents&(unix.POLLOUT|unix.POLLERR|unix.POLLHUP) == unix.POLLOUT
	})
	return in, out
}

func socketChannels(fd int, inode uint64) (in, out Channel) {
	is := func(option, want int) bool {
		v, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, option)
		return err == nil && v == want
	}
	switch {
	case !is(unix.SO_TYPE, unix.SOCK_STREAM) || !is(unix.SO_RCVLOWAT, 1):
	case is(unix.SO_DOMAIN, unix.AF_UNIX):
		if peer := unixPeer(uint32(inode)); peer != 0 {
			return Channel{Name: fmt.Sprint("unix ", inode), Ready: true}, Channel{Name: fmt.Sprint("unix ", peer), Ready: true}
		}
	case is(unix.SO_PROTOCOL, unix.IPPROTO_TCP):
		return tcpChannels(fd)
	}
	return in, out
}

// unixPeer returns the inode number of the peer of a Unix socket, by sock_diag(7). It returns 0 if
// there is no peer, or if the socket belongs to another network namespace.
func unixPeer(inode uint32) uint32 {
	const showPeer, attrPeer, requestSize, answerSize = 4, 2, 24, 16 // linux/unix_diag.h
	s, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0
	}
	defer unix.Close(s)
	b, _ := binary.Append(nil, binary.LittleEndian, struct {
		Head                        unix.NlMsghdr
		Family, States, Inode, Show uint32
		Cookie                      uint64
	}{unix.NlMsghdr{Len: unix.SizeofNlMsghdr + requestSize, Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST},
		unix.AF_UNIX, ^uint32(0), inode, showPeer, ^uint64(0)})
	if _, err := unix.Write(s, b); err != nil {
		return 0
	}
	b = make([]byte, 256)
	const attr = unix.SizeofNlMsghdr + answerSize // the peer is the first attribute
	le := binary.LittleEndian
	if n, err := unix.Read(s, b); err != nil || n < attr+8 || le.Uint16(b[4:]) != unix.SOCK_DIAG_BY_FAMILY || le.Uint16(b[attr+2:]) != attrPeer {
		return 0
	}
	return le.Uint32(b[attr+4:])
}

// tcpChannels describes a TCP socket whose peer is on this machine.
func tcpChannels(fd int) (in, out Channel) {
	own, peer := addrPort(unix.Getsockname(fd)), addrPort(unix.Getpeername(fd))
	if !peer.IsValid() || peer.Addr() != own.Addr() && !peer.Addr().IsLoopback() {
		return in, out
	}
	space, err := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	info, err2 := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	layer, err3 := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_ULP) // such as TLS in the kernel
	if err != nil || err2 != nil || err3 != nil || layer != "" {
		return in, out
	}
	open := info.State == unix.BPF_TCP_ESTABLISHED
	return Channel{fmt.Sprint("tcp ", space, peer, own), open, info.Bytes_received},
		Channel{fmt.Sprint("tcp ", space, own, peer), open && info.Notsent_bytes == 0, info.Bytes_sent - info.Bytes_retrans}
}

// addrPort converts the result of getsockname or getpeername. It is invalid after an error.
func addrPort(sa unix.Sockaddr, _ error) netip.AddrPort {
	switch a := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port))
	}
	return netip.AddrPort{}
}
