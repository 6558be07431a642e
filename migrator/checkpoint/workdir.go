package checkpoint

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

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
)

// Workdir describes the directory of mosixctl run --checkpoint, if no other process works there (decision 0062).
type Workdir struct {
	Path  Text   `json:"path"`
	Names int    `json:"names"`          // how many entries the tree has
	Logs  []File `json:"logs,omitempty"` // closed files that were written since the job began
}

// Limits of a Workdir. The job may stand still while it is read.
const (
	maxWorkdirNames = 2000
	maxLogs         = 32
)

// Named is an entry of a Workdir as it is now.
type Named struct {
	Path Text
	kern.FileFacts
}

// IsDir reports whether n is a directory.
func (n Named) IsDir() bool { return n.Mode&syscall.S_IFMT == syscall.S_IFDIR }

// OwnWorkdir returns an empty Workdir at path for the job of process pid. It returns nil if the tree is large, or if
// other programs may write there.
func OwnWorkdir(path Text, pid int) *Workdir {
	local := []string{"ext4", "xfs", "btrfs", "f2fs", "zfs", "tmpfs", "overlay"}
	w := &Workdir{Path: path}
	if !slices.Contains(local, kern.FileSystemOf(os.Getpid(), string(path))) || w.HasNeighbours(pid) {
		return nil
	}
	if _, err := w.List(); err != nil {
		return nil
	}
	return w
}

// HasNeighbours reports whether another process may work in w than this one, process pid, their ancestors and the
// descendants of pid. A command such as ls does not count: that is a process of less than a second, which has
// begun in the later half of the life of pid.
func (w *Workdir) HasNeighbours(pid int) bool {
	now := uint64(kern.Now(kern.ClockBoottime) / int64(tick))
	passing := max(now-uint64(time.Second/tick), (now+InstanceOf(pid).Start)/2)
	descends := procfs.Default.Descends
	others, err := sharers.WorkingIn(string(w.Path))
	return err != nil || slices.ContainsFunc(others, func(other int) bool {
		if descends(other, pid) || descends(pid, other) || descends(os.Getpid(), other) {
			return false
		}
		instance := InstanceOf(other)
		return instance.PID != 0 && instance.Start <= passing
	})
}

// List returns the entries of w, each after its directory.
func (w *Workdir) List() (all []Named, err error) {
	err = Walk(string(w.Path), func(e Entry, _ fs.FileInfo) error {
		path := filepath.Join(string(w.Path), string(e.Name))
		if e.Mode.IsDir() && isCrowded(path) {
			return errors.ErrUnsupported
		}
		file, err := os.OpenFile(path, OPath|syscall.O_NOFOLLOW, 0)
		if err != nil {
			return err
		}
		defer file.Close()
		facts, err := kern.CachedOf(file)
		all = append(all, Named{Text(path), facts})
		if err == nil && (len(all) > maxWorkdirNames || facts.Born == 0 || facts.Mount != all[0].Mount) {
			return errors.ErrUnsupported
		}
		return err
	})
	return all, err
}

// isCrowded reports whether dir alone has too many entries for a Workdir. It reads no more than that.
func isCrowded(dir string) bool {
	file, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return false // Walk reports it
	}
	defer file.Close()
	names, _ := file.Readdirnames(maxWorkdirNames) // likewise
	return len(names) == maxWorkdirNames
}

// AddWorkdir completes w, and adds it to j. If the job is not held, and may have changed the tree since its
// checkpoint, the error is ErrBusy.
func (j *Job) AddWorkdir(w *Workdir) error {
	if j.hasLesser() {
		return nil
	}
	j.awaitTick()
	all, err := w.List()
	if err != nil {
		return nil // a restart then only warns of changed files
	}
	w.Names = len(all)
	began := beginningOf(j).Add(tick).UnixNano()
	frozen := time.UnixMilli(j.SavedUnixMS).Add(-tick).UnixNano()
	changing := false
	slices.SortFunc(all, func(a, b Named) int { return cmp.Compare(b.Mtime, a.Mtime) })
	for _, n := range all {
		if j.Uses(n.Path, n.Inode) {
			continue
		}
		changing = changing || n.Ctime >= frozen
		if n.IsRegular() && n.Mtime > began && int(n.UID) == os.Geteuid() && len(w.Logs) < maxLogs {
			log := File{Kind: Regular, Path: n.Path, Inode: n.Inode, Born: n.Born, Size: int64(n.Size), Mtime: n.Mtime}
			if err := log.seal(); err == nil {
				w.Logs = append(w.Logs, log)
			}
		}
	}
	if changing && len(w.Logs) > 0 && !j.Held {
		return ErrBusy
	}
	j.Workdir = w
	return nil
}

func (w *Workdir) check() error {
	if w != nil && (!filepath.IsAbs(string(w.Path)) || slices.ContainsFunc(w.Logs, func(f File) bool { return f.Size < 0 })) {
		return fmt.Errorf("the directory %q has impossible entries", w.Path)
	}
	return nil
}
