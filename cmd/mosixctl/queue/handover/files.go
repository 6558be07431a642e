package handover

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"mosix/internal/replace"
)

// pack writes the trees that exist as a tar archive.
func (t trees) pack(w io.Writer) error {
	archive := tar.NewWriter(w)
	for name, path := range t {
		root, err := filepath.EvalSymlinks(path)
		if path == "" || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		err = filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
			if err != nil {
				return err
			}
			return packFile(archive, name+strings.TrimPrefix(path, root), path, info)
		})
		if err != nil {
			return err
		}
	}
	return archive.Close()
}

func packFile(archive *tar.Writer, name, path string, info fs.FileInfo) error {
	if info.IsDir() {
		return archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name})
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file; move it away", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := archive.WriteHeader(&tar.Header{Name: name, Size: info.Size(), Mode: int64(info.Mode().Perm())}); err != nil {
		return err
	}
	_, err = io.CopyN(archive, f, info.Size())
	return err
}

// unpack stores an archive on the disk. It replaces no file. It returns the paths that it has made, also
// after an error.
func (t trees) unpack(r io.Reader) (made []string, err error) {
	archive := tar.NewReader(r)
	for {
		h, err := archive.Next()
		if err == io.EOF {
			return made, syncParents(made)
		}
		if err != nil {
			return made, err
		}
		name, _, _ := strings.Cut(h.Name, "/")
		if t[name] == "" || filepath.Clean(h.Name) != h.Name {
			return made, fmt.Errorf("the queue has sent the unknown file %q", h.Name)
		}
		path := t[name] + strings.TrimPrefix(h.Name, name)
		if err := unpackFile(archive, h, path); err != nil {
			return made, err
		}
		made = append(made, path)
	}
}

func unpackFile(archive io.Reader, h *tar.Header, path string) error {
	if h.Typeflag == tar.TypeDir {
		return os.Mkdir(path, 0o700)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fs.FileMode(h.Mode).Perm()|0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, archive)
	if err == nil && h.Size > 0 {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func syncParents(paths []string) (err error) {
	synced := map[string]bool{}
	for _, path := range paths {
		dir := parentOf(path)
		if !synced[dir] {
			synced[dir] = true
			err = errors.Join(err, replace.SyncDir(dir))
		}
	}
	return err
}

// parentOf is like filepath.Dir, but keeps "..", which may follow a symbolic link.
func parentOf(path string) string {
	dir, _ := filepath.Split(strings.TrimRight(path, "/"))
	return dir
}
