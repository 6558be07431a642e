package restart

import (
	"maps"
	"os"
	"slices"
	"syscall"

	"mosix/migrator/checkpoint"
)

// This file uses the copies of checkpoint.Job.AddSpares.

// takeSpares moves the spare copies from the job to f.spares. After --stop, a change is not the job's, so none is used.
func (f *files) takeSpares() {
	f.spares = map[checkpoint.Text]checkpoint.Copy{}
	for _, c := range f.r.Copies {
		if c.Spare && !f.stopped() && f.running == 0 && len(f.lesser) == 0 {
			f.spares[c.Path] = c
		}
	}
	f.r.Copies = slices.DeleteFunc(f.r.Copies, func(c checkpoint.Copy) bool { return c.Spare })
}

// remakeSpares makes the missing files that have a spare copy.
func (f *files) remakeSpares() error {
	for _, saved := range slices.Sorted(maps.Keys(f.spares)) {
		c, path := f.spares[saved], f.path(saved)
		if slices.Contains(f.r.Crowded, saved) {
			continue
		}
		fd, err := f.own(f.create(path, &c.Owner))
		if err != nil {
			continue // it usually exists; openNamed reports one that does not
		}
		if err := f.apply(rewind{path: path, fd: fd, size: c.Size, copy: &c}); err != nil {
			return err
		}
		f.warn(path + " was renamed or removed after the checkpoint, and is made again from its copy.")
	}
	return nil
}

// planSpare puts an output back that the job has emptied or replaced, as a loop does with "step >tmp". It reports
// whether it can. A copy with another mtime than x was read after the freeze, and may be that of a later step.
func (f *files) planSpare(x *checkpoint.File, fd int, st *syscall.Stat_t) bool {
	c, ok := f.spares[x.Path]
	if !ok || f.Force || c.Mtime != x.Mtime || !x.Writes() || x.Flags&syscall.O_APPEND != 0 {
		return false
	}
	if st.Nlink > 1 || st.Mtim.Nano() < x.Mtime || f.stranger(x.Path, fd, st, true) != "" || !f.mayHaveMade(x, fd, st) {
		return false
	}
	both, err := f.again(fd, syscall.O_RDWR)
	if err != nil {
		return false
	}
	f.plan(rewind{path: f.path(x.Path), fd: both, size: c.Size, copy: &c}, "")
	return true
}

// mayHaveMade reports whether the file fd, which now has the name of x, can be the job's own. A rename by the user
// keeps the mtime, but not the ctime.
func (f *files) mayHaveMade(x *checkpoint.File, fd int, st *syscall.Stat_t) bool {
	path := f.path(x.Path)
	name, err := os.Lstat(path)
	if err != nil || !name.Mode().IsRegular() {
		return false
	}
	if f.ended.IsZero() || st.Ctim.Nano() > f.ended.UnixNano() {
		return false
	}
	return os.Geteuid() != 0 || isSame(fd, x.Inode, x.Born) || onlyRootNames(path)
}
