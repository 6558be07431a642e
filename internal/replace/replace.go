// Package replace writes and removes the files that must survive a power cut. Its one invariant:
// after a crash a file has its whole old content or its whole new one, and the new one if the call
// had returned nil.
package replace

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/renameio/v2"
)

// abandonedAfter is the age at which a temporary file counts as left by a crash.
const abandonedAfter = time.Minute

// File gives path the content b and exactly the permissions perm, whatever the umask is.
func File(path string, b []byte, perm fs.FileMode) error {
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	return In(dir, filepath.Base(path), b, perm)
}

// In is like File for a name in an open directory.
func In(dir *os.Root, name string, b []byte, perm fs.FileMode) error {
	sweep(dir, name)
	if err := write(dir, name, b, perm); err != nil {
		return fmt.Errorf("write %s: %w", filepath.Join(dir.Name(), name), err)
	}
	return flush(dir.Open(".")) // renameio syncs the content, but not the new name
}

func write(dir *os.Root, name string, b []byte, perm fs.FileMode) error {
	f, err := renameio.NewPendingFile(name, renameio.WithRoot(dir), renameio.WithPermissions(perm), renameio.IgnoreUmask())
	if err != nil {
		return err
	}
	if _, err = f.Write(b); err == nil {
		err = f.CloseAtomicallyReplace()
	}
	return cmp.Or(err, f.Cleanup())
}

// sweep removes the temporary files that crashes have left of name. renameio calls them
// "."+name+digits.
func sweep(dir *os.Root, name string) {
	entries, _ := fs.ReadDir(dir.FS(), ".") // a file that stays only takes room
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name(), "."+name)
		if !ok || len(digits) < 10 || strings.Trim(digits, "0123456789") != "" {
			continue
		}
		if st, err := e.Info(); err == nil && time.Since(st.ModTime()) > abandonedAfter {
			_ = dir.Remove(e.Name()) // as above
		}
	}
}

// Remove removes path for good. A missing file is no error.
func Remove(path string) error {
	if err := os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the names in a directory durable, after a rename or mkdir in it.
func SyncDir(path string) error { return flush(os.Open(path)) }

func flush(dir *os.File, err error) error {
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}
