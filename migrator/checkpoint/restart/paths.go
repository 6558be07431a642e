package restart

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
)

// opener opens the paths of a job. If root restarts processes with fewer rights, these may have replaced a
// path since the checkpoint. They must not get a file that way, nor make root write to it.
type opener struct {
	lesser  []user           // empty unless root restarts the job
	trusted bool             // root has saved the job
	born    map[uint64]int64 // by inode; a new file can get the number of a removed one
}

// user has the rights of a thread for files.
type user struct {
	uid, gid uint32
	groups   []uint32
}

func (u user) does(f func() error) error { return kern.AsUser(u.uid, u.gid, u.groups, f) }

func newOpener(g *grant) opener {
	o := opener{trusted: g.isRoots(), born: map[uint64]int64{}}
	for _, x := range g.job.Objects {
		o.born[x.Inode] = x.Born
	}
	for _, x := range g.job.Files {
		o.born[x.Inode] = cmp.Or(x.Born, o.born[x.Inode])
	}
	for i := range g.job.Processes {
		p := &g.job.Processes[i]
		for thread := range p.TIDs() {
			r := g.of(p, thread)
			same := func(u user) bool { return u.uid == r.UID.FS && u.gid == r.GID.FS && slices.Equal(u.groups, r.Groups) }
			if g.isRoot() && r.ObeysModes() && !slices.ContainsFunc(o.lesser, same) {
				o.lesser = append(o.lesser, user{r.UID.FS, r.GID.FS, r.Groups})
			}
		}
	}
	return o
}

var (
	errLink     = errors.New("its path has a symbolic link, which a process of the job may have made")
	errReplaced = errors.New("it is not the saved file, and a process of the job has no right to it")
)

// openPath returns a descriptor of path, which led to inode at the checkpoint. Root's own rights apply only if
// the file is the same, or if only root can have put it there.
func (o *opener) openPath(path string, flags int, inode uint64) (int, error) {
	flags |= syscall.O_NONBLOCK | syscall.O_NOCTTY | syscall.O_CLOEXEC
	if len(o.lesser) == 0 {
		return syscall.Open(path, flags, 0)
	}
	target, err := kern.OpenDirectly(path, oPath|syscall.O_CLOEXEC)
	if err == syscall.ELOOP {
		err = errLink
	}
	if err != nil {
		return 0, err
	}
	defer syscall.Close(target)
	var st syscall.Stat_t
	if err := syscall.Fstat(target, &st); err != nil {
		return 0, err
	}
	if !o.trusted || !isSame(target, inode, o.born[inode]) && !onlyRootNames(path) {
		for _, u := range o.lesser {
			if err := u.does(func() error { return opensAs(path, flags, &st) }); err == syscall.EACCES && o.trusted {
				return 0, errReplaced
			} else if err != nil {
				return 0, err
			}
		}
	}
	return syscall.Open(pathOf(target), flags, 0)
}

// opensAs returns nil if the calling thread can open path, and that is the file want.
func opensAs(path string, flags int, want *syscall.Stat_t) error {
	fd, err := kern.OpenDirectly(path, flags)
	if err != nil {
		return err
	}
	defer syscall.Close(fd)
	var st syscall.Stat_t
	if err = syscall.Fstat(fd, &st); err == nil && (st.Dev != want.Dev || st.Ino != want.Ino) {
		err = errReplaced
	}
	return err
}

// onlyRootNames reports whether only root can change the names in a path.
func onlyRootNames(path string) bool {
	const othersWrite = 0o022
	for path = filepath.Clean(path); path != filepath.Dir(path); path = filepath.Dir(path) {
		var entry, dir syscall.Stat_t
		if cmp.Or(syscall.Lstat(path, &entry), syscall.Lstat(filepath.Dir(path), &dir)) != nil || dir.Uid != 0 ||
			dir.Mode&othersWrite != 0 && (dir.Mode&syscall.S_ISVTX == 0 || entry.Uid != 0) {
			return false
		}
	}
	return true
}

// statPath is like openPath, but returns only the attributes of the file.
func (o *opener) statPath(path string, flags int, inode uint64) (os.FileInfo, error) {
	fd, err := o.openPath(path, oPath|flags, inode)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()
	return f.Stat()
}

// asMaker calls f with the rights of the user who has saved the job, if root restarts it.
func (o *opener) asMaker(f func() error) error {
	if o.trusted || len(o.lesser) == 0 {
		return f()
	}
	return o.lesser[0].does(f)
}

// asOwner calls f, which makes or uses a name for the job. Root does so as the owner of that file, if the job has
// processes with fewer rights. owner may be nil.
func (o *opener) asOwner(owner *checkpoint.Owner, f func() error) error {
	if len(o.lesser) == 0 {
		return f()
	}
	i := slices.IndexFunc(o.lesser, func(u user) bool { return owner == nil && len(o.lesser) == 1 || owner != nil && u.uid == owner.UID })
	if i < 0 {
		return errors.New("root does not make it for processes with fewer rights than its owner")
	}
	return o.lesser[i].does(f)
}

// makeTemporary makes the directories above path, if a reboot removes them.
func makeTemporary(path string) {
	if slices.ContainsFunc([]string{"/tmp/", "/dev/shm/", "/run/"}, func(dir string) bool { return strings.HasPrefix(path, dir) }) {
		_ = os.MkdirAll(filepath.Dir(path), 0o700) // the caller reports a missing directory
	}
}

// setOwner gives a pipe or a file without a name its owner, its mode and its times.
func (o *opener) setOwner(fd int, x *checkpoint.File) error {
	owner := x.Owner
	if owner == nil && len(o.lesser) > 1 && x.Kind == checkpoint.Unnamed { // format 1; a memfd is open to all
		owner = &checkpoint.Owner{Mode: 0o600}
	}
	if owner == nil {
		return nil
	}
	if x.Mtime != 0 {
		if err := os.Chtimes(pathOf(fd), time.Unix(0, cmp.Or(x.Atime, x.Mtime)), time.Unix(0, x.Mtime)); err != nil {
			return err
		}
	}
	if os.Geteuid() == 0 {
		if err := os.Chown(pathOf(fd), int(owner.UID), int(owner.GID)); err != nil && len(o.lesser) > 0 {
			return err
		}
	}
	now, err := kern.Cached(pathOf(fd))
	if err != nil {
		return err
	}
	mode := owner.Mode
	if now.UID != owner.UID || now.GID != owner.GID || len(o.lesser) > 0 && !o.trusted { // these bits would grant other IDs
		mode &^= syscall.S_ISUID | syscall.S_ISGID
	}
	return os.NewSyscallError("chmod", syscall.Chmod(pathOf(fd), mode))
}
