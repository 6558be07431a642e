package kern

import (
	"bytes"
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"
)

// Setting is an option of a socket, as setsockopt takes it.
type Setting struct {
	Level, Name int
	Value       []byte
}

// BufferLocks is SO_BUF_LOCK.
const BufferLocks = unix.SO_BUF_LOCK

// Options of TCP that package unix lacks.
const tcpAOInfo, tcpAOGetKeys, tcpAORepair, tcpIsMPTCP = 40, 41, 42, 43

// optionLevels lists the options that are no settings. Every other number counts as one, also those of later kernels.
// SOL_SOCKET comes after IP, because IP_TOS changes SO_PRIORITY.
var optionLevels = []struct {
	level, end   int
	reports      []int // these only report, belong to another machine's state, or have an effect when they are read
	ofConnection []int // the kernel chooses these for a connection, or ignores them there
}{
	{
		unix.IPPROTO_IP, 64, // netfilter has the rest
		[]int{unix.IP_PKTOPTIONS, unix.IP_MTU, unix.IP_MSFILTER, unix.MCAST_MSFILTER, unix.IP_PROTOCOL},
		[]int{unix.IP_MULTICAST_IF, unix.IP_MULTICAST_TTL},
	}, {
		unix.IPPROTO_IPV6, 128,
		[]int{unix.IPV6_ADDRFORM, unix.IPV6_2292PKTOPTIONS, unix.IPV6_MTU, unix.MCAST_MSFILTER, unix.IPV6_PATHMTU,
			32 /* IPV6_FLOWLABEL_MGR */, 64, 65, 68, 69, 80 /* netfilter */},
		[]int{unix.IPV6_MULTICAST_IF, unix.IPV6_MULTICAST_HOPS},
	}, {
		unix.SOL_SOCKET, 128,
		[]int{unix.SO_ERROR, unix.SO_PEERCRED, unix.SO_GET_FILTER, unix.SO_PEERNAME, unix.SO_ACCEPTCONN, unix.SO_PEERSEC,
			unix.SO_PROTOCOL, unix.SO_INCOMING_CPU, unix.SO_MEMINFO, unix.SO_INCOMING_NAPI_ID, unix.SO_COOKIE,
			unix.SO_PEERGROUPS, unix.SO_BINDTOIFINDEX, unix.SO_NETNS_COOKIE, unix.SO_PEERPIDFD},
		nil,
	}, {
		unix.IPPROTO_TCP, 128,
		[]int{unix.TCP_INFO, unix.TCP_QUICKACK, unix.TCP_TIMESTAMP, unix.TCP_CC_INFO, unix.TCP_SAVED_SYN, unix.TCP_FASTOPEN_KEY,
			unix.TCP_ZEROCOPY_RECEIVE, tcpAOInfo, tcpAOGetKeys, tcpAORepair, tcpIsMPTCP},
		[]int{unix.TCP_MAXSEG, unix.TCP_WINDOW_CLAMP, unix.TCP_FASTOPEN, unix.TCP_FASTOPEN_CONNECT},
	},
	{unix.IPPROTO_UDP, 128, nil, nil},
}

// Settings returns all settings that getsockopt shows for a socket, in the order in which they must be set.
func Settings(fd int) (all []Setting) {
	domain, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN) // each socket has one
	_, unconnected := unix.Getpeername(fd)
	connection := unconnected == nil && isTCP(fd)
	for _, l := range optionLevels {
		if domain == unix.AF_UNIX && l.level != unix.SOL_SOCKET {
			continue
		}
		for name := range l.end {
			if slices.Contains(l.reports, name) || connection && slices.Contains(l.ofConnection, name) {
				continue
			}
			value := SettingOf(fd, l.level, name)
			if value != nil {
				all = append(all, Setting{l.level, name, value})
			}
		}
	}
	return all
}

func isTCP(fd int) bool {
	protocol, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL) // each socket has one
	return protocol == unix.IPPROTO_TCP || protocol == unix.IPPROTO_MPTCP
}

// bufferOptions has, for the size of each buffer, its bit in SO_BUF_LOCK and the option that ignores the machine's limit.
var bufferOptions = map[int]struct{ lock, force int }{
	unix.SO_SNDBUF: {unix.SOCK_SNDBUF_LOCK, unix.SO_SNDBUFFORCE},
	unix.SO_RCVBUF: {unix.SOCK_RCVBUF_LOCK, unix.SO_RCVBUFFORCE},
}

// SettingOf returns the Value of a Setting. It returns nil if the socket lacks the option, or if TCP tunes it.
func SettingOf(fd, level, name int) []byte {
	const ecn = 3
	value := SocketOption(fd, level, name)
	buffer, isBuffer := bufferOptions[name]
	isClass := level == unix.IPPROTO_IP && name == unix.IP_TOS || level == unix.IPPROTO_IPV6 && name == unix.IPV6_TCLASS
	switch {
	case len(value) == 0:
	case level == unix.SOL_SOCKET && isBuffer:
		locks, _ := unix.GetsockoptInt(fd, level, BufferLocks) // 0 before Linux 5.15
		if locks&buffer.lock == 0 && isTCP(fd) {
			return nil
		}
		binary.LittleEndian.PutUint32(value, binary.LittleEndian.Uint32(value)/2) // setsockopt doubles it
	case level == unix.SOL_SOCKET && name == unix.SO_LINGER && value[0] == 0: // off, with an earlier time
		clear(value)
	case isClass && isTCP(fd):
		value[0] &^= ecn
	}
	return value
}

// IsBuffer reports whether s is SO_SNDBUF or SO_RCVBUF.
func (s Setting) IsBuffer() bool {
	_, ok := bufferOptions[s.Name]
	return ok && s.Level == unix.SOL_SOCKET
}

// Holds reports whether a socket has the setting.
func (s Setting) Holds(fd int) bool { return bytes.Equal(SettingOf(fd, s.Level, s.Name), s.Value) }

// Try gives a socket the setting, as far as its state and the rights of this thread allow. Holds shows the result.
func (s Setting) Try(fd int) {
	_ = unix.SetsockoptString(fd, s.Level, s.Name, string(s.Value)) // see above
	if s.IsBuffer() && !s.Holds(fd) {
		_ = unix.SetsockoptString(fd, s.Level, bufferOptions[s.Name].force, string(s.Value)) // likewise
	}
}
