package shadow

import (
	"os"
	"slices"
	"strings"

	"mosix/homeproxy"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

const epollLink, eventfdLink = "anon_inode:[eventpoll]", "anon_inode:[eventfd]"

// Idle implements ledger.Process.
func (ds *descriptors) Idle(fd int32, epoll bool) bool {
	link, _ := os.Readlink(ds.path(fd))
	// A signalfd, also one in an epoll set, would be asked about the signals of this agent.
	if ds.s.fds != 0 || epoll != (link == epollLink) || !epoll && link != eventfdLink && !strings.HasPrefix(link, "pipe:") {
		return false
	}
	if epoll && ds.awaitsAlert(fd) { // the poll below would consume it
		return false
	}
	f, err := kern.PidfdGetfd(ds.s.pidfd, int(fd), "descriptor of a shadow")
	if err != nil {
		return false
	}
	defer f.Close()
	readable, broken := kern.Events(f)
	return !readable && !broken
}

// awaitsAlert reports whether the epoll descriptor fd may have an entry that waits for an alert.
func (ds *descriptors) awaitsAlert(fd int32) bool {
	info, err := procfs.Default.FDInfo(ds.s.PID, int(fd))
	return err != nil || slices.ContainsFunc(info.Watches, func(w procfs.EpollWatch) bool { return homeproxy.AwaitsAlert(w.Events) })
}

// Private implements ledger.Process.
func (ds *descriptors) Private(fd int32) bool {
	private, known := ds.private[fd]
	if !known {
		if link, _ := os.Readlink(ds.path(fd)); link != epollLink && link != eventfdLink || !ds.Alone(fd) { // empty if fd is closed
			return false
		}
		fds, err := procfs.Default.FDNumbers(ds.s.PID)
		private = err == nil && !slices.ContainsFunc(fds, func(n int) bool {
			return n != int(fd) && kern.SameOpenFile(ds.s.PID, int(fd), ds.s.PID, n) || ds.showsEvents(int32(n))
		})
		ds.private[fd] = private
	}
	return private && !ds.passes && ds.s.ownsDescriptorsLocked()
}

// showsEvents reports whether fd is an epoll descriptor in which an event leaves a trace, or which another process has.
func (ds *descriptors) showsEvents(fd int32) bool {
	if link, _ := os.Readlink(ds.path(fd)); link != epollLink { // empty if fd is closed
		return false
	}
	info, err := procfs.Default.FDInfo(ds.s.PID, int(fd))
	return err != nil || slices.ContainsFunc(info.Watches, func(w procfs.EpollWatch) bool { return w.Events&homeproxy.Edges != 0 }) || !ds.Alone(fd)
}
