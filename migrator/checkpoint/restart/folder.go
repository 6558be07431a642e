package restart

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"mosix/migrator/checkpoint"
)

// This file puts the names in a checkpoint.Folder back. openCopy does so for the content of its files.

// planFolder makes the missing directories, and notes the other changes. After --stop it removes nothing.
func (f *files) planFolder() error {
	if f.r.Folder == nil || f.rehearsal {
		return nil
	}
	dir := f.path(f.r.Folder.Path)
	if f.refuseInUse(f.r.Folder.Path); len(f.lesser) > 0 {
		f.refuse(fileChanged, "Root does not put %s back for processes with fewer rights; give the checkpoint to its user.", dir)
	}
	if len(f.refusals) > 0 {
		return nil
	}
	missing := map[checkpoint.Text]checkpoint.Entry{}
	for _, e := range f.r.Folder.Entries {
		missing[e.Name] = e
	}
	err := checkpoint.Walk(dir, func(now checkpoint.Entry, st fs.FileInfo) error {
		path := filepath.Join(dir, string(now.Name))
		switch saved, ok := missing[now.Name]; {
		case f.stopped():
			delete(missing, now.Name)
		case ok && saved.Mode.Type() != now.Mode.Type():
			f.refuse(fileChanged, "%s is another kind of file than at the checkpoint; move it away.", path)
		case ok && saved.Link == now.Link:
			delete(missing, now.Name)
		case !isStream(st):
			return f.planRemoval(path, st)
		}
		return nil
	})
	if _, gone := missing["."]; gone && errors.Is(err, fs.ErrNotExist) {
		makeTemporary(dir)
	} else if err != nil || len(f.refusals) > 0 {
		return err
	}
	for _, e := range f.r.Folder.Entries {
		path := filepath.Join(dir, string(e.Name))
		switch _, gone := missing[e.Name]; {
		case gone && e.Mode.IsDir():
			if err := os.Mkdir(path, 0o700); err != nil {
				return err
			}
			f.undo = append(f.undo, func() error { return syscall.Rmdir(path) })
			f.renewals = append(f.renewals, func() error { return os.Chmod(path, e.Mode) })
		case gone && e.Link != "":
			f.renewals = append(f.renewals, func() error { return os.Symlink(string(e.Link), path) })
		}
	}
	return nil
}

// isStream reports whether the user has given the file to this restart for its output.
func isStream(file fs.FileInfo) bool {
	return slices.ContainsFunc([]*os.File{os.Stdout, os.Stderr}, func(s *os.File) bool {
		st, _ := s.Stat() // nil is no file
		return os.SameFile(st, file)
	})
}

// strangerInFolder is stranger for a change at the time t. Each restart takes back all that the job has done.
func (f *files) strangerInFolder(saved checkpoint.Text, fd int, t syscall.Timespec) string {
	if ms := t.Nano() / 1e6; ms > f.r.SavedUnixMS && ms < f.record.StartedUnixMS-checkpoint.MtimeTick.Milliseconds() {
		return notRunning
	}
	return f.stranger(saved, fd, &syscall.Stat_t{Mtim: t}, true)
}

// planRemoval notes a name that the checkpoint lacks.
func (f *files) planRemoval(path string, st fs.FileInfo) error {
	flags := oPath
	if st.Mode().IsRegular() {
		flags = syscall.O_RDONLY
	}
	fd, err := f.own(f.openPath(path, flags|syscall.O_NOFOLLOW, 0))
	const mayWrite = 2
	if err = cmp.Or(err, syscall.Access(filepath.Dir(path), mayWrite)); err != nil {
		return &fs.PathError{Op: "remove", Path: path, Err: err}
	}
	named := st.Sys().(*syscall.Stat_t).Ctim // or its directory has come later
	stranger := f.strangerInFolder("", fd, named)
	if time.UnixMilli(f.r.SavedUnixMS).Sub(time.Unix(named.Unix())) > time.Second && !slices.Contains(f.removals, filepath.Dir(path)) {
		stranger = "is older than that"
	}
	if stranger != "" && !f.Force {
		f.refuse(fileInUse, "%s is not in the checkpoint, and %s; move it away, or let mosixctl restart --force do so.", path, stranger)
	}
	if f.removals = append(f.removals, path); st.Mode().IsRegular() {
		f.rewinds = append(f.rewinds, rewind{path: path, fd: fd, removed: true})
	}
	return nil
}

// renewFolder makes the changes of planFolder, the deepest names first.
func (f *files) renewFolder() (err error) {
	for _, path := range slices.Backward(f.removals) {
		if failed := os.Remove(path); !errors.Is(failed, syscall.ENOTEMPTY) { // it may have a stream or a checkpoint
			err = cmp.Or(err, failed)
		}
	}
	for _, renew := range slices.Backward(f.renewals) {
		err = cmp.Or(err, renew())
	}
	return err
}

// isSettled reports whether a file that the job did not write at the checkpoint needs no comparison with its copy.
func (f *files) isSettled(c *checkpoint.Copy) bool {
	st, err := os.Lstat(f.path(c.Path))
	if err == nil && f.stopped() && !f.r.Uses(c.Path, c.Inode) {
		return true
	}
	return err == nil && (isStream(st) || st.Sys().(*syscall.Stat_t).Ino == c.Inode && st.Size() == c.Size && st.ModTime().UnixNano() == c.Mtime)
}
