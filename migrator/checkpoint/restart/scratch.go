package restart

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"mosix/internal/mem"
	"mosix/migrator/checkpoint"
)

// This file makes the temporary files of a job again. It never changes a Scratch that still exists, because another
// program may use that, and the job may have moved its only input there.

// openScratch makes each missing Scratch, and compares the others. It then drops the copies that only they have needed.
func (f *files) openScratch() error {
	copies := map[checkpoint.Text]*checkpoint.Copy{}
	for i, c := range f.r.Copies {
		copies[c.Path] = &f.r.Copies[i]
	}
	for _, saved := range f.r.Omitted {
		if _, err := os.Lstat(f.path(saved)); err != nil && f.Rehomed {
			f.refuse(fileMissing, "The temporary %s cannot go with the job: %s; %s.", saved, checkpoint.WhyOmitted, f.Remedy)
		}
	}
	f.judgeUnsaved()
	for i := 0; i < len(f.r.Scratch) && len(f.lesser) == 0 && f.running == 0; i++ {
		s := &f.r.Scratch[i]
		switch st, err := os.Lstat(f.path(s.Path)); {
		case errors.Is(err, fs.ErrNotExist):
			if err := f.remake(s, copies); err != nil {
				return fmt.Errorf("make %s again: %w", f.path(s.Path), err)
			}
			if s.Doubtful {
				f.warn("The temporary " + f.path(s.Path) + " had gone, and is made again as it was at the checkpoint.")
			}
		case err == nil && s.Private:
			f.judgeScratch(s, st, copies)
		}
	}
	f.takeSpares()
	written := f.r.Rewritten(f.Rehomed)
	f.r.Copies = slices.DeleteFunc(f.r.Copies, func(c checkpoint.Copy) bool {
		return f.r.ScratchOf(c.Path) != nil && !slices.Contains(written, c.Path)
	})
	return nil
}

// judgeUnsaved reports the temporary files that have gone, and that the checkpoint lacks.
func (f *files) judgeUnsaved() {
	var gone []string
	for _, saved := range slices.Concat(f.r.Omitted, f.r.Unsaved) {
		if _, err := os.Lstat(f.path(saved)); err != nil {
			gone = append(gone, f.path(saved))
		}
	}
	if len(gone) == 0 {
		return
	}
	sentence := "Temporary files have gone, and are not in the checkpoint: " + Few(gone) + ". The job may miss them"
	if f.Strict {
		f.refuse(fileMissing, "%s; without --strict, it continues.", sentence)
	}
	f.warn(sentence + ", so check its result.")
}

// judgeScratch refuses a private Scratch that is not the job's. It notes what the job has changed in its own.
func (f *files) judgeScratch(s *checkpoint.Scratch, top fs.FileInfo, copies map[checkpoint.Text]*checkpoint.Copy) {
	switch path := f.path(s.Path); {
	case path != string(s.Path): // the user has chosen it
	case int(top.Sys().(*syscall.Stat_t).Uid) != os.Geteuid():
		f.refuse(fileChanged, "%s was a temporary file of the job, and now belongs to another user; ask that user or root to move it away.", path)
	case !f.stopped():
		f.later = append(f.later, f.differences(s, copies)...)
	case f.r.Node != f.Node && !f.Force && slices.ContainsFunc(f.differences(s, copies), func(path string) bool { return !f.equals(copies[checkpoint.Text(path)]) }):
		f.refuse(fileChanged, "%s on %s differs from the job's, and may be left from an earlier stay; move it away.", path, cmp.Or(f.Node, "this node"))
	}
}

// differences returns the paths in s that are new or gone, or that have another size or mtime.
func (f *files) differences(s *checkpoint.Scratch, copies map[checkpoint.Text]*checkpoint.Copy) (paths []string) {
	saved, top := map[checkpoint.Text]checkpoint.Entry{}, string(s.Path)
	for _, e := range s.Entries {
		saved[e.Name] = e
	}
	_ = checkpoint.Walk(top, func(now checkpoint.Entry, st fs.FileInfo) error { // the rest of an unreadable tree counts as gone
		path := filepath.Join(top, string(now.Name))
		was, c := saved[now.Name], copies[checkpoint.Text(path)]
		if delete(saved, now.Name); was.Name == "" || was.Link != now.Link || c != nil && (c.Size != st.Size() || c.Mtime != st.ModTime().UnixNano()) {
			paths = append(paths, path)
		}
		return nil
	})
	for name := range saved {
		paths = append(paths, filepath.Join(top, string(name)))
	}
	return paths
}

// equals reports whether the file of c has the saved content. c may be nil.
func (f *files) equals(c *checkpoint.Copy) bool {
	if c == nil {
		return false
	}
	file, st, err := checkpoint.OpenExisting(string(c.Path))
	if err != nil {
		return false
	}
	defer file.Close()
	same, _, err := f.firstDifference(int(file.Fd()), c)
	return err == nil && same == c.Size && st.Size == c.Size
}

// remake builds s beside its place, so that a restart that is killed leaves no half of it there.
func (f *files) remake(s *checkpoint.Scratch, copies map[checkpoint.Text]*checkpoint.Copy) error {
	path := f.path(s.Path)
	_ = os.MkdirAll(filepath.Dir(path), 0o700) // the job's TMPDIR; the next call fails without it
	stage, err := os.MkdirTemp(filepath.Dir(path), ".mosix-")
	if err != nil {
		if !f.Force {
			f.refuseMissing(filepath.Dir(path), err)
		}
		return nil
	}
	defer removeTree(stage) // it only takes room
	top := filepath.Join(stage, "top")
	if err := f.build(s, top, copies); err != nil {
		return err
	}
	if err := os.Rename(top, path); errors.Is(err, fs.ErrNotExist) { // build has skipped its only file
		return nil
	} else if err != nil {
		return err
	}
	f.undo = append(f.undo, func() error { return removeTree(path) })
	return os.Chmod(path, s.Entries[0].Mode)
}

// removeTree is os.RemoveAll for a tree that may have read-only directories.
func removeTree(top string) error {
	err := filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			err = os.Chmod(path, 0o700)
		}
		return err
	})
	return cmp.Or(err, os.RemoveAll(top))
}

// build makes the entries of s below top, which stays writable for its rename. There can be thousands of files, so it
// reads the checkpoint once, and keeps none open.
func (f *files) build(s *checkpoint.Scratch, top string, copies map[checkpoint.Text]*checkpoint.Copy) (err error) {
	var targets []checkpoint.Target
	var last []func() error
	for _, e := range s.Entries {
		path, c := filepath.Join(top, string(e.Name)), copies[checkpoint.Text(filepath.Join(string(s.Path), string(e.Name)))]
		switch {
		case err != nil:
			return err
		case e.Link != "":
			err = os.Symlink(string(e.Link), path)
			continue
		case e.Mode.IsDir():
			err = os.Mkdir(path, 0o700)
		case e.Mode.Type() == fs.ModeNamedPipe:
			err = syscall.Mkfifo(path, 0o600)
		case e.Mode.Type() == fs.ModeSocket:
			err = syscall.Mknod(path, syscall.S_IFSOCK|0o600, 0)
		case c != nil:
			err = cmp.Or(os.WriteFile(path, nil, 0o600), os.Truncate(path, c.Size))
			targets, last = append(targets, targetOf(c, path)), append(last, func() error { return os.Chtimes(path, time.Time{}, time.Unix(0, c.Mtime)) })
		default: // another program has removed it during the checkpoint
			continue
		}
		if e.Name != "." {
			last = append(last, func() error { return os.Chmod(path, e.Mode) })
		}
	}
	err = cmp.Or(err, f.r.Load(targets...))
	for _, do := range slices.Backward(last) {
		err = cmp.Or(err, do())
	}
	return err
}

// targetOf returns the Target that writes c to the file at path.
func targetOf(c *checkpoint.Copy, path string) checkpoint.Target {
	return checkpoint.Target{Runs: c.Pages, Put: func(at mem.Addr, b []byte) error {
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return cmp.Or(writeSparse(int(file.Fd()), b[:min(int64(len(b)), c.Size-int64(at))], int64(at)), file.Close())
	}}
}

// scratchNow returns the Scratch of the restarted job, for its Record.
func (f *files) scratchNow() (paths []checkpoint.Text) {
	for _, s := range f.r.Scratch {
		paths = append(paths, checkpoint.Text(f.path(s.Path)))
	}
	return paths
}
