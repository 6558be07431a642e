package homeproxy

import (
	"encoding/binary"

	"mosix/internal/abi"
)

// Files such as /proc/self/mounts are always readable. They report a change by an alert: POLLPRI with
// POLLERR. Unlike readiness, an alert is reported only once.

const (
	eventIn       = 1
	eventPriority = 2
	eventOut      = 4
)

// AlertFDs returns the descriptors whose alerts the poll or select r may await.
func AlertFDs(r Request) (fds []int32) {
	const pollfd = 8
	switch r.Nr {
	case abi.SysPoll, nrPpoll:
		for b := r.Input(r.Args[0]); len(b) >= pollfd; b = b[pollfd:] {
			fd, events := int32(binary.LittleEndian.Uint32(b)), b[4]
			if fd >= 0 && (events&eventPriority != 0 || events&(eventIn|eventOut) == 0) {
				fds = append(fds, fd)
			}
		}
	case nrSelect, nrPselect:
		exceptions := r.Input(r.Args[3])
		for fd := range min(int32(r.Args[0]), int32(8*len(exceptions))) {
			if exceptions[fd/8]&(1<<(fd%8)) != 0 {
				fds = append(fds, fd)
			}
		}
	}
	return fds
}

// AwaitsAlert reports whether an epoll entry with these events waits for an alert, and not for input.
func AwaitsAlert(events uint32) bool { return events&(eventIn|eventPriority) == eventPriority }
