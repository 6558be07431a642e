package kern

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Nameless creates a file in the directory dir that can never get a name.
func Nameless(dir *os.File) (*os.File, error) {
	fd, err := unix.Openat(int(dir.Fd()), ".", unix.O_TMPFILE|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("create a temporary file in %s: %w", dir.Name(), err)
	}
	return os.NewFile(uintptr(fd), "a temporary file in "+dir.Name()), nil
}

// Allocate gives the first size bytes of f their space on the disk.
func Allocate(f *os.File, size int64) error {
	err := error(unix.EINTR)
	for err == unix.EINTR {
		err = unix.Fallocate(int(f.Fd()), 0, 0, size)
	}
	if err != nil {
		return fmt.Errorf("allocate %d bytes for %s: %w", size, f.Name(), err)
	}
	return nil
}
