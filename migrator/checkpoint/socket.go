package checkpoint

import (
	"net/netip"
	"strings"
	"syscall"
)

// Socket is one end of a connection within the job, or a socket without a connection.
type Socket struct {
	Domain    int        `json:"domain"`
	Type      int        `json:"type"`
	Protocol  int        `json:"protocol,omitempty"`
	Address   Text       `json:"address,omitempty"` // its own; see AddressOf
	Backlog   int        `json:"backlog,omitempty"` // above 0 if it listens
	Peer      int        `json:"peer"`              // index; None: it has no connection, or the other end is closed
	Unread    []byte     `json:"unread,omitempty"`
	Datagrams []Datagram `json:"datagrams,omitempty"`
	Ended     bool       `json:"ended,omitempty"` // the peer will send no more
	Options   []Option   `json:"options,omitempty"`

	Lone      bool   `json:"lone,omitempty"`      // it has no connection; before format 3, only Backlog shows that
	Remote    Text   `json:"remote,omitempty"`    // where a lone socket sends its datagrams
	Directory Text   `json:"directory,omitempty"` // where the relative paths of a lone Unix socket begin
	Owner     *Owner `json:"owner,omitempty"`     // of the file at Address

	AllOptions bool `json:"all_options,omitempty"` // each setting that Options lacks was that of a new socket
	Shutdown   int  `json:"shutdown,omitempty"`    // see kern.SocketState
	Foreign    bool `json:"foreign,omitempty"`     // Address was none of the machine's, as IP_FREEBIND allows
}

// MPTCP is IPPROTO_MPTCP.
const MPTCP = 262

// New returns a new socket of the kind of s. Without MPTCP, such a socket falls back to TCP.
func (s *Socket) New() (int, error) {
	fd, err := syscall.Socket(s.Domain, s.Type|syscall.SOCK_CLOEXEC, s.Protocol)
	if err != nil {
		return syscall.Socket(s.Domain, s.Type|syscall.SOCK_CLOEXEC, 0)
	}
	return fd, nil
}

// AnyPort returns the IP address of s with the port 0, or "" if it has none.
func (s *Socket) AnyPort() Text {
	a, err := netip.ParseAddrPort(string(s.Address))
	if err != nil || s.Domain == syscall.AF_UNIX {
		return ""
	}
	return Text(netip.AddrPortFrom(a.Addr(), 0).String())
}

// Datagram is a message that waits in a socket.
type Datagram struct {
	From int    `json:"from"` // index; None: the peer, or a socket without a name
	Data []byte `json:"data"`
}

// Option is a socket option, as setsockopt takes it.
type Option struct {
	Level int    `json:"level"`
	Name  int    `json:"name"`
	Value []byte `json:"value"`
}

// ReusePort is SO_REUSEPORT.
const ReusePort = 15

// AddressOf returns an IP address with its port, or the name of a Unix socket. It returns "" if there is none.
func AddressOf(a syscall.Sockaddr) Text {
	if u, ok := a.(*syscall.SockaddrUnix); ok && u.Name != "@" {
		return Text(u.Name)
	} else if ip := ipOf(a); ip.Port() != 0 {
		return Text(ip.String())
	}
	return ""
}

func ipOf(a syscall.Sockaddr) netip.AddrPort {
	switch a := a.(type) {
	case *syscall.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *syscall.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr), uint16(a.Port))
	}
	return netip.AddrPort{}
}

// SameAddress reports whether a socket with the address own appears to another one as seen.
func SameAddress(own, seen syscall.Sockaddr) bool {
	a, b := ipOf(own), ipOf(seen)
	name, _, _ := strings.Cut(string(AddressOf(own)), "\x00") // syscall.Recvmsg ends an abstract name there
	return Text(name) == AddressOf(seen) || a.Port() == b.Port() && a.Addr().IsUnspecified() && b.Addr().IsLoopback()
}

// Parse is the reverse of AddressOf, for the family of s.
func (s *Socket) Parse(address Text) (syscall.Sockaddr, error) {
	if s.Domain == syscall.AF_UNIX {
		return &syscall.SockaddrUnix{Name: string(address)}, nil
	}
	a, err := netip.ParseAddrPort(string(address))
	if a.Addr().Is4() {
		return &syscall.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}, nil
	}
	return &syscall.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}, err
}
