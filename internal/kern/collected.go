package kern

import (
	"os"

	"golang.org/x/sys/unix"
)

// CollectedPipe returns a pipe whose reader only stores the bytes until the writers end. It is marked by the sticky bit,
// which means nothing to the kernel on a pipe.
func CollectedPipe() (r, w *os.File, err error) {
	r, w, err = os.Pipe()
	if err == nil {
		_ = r.Chmod(0o600 | os.ModeSticky) // without the mark, a guest that writes to it is only copied more often
	}
	return r, w, err
}

// IsCollectedPipe reports whether f has the mark of CollectedPipe.
func (f FileFacts) IsCollectedPipe() bool {
	return f.Mode&(unix.S_IFMT|unix.S_ISVTX) == unix.S_IFIFO|unix.S_ISVTX
}
