package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/internal/image"
)

// maxEntries limits a Folder. Its files may have MaxCopy bytes together.
const maxEntries = 10000

// Folder is a directory that the user has given to the job alone. Job.Copies has its regular files.
type Folder struct {
	Path    Text    `json:"path"`
	Entries []Entry `json:"entries"` // each comes after its directory
}

// Entry is a Folder itself, or a name below it.
type Entry struct {
	Name Text        `json:"name"` // relative to the Folder
	Mode fs.FileMode `json:"mode"`
	Link Text        `json:"link,omitempty"` // the target of a symbolic link
}

// IsDir reports whether path is a directory of checkpoints.
func IsDir(path string) bool {
	return syscall.Access(filepath.Join(path, lockName), 0) == nil && syscall.Access(filepath.Join(path, claimName), 0) == nil
}

// Walk calls do for the entries that the directory dir has now. It leaves out directories of checkpoints.
func Walk(dir string, do func(Entry, fs.FileInfo) error) error {
	return filepath.Walk(dir+"/.", func(path string, st fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if st.IsDir() && IsDir(path) {
			return fs.SkipDir
		}
		name, _ := filepath.Rel(dir, path) // path begins with dir
		link, _ := os.Readlink(path)       // empty for other files
		return do(Entry{Text(name), st.Mode(), Text(link)}, st)
	})
}

// AddFolder follows AddCopies, and passes the other files below dir to take.
func (j *Job) AddFolder(dir string, take func(Frame) error) error {
	files, err := j.listFolder(dir)
	for i := 0; i < len(files) && err == nil; i++ {
		before := len(j.Copies)
		if err = j.addCopy(files[i], func(uint64) bool { return true }, take); err == nil && len(j.Copies) == before {
			err = fmt.Errorf("cannot read %s", files[i])
		}
	}
	if err != nil {
		return &Failure{Text: "the job is not saved, and runs on",
			Refusals: image.Refusals{{What: "directory", Why: "The directory of --with cannot be saved.", Evidence: err.Error()}}}
	}
	time.Sleep(time.Until(time.UnixMilli(j.SavedUnixMS + 1).Add(MtimeTick)))
	return nil
}

// listFolder sets j.Folder, and returns the files that need a copy.
func (j *Job) listFolder(dir string) (files []Text, err error) {
	switch {
	case !j.Held:
		return nil, errors.New("the agent is of an earlier release")
	case j.ByRoot && slices.ContainsFunc(j.Rights, Rights.ObeysModes):
		return nil, errors.New("root does not put it back for processes with fewer rights")
	}
	j.Folder = &Folder{Path: Text(dir)}
	var bytes int64
	err = Walk(dir, func(e Entry, st fs.FileInfo) error {
		path := Text(filepath.Join(dir, string(e.Name)))
		runs := func(p Process) bool { return p.Zombie == nil && p.Image.Exe == string(path) } // then a restart cannot write it
		if e.Mode.IsRegular() && !j.HasCopy(path) && !slices.ContainsFunc(j.Processes, runs) {
			files, bytes = append(files, path), bytes+st.Size()
		}
		if j.Folder.Entries = append(j.Folder.Entries, e); len(j.Folder.Entries) > maxEntries || bytes > MaxCopy {
			return fmt.Errorf("%s has more than %d entries or 1 GiB", dir, maxEntries)
		}
		return nil
	})
	if err == nil && len(j.Folder.Entries) == 0 {
		err = fmt.Errorf("%s is a directory of checkpoints", dir)
	}
	return files, err
}

// Has reports whether path lies in f, which may be nil.
func (f *Folder) Has(path Text) bool {
	return f != nil && strings.HasPrefix(string(path)+"/", string(f.Path)+"/")
}

func (f *Folder) check() error {
	if f != nil && (!filepath.IsAbs(string(f.Path)) || !within(len(f.Entries)-1, maxEntries) ||
		slices.ContainsFunc(f.Entries, func(e Entry) bool { return !filepath.IsLocal(string(e.Name)) })) {
		return fmt.Errorf("the directory %q has impossible entries", f.Path)
	}
	return nil
}
