package restart

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
)

// This file decides which temporary files of a job a restart puts back. It never removes a later file there, which
// the job may have moved in. In doubt, it leaves a whole Scratch as it is.

// chooseFolders sets f.folders. It drops the copies that the checkpoint has only for a Scratch that stays as it is.
func (f *files) chooseFolders() {
	if f.r.Folder != nil {
		f.folders = append(f.folders, f.r.Folder)
	}
	for i := range f.r.Scratch {
		if s := &f.r.Scratch[i]; len(f.lesser) == 0 && f.running == 0 && f.renews(s) {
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

// renews reports whether the restart puts s back.
func (f *files) renews(s *checkpoint.Scratch) bool {
	path := f.path(s.Path)
	st, err := os.Lstat(path)
	elsewhere := f.Rehomed || f.r.Processes[0].Origin.Boot != checkpoint.InstanceOf(os.Getpid()).Boot
	switch {
	case errors.Is(err, fs.ErrNotExist):
		makeTemporary(path)
		return syscall.Access(filepath.Dir(path), mayWrite) == nil
	case err != nil, !s.Private && (!elsewhere || f.r.Reads(&s.Folder)): // elsewhere, the job's neighbours do not run
		return false
	case int(st.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() && path == string(s.Path):
		f.refuse(fileChanged, "%s was a temporary file of the job, and now belongs to another user.", path)
	}
	changed, alone := f.survey(s)
	return changed && alone && !isNamedByOthers(path)
}

// survey reports whether a saved entry of s has changed, and whether only the job can have done that, in a way that
// a restart can take back. It refuses the job if s is what an earlier stay on this node has left.
func (f *files) survey(s *checkpoint.Scratch) (changed, alone bool) {
	saved, end := time.UnixMilli(f.r.SavedUnixMS), f.ended
	if f.stopped() {
		end = saved
	}
	entries, copies := s.ByName(), f.copiesByPath()
	err := checkpoint.Walk(f.path(s.Path), func(now checkpoint.Entry, info fs.FileInfo) error {
		st, path := info.Sys().(*syscall.Stat_t), checkpoint.Text(filepath.Join(string(s.Path), string(now.Name)))
		was, known := entries[now.Name]
		c, touched := copies[path], time.Unix(st.Ctim.Unix())
		switch delete(entries, now.Name); {
		case known && was != now:
			return errNotAlone
		case info.IsDir(), known && (c == nil || c.Size == st.Size && c.Mtime == st.Mtim.Nano()):
		case !end.IsZero() && touched.After(end), known && (st.Nlink > 1 || f.r.Executes(path)):
			return errNotAlone
		case known:
			changed = true
		case touched.Before(saved.Add(-checkpoint.MtimeTick)) && !f.Force:
			f.refuse(fileChanged, "%s is left from an earlier stay of the job on %s; remove it there.", f.path(s.Path), cmp.Or(f.Node, "this node"))
		}
		return nil
	})
	return changed || len(entries) > 0, err == nil
}

var errNotAlone = errors.New("another program may have changed it")

// isNamedByOthers reports whether path, or a name below it, is an argument, an open file or the working directory of
// a process. It ignores this process and its ancestors.
func isNamedByOthers(path string) bool {
	pids, _ := procfs.Default.PIDs() // a job does not run without /proc
	return slices.ContainsFunc(pids, func(pid int) bool {
		cwd, err := procfs.Default.Link(pid, "cwd")
		if err != nil || pid == os.Getpid() || procfs.Default.Descends(os.Getpid(), pid) { // the error is for other users
			return false
		}
		words, _ := procfs.Default.Cmdline(pid) // it may have ended
		fds, _ := procfs.Default.FDs(pid)       // likewise
		for _, x := range fds {
			words = append(words, x.Link)
		}
		return strings.Contains(strings.Join(append(words, cwd), " "), path)
	})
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
