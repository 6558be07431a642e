package kern

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// End waits for the exit of a process through a pidfd, without blocking an OS thread.
type End struct{ f *os.File }

// WatchEnd returns an End for process pid.
func WatchEnd(pid int) (*End, error) {
	fd, err := unix.PidfdOpen(pid, unix.PIDFD_NONBLOCK) // non-blocking, so os.NewFile adds it to Go's poller
	if err != nil {
		return nil, fmt.Errorf("pidfd_open %d: %w", pid, err)
	}
	return &End{os.NewFile(uintptr(fd), fmt.Sprintf("pidfd:%d", pid))}, nil
}

// Wait blocks until the process has ended, and returns nil. It returns an error if e is closed
// first.
func (e *End) Wait() error {
	c, err := e.f.SyscallConn()
	if err != nil {
		return err
	}
	return c.Read(func(fd uintptr) bool {
		n, err := ready([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}})
		return err == nil && n > 0
	})
}

// Close closes the pidfd and makes pending calls of Wait return.
func (e *End) Close() error { return e.f.Close() }
