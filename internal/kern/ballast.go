package kern

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Ballast returns a file without a name that takes size bytes of the file system of dir until it is closed.
func Ballast(dir *os.File, size int64) (*os.File, error) {
	fd, err := unix.Openat(int(dir.Fd()), ".", unix.O_TMPFILE|unix.O_EXCL|unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("create a temporary file in %s: %w", dir.Name(), err)
	}
	f := os.NewFile(uintptr(fd), "ballast")
	err = unix.EINTR
	for err == unix.EINTR {
		err = unix.Fallocate(fd, 0, 0, size)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("allocate %d bytes in %s: %w", size, dir.Name(), err)
	}
	return f, nil
}
