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

	"mosix/internal/mem"
	"mosix/migrator/checkpoint"
)

// This file puts the names in a checkpoint.Folder back. openCopy does so for the content of its files.

const mayWrite = 2 // W_OK of access(2)

// planFolder makes the missing directories and files, and notes the other changes. After --stop it removes nothing,
// and neither from a Scratch.
func (f *files) planFolder(folder *checkpoint.Folder) error {
	dir := f.path(folder.Path)
	if f.refuseInUse(folder.Path); len(f.lesser) > 0 {
		f.refuse(fileChanged, "Root does not put %s back for processes with fewer rights; give the checkpoint to its user.", dir)
	}
	if len(f.refusals) > 0 {
		return nil
	}
	missing := folder.ByName()
	err := checkpoint.Walk(dir, func(now checkpoint.Entry, st fs.FileInfo) error {
		path := filepath.Join(dir, string(now.Name))
		switch saved, ok := missing[now.Name]; {
		case f.stopped(), folder != f.r.Folder:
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
	var lost []*checkpoint.Copy
	copies, written := f.copiesByPath(), f.r.Rewritten(true)
	for _, e := range folder.Entries {
		path, c := filepath.Join(dir, string(e.Name)), copies[checkpoint.Text(filepath.Join(string(folder.Path), string(e.Name)))]
		switch _, gone := missing[e.Name]; {
		case gone && e.Mode.IsDir():
			if err := os.Mkdir(path, 0o700); err != nil {
				return err
			}
			f.undo = append(f.undo, func() error { return syscall.Rmdir(path) })
			f.renewals = append(f.renewals, func() error { return os.Chmod(path, e.Mode) })
		case gone && e.Link != "":
			f.renewals = append(f.renewals, func() error { return os.Symlink(string(e.Link), path) })
		case gone && e.Mode.Type() == fs.ModeNamedPipe && !slices.ContainsFunc(f.r.Pipes, func(p checkpoint.Pipe) bool { return f.path(p.Path) == path }):
			f.renewals = append(f.renewals, func() error { return syscall.Mkfifo(path, uint32(e.Mode.Perm())) })
		case gone && c != nil && !slices.Contains(written, c.Path): // openCopy makes those, and judges them
			lost = append(lost, c)
		}
	}
	return f.makeLost(lost)
}

func (f *files) copiesByPath() map[checkpoint.Text]*checkpoint.Copy {
	all := map[checkpoint.Text]*checkpoint.Copy{}
	for i, c := range f.r.Copies {
		all[c.Path] = &f.r.Copies[i]
	}
	return all
}

// makeLost makes missing files again. There can be thousands, so it reads the checkpoint once, and keeps none open.
func (f *files) makeLost(lost []*checkpoint.Copy) error {
	var targets []checkpoint.Target
	for _, c := range lost {
		path := f.path(c.Path)
		fd, err := f.create(path, &checkpoint.Owner{Mode: 0o600})
		if err != nil {
			return &fs.PathError{Op: "create", Path: path, Err: err}
		}
		if err := cmp.Or(syscall.Ftruncate(fd, c.Size), syscall.Close(fd)); err != nil {
			return &fs.PathError{Op: "truncate", Path: path, Err: err}
		}
		targets = append(targets, checkpoint.Target{Runs: c.Pages, Put: func(at mem.Addr, b []byte) error {
			file, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NOFOLLOW, 0)
			if err != nil {
				return err
			}
			return cmp.Or(writeSparse(int(file.Fd()), b[:min(int64(len(b)), c.Size-int64(at))], int64(at)), file.Close())
		}})
	}
	if len(lost) == 0 {
		return nil
	}
	err := f.r.Load(targets...)
	for _, c := range lost {
		err = cmp.Or(err, os.Chtimes(f.path(c.Path), time.Time{}, time.Unix(0, c.Mtime)), syscall.Chmod(f.path(c.Path), c.Owner.Mode&0o777))
		f.made[c.Path] = true
	}
	return err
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
	inScratch := f.r.ScratchOf(c.Path) != nil
	if f.made[c.Path] || err == nil && f.stopped() && !inScratch && !f.r.Uses(c.Path, c.Inode) {
		return true
	}
	return err == nil && (isStream(st) || (inScratch || st.Sys().(*syscall.Stat_t).Ino == c.Inode) && st.Size() == c.Size && st.ModTime().UnixNano() == c.Mtime)
}
