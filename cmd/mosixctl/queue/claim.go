package queue

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"mosix/internal/id"
)

// claimName is a file in Options.Checkpoints. A running queue locks it, and writes the name of its node there.
const claimName = ".queue"

// claim keeps other queues from the checkpoints in dir until release is called, also on other machines.
func claim(dir string, here id.Node) (release func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, claimName)
	for {
		f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
		if err != nil {
			return nil, err
		}
		if err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
			f.Close()
			return nil, fmt.Errorf("a queue with the checkpoints in %s still runs on %s; end it there, or wait until it has ended", dir, claimant(path))
		}
		locked, err2 := f.Stat()
		named, err3 := os.Stat(path)
		if err = cmp.Or(err, err2); err == nil && (errors.Is(err3, fs.ErrNotExist) || err3 == nil && !os.SameFile(locked, named)) {
			f.Close() // a queue that was ending has removed it
			continue
		}
		if err = cmp.Or(err, err3, f.Truncate(0)); err == nil {
			_, err = f.WriteString(string(here))
		}
		if err = cmp.Or(err, f.Sync()); err != nil {
			f.Close()
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
		return func() {
			_ = os.Remove(path) // a file that stays is not locked
			f.Close()
		}, nil
	}
}

// claimant returns the node in the file at path. A queue that has just started may not have written it yet.
func claimant(path string) string {
	for began := time.Now(); time.Since(began) < time.Second; time.Sleep(10 * time.Millisecond) {
		if b, err := os.ReadFile(path); err == nil && len(b) > 0 {
			return string(b)
		}
	}
	return "another node"
}
