package restart

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"mosix/migrator/checkpoint"
)

// chooseFolders sets f.folders. It drops the copies that the checkpoint has only for a Scratch that stays as it is.
func (f *files) chooseFolders() {
	if f.r.Folder != nil {
		f.folders = append(f.folders, f.r.Folder)
	}
	for i := range f.r.Scratch {
		if s := &f.r.Scratch[i]; f.renews(s) {
			f.folders = append(f.folders, &s.Folder)
		}
	}
	for _, saved := range f.r.Omitted {
		if _, err := os.Lstat(f.path(saved)); err != nil && f.Rehomed {
			f.refuseMissing(f.path(saved), err)
		}
	}
	written := f.r.Rewritten(f.Rehomed)
	f.r.Copies = slices.DeleteFunc(f.r.Copies, func(c checkpoint.Copy) bool {
		return f.r.ScratchOf(c.Path) != nil && !f.inFolder(c.Path) && !slices.Contains(written, c.Path)
	})
}

// renews reports whether the restart puts s back. It does so if s is gone, or if only the job uses it.
func (f *files) renews(s *checkpoint.Scratch) bool {
	if len(f.lesser) > 0 || f.running != 0 {
		return false
	}
	path := f.path(s.Path)
	st, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		makeTemporary(path)
		return syscall.Access(filepath.Dir(path), mayWrite) == nil
	}
	if err == nil && s.Private && int(st.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() && path == string(s.Path) {
		f.refuse(fileChanged, "%s was a temporary file of the job, and now belongs to another user.", path)
	}
	return s.Private
}

// inFolder reports whether the restart puts the file with this saved path back.
func (f *files) inFolder(saved checkpoint.Text) bool {
	return slices.ContainsFunc(f.folders, func(d *checkpoint.Folder) bool { return d.Has(saved) })
}

// scratchNow returns the Scratch of the restarted job, for its Record.
func (f *files) scratchNow() (all []checkpoint.Scratch) {
	for _, s := range f.r.Scratch {
		s.Folder = checkpoint.Folder{Path: checkpoint.Text(f.path(s.Path))}
		all = append(all, s)
	}
	return all
}
