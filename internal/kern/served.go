package kern

import (
	"errors"
	"strings"
	"time"
)

// This file is about files that a program serves, by FUSE. Each access to them can wait for ever.

// ServerTime is how long a file system may take for one step.
const ServerTime = 4 * time.Second

// ErrNoAnswer says that a file system has not answered in time.
var ErrNoAnswer = errors.New("the file system of a mapped file does not answer")

// InTime calls f, which uses a file. After ErrNoAnswer f still runs, so the caller must not touch
// what f writes.
func InTime(most time.Duration, f func()) error {
	done, late := make(chan struct{}), time.NewTimer(most)
	defer late.Stop()
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return nil
	case <-late.C:
		return ErrNoAnswer
	}
}

// IsPacked reports whether a type of file system from mountinfo serves an image whose files never change.
func IsPacked(kind string) bool {
	return strings.HasPrefix(kind, "fuse.squashfuse") || strings.HasPrefix(kind, "fuse.") && strings.HasSuffix(kind, ".AppImage")
}

// IsNFS reports whether a type of file system from mountinfo is NFS.
func IsNFS(kind string) bool { return kind == "nfs" || kind == "nfs4" }
