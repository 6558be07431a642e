package kern

import (
	"encoding/binary"
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// EmptyStreams returns the inodes of the Unix stream sockets in this network namespace that have nothing to read.
// No descriptor waits in such a socket, because it needs a byte to travel with.
func EmptyStreams() (map[uint64]bool, error) {
	const allStates, queueAttribute = 1<<32 - 1, 4
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	le := binary.LittleEndian
	words := [10]uint32{40, unix.SOCK_DIAG_BY_FAMILY | (unix.NLM_F_REQUEST|unix.NLM_F_DUMP)<<16, 0, 0, unix.AF_UNIX, allStates, 0, 1 << queueAttribute}
	request, _ := binary.Append(nil, le, words) // an array always fits
	if _, err := unix.Write(fd, request); err != nil {
		return nil, err
	}
	empty, buffer := map[uint64]bool{}, make([]byte, 32<<10)
	for {
		n, err := unix.Read(fd, buffer)
		if err != nil {
			return nil, err
		}
		messages, err := syscall.ParseNetlinkMessage(buffer[:n])
		if err != nil {
			return nil, err
		}
		for _, m := range messages {
			b := m.Data // a unix_diag_msg of 16 bytes, and then the attributes
			switch {
			case m.Header.Type == unix.NLMSG_DONE:
				return empty, nil
			case m.Header.Type == unix.NLMSG_ERROR:
				return nil, errors.New("the kernel does not list Unix sockets (CONFIG_UNIX_DIAG)")
			case len(b) >= 24 && b[1] == unix.SOCK_STREAM && le.Uint16(b[18:]) == queueAttribute && le.Uint32(b[20:]) == 0:
				empty[uint64(le.Uint32(b[4:]))] = true
			}
		}
	}
}
