package restart

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
)

// Values of image.Refusal.What for a file that prevents a restart.
const (
	fileMissing = "file-missing"
	fileChanged = "file-changed"
	fileInUse   = "file-in-use"
)

// files opens the files of a job in this process. The new processes inherit them.
type files struct {
	Options
	opener
	grant    *grant
	r        *checkpoint.Reader
	running  int // the PID of an earlier instance of the job that still runs, or 0
	refusals image.Refusals

	opened   []int         // a descriptor for each of Job.Files
	objects  []int         // a descriptor for each of Job.Objects
	readOnly []int         // likewise, for mappings that mprotect must not make writable
	dirs     []os.FileInfo // the working directory of each of Job.Processes
	pipes    [][2]int
	sockets  []int
	all      []int
	longer   []grown
}

// grown is a file that is longer than at the checkpoint.
type grown struct {
	*checkpoint.File
	fd int
}

// own makes close close fd, and passes its arguments on.
func (f *files) own(fd int, err error) (int, error) {
	if err == nil {
		f.all = append(f.all, fd)
	}
	return fd, err
}

func (f *files) close() {
	for _, fd := range f.all {
		syscall.Close(fd)
	}
}

func (f *files) refuse(what, why string, args ...any) {
	if r := (image.Refusal{What: what, Why: fmt.Sprintf(why, args...)}); !slices.Contains(f.refusals, r) {
		f.refusals = append(f.refusals, r)
	}
}

func (f *files) refuseMissing(path string, err error) {
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		err = failure.Err
	}
	f.refuse(fileMissing, "Cannot open %s: %v; %s.", path, err, cmp.Or(f.Remedy, "mosixctl restart --map OLD=NEW names another place"))
}

func (f *files) refuseChanged(path, how string) {
	if !f.Force {
		f.refuse(fileChanged, "%s %s; --force continues with the file as it is.", path, how)
	}
}

// refuseInUse keeps two instances of the job from writing one file.
func (f *files) refuseInUse(saved checkpoint.Text) {
	if f.running != 0 && f.path(saved) == string(saved) {
		f.refuse(fileInUse, "The job still runs as process %d, and writes %s; end it first.", f.running, saved)
	}
}

func pathOf(fd int) string { return fmt.Sprintf("/proc/self/fd/%d", fd) }

// open opens all files. It lists those that are missing or have changed in f.refusals.
func (f *files) open() error {
	f.dirs = make([]os.FileInfo, len(f.r.Processes))
	for i, p := range f.r.Processes {
		if dir := f.path(p.Directory); p.Zombie == nil {
			var err error
			if f.dirs[i], err = f.statPath(dir+"/.", syscall.O_DIRECTORY, p.DirInode); err != nil {
				f.refuseMissing(dir, err)
			}
		}
	}
	f.opened = make([]int, len(f.r.Files))
	for i := range f.r.Files {
		if x := &f.r.Files[i]; x.Path != "" {
			f.opened[i] = f.openNamed(x)
		}
	}
	if err := f.openObjects(); err != nil || len(f.refusals) > 0 {
		return err
	}
	if err := f.asMaker(func() error { return cmp.Or(f.makePipes(), f.makeSockets()) }); err != nil {
		return err
	}
	for i := range f.r.Files {
		x := &f.r.Files[i]
		var err error
		if x.Path == "" {
			f.opened[i], err = f.make(x)
		}
		if err == nil && x.Kind != checkpoint.Standard && x.Flags&oPath == 0 {
			err = setState(f.opened[i], x)
		}
		if err != nil {
			return fmt.Errorf("open the job's %s %s again: %w", x.Kind, x.Path, err)
		}
	}
	for i := range f.r.Files { // last, because a mode may forbid to open the file again
		if x := &f.r.Files[i]; x.Path == "" && (x.Kind == checkpoint.Unnamed || x.Kind == checkpoint.PipeEnd) {
			if err := f.setOwner(f.opened[i], x); err != nil {
				return err
			}
		}
	}
	return nil
}

const (
	oPath = 0x200000
	// openFlags are the flags that only open can set. Those that create or truncate a file are not among them.
	openFlags = syscall.O_ACCMODE | syscall.O_SYNC | syscall.O_DIRECTORY | oPath
)

// setState gives a descriptor the flags and the position of x.
func setState(fd int, x *checkpoint.File) error {
	if _, err := kern.Fcntl(fd, syscall.F_SETFL, x.Flags&^syscall.O_ASYNC); err != nil {
		return err
	}
	if _, err := syscall.Seek(fd, x.Pos, io.SeekStart); err != nil && x.Pos != 0 && x.Kind != checkpoint.Special {
		return err
	}
	return nil
}

// make returns a descriptor for a file without a path.
func (f *files) make(x *checkpoint.File) (int, error) {
	again := func(fd int) (int, error) {
		return f.own(syscall.Open(pathOf(fd), x.Flags&(syscall.O_ACCMODE|oPath)|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0))
	}
	switch x.Kind {
	case checkpoint.Standard:
		return int(f.Streams[x.Ref].Fd()), nil
	case checkpoint.Unnamed:
		return again(f.objects[x.Ref])
	case checkpoint.PipeEnd:
		return again(f.pipes[x.Ref][0])
	case checkpoint.SocketEnd:
		return f.sockets[x.Ref], nil
	case checkpoint.EventFD:
		return f.own(kern.Eventfd(x.Value, x.Ref == 1))
	case checkpoint.SignalFD:
		return f.own(kern.Signalfd(x.Value))
	case checkpoint.Epoll:
		return f.own(syscall.EpollCreate1(syscall.EPOLL_CLOEXEC))
	}
	return 0, errors.New("it has no path")
}

// openNamed opens a file by its path, and compares it with the saved one.
func (f *files) openNamed(x *checkpoint.File) int {
	path := f.path(x.Path)
	fd, err := f.own(f.openPath(path, x.Flags&openFlags, x.Inode))
	var st syscall.Stat_t
	if err == nil {
		err = syscall.Fstat(fd, &st)
	}
	switch kind := st.Mode & syscall.S_IFMT; {
	case err != nil:
		f.refuseMissing(path, err)
	case x.Kind == checkpoint.Regular && kind != syscall.S_IFREG, x.Kind == checkpoint.Directory && kind != syscall.S_IFDIR:
		f.refuse(fileChanged, "%s is no longer a %s.", path, x.Kind)
	case x.Kind == checkpoint.Regular:
		f.compare(x, fd, &st)
	}
	return fd
}

// compare refuses a regular file that has changed, or notes that it must be cut back.
func (f *files) compare(x *checkpoint.File, fd int, st *syscall.Stat_t) {
	path := f.path(x.Path)
	if x.Writes() {
		f.refuseInUse(x.Path)
	}
	if x.Untouched(st) && st.Ino == x.Inode {
		return
	}
	same := x.Untouched(st)
	if file, err := os.Open(pathOf(fd)); err == nil && x.Sum != "" {
		same = x.Fingerprint(file) == x.Sum
		file.Close()
	} else {
		file.Close() // may be nil
	}
	if !x.Writes() && st.Ino == x.Inode && st.Size == x.Size && !x.FullyCovered() {
		same = false // only its mtime shows a change in the middle
	}
	switch {
	case st.Size < x.Size:
		f.refuseChanged(path, fmt.Sprintf("has %d bytes, and had %d at the checkpoint (a shell's > empties a file, >> does not)", st.Size, x.Size))
	case !same, st.Size > x.Size && x.Writes() && !x.Appends() && x.Pos != x.Size: // Fortran opens its output with O_RDWR
		f.refuseChanged(path, "has changed since the checkpoint")
	case st.Size > x.Size && x.Writes():
		if pid := otherWriter(fd); pid != 0 && f.running == 0 && !f.Force {
			f.refuse(fileInUse, "%s must be cut back, but process %d writes it too; end that process, or add --force.", path, pid)
		}
		f.longer = append(f.longer, grown{x, fd})
	}
}

// otherWriter returns a process that has the file of fd open for writing, or 0. It ignores this process and
// its ancestors, which have passed the file on.
func otherWriter(fd int) int {
	link, _ := os.Readlink(pathOf(fd))
	pids, _ := procfs.Default.PIDs()
	for _, pid := range pids {
		fds, _ := procfs.Default.FDs(pid) // fails for the processes of other users
		for _, x := range fds {
			if x.Link != link || pid == os.Getpid() || procfs.Default.Descends(os.Getpid(), pid) {
				continue
			}
			if info, err := procfs.Default.FDInfo(pid, x.N); err == nil && info.Writable() {
				return pid
			}
		}
	}
	return 0
}

// cutBack cuts the files that have grown to their saved lengths, after all their tails are in dir.
func (f *files) cutBack(dir *checkpoint.Dir) (cuts []Cut, err error) {
	var todo []func() error
	for _, x := range f.longer {
		path := f.path(x.Path)
		if slices.ContainsFunc(cuts, func(c Cut) bool { return c.Path == path }) {
			continue
		}
		file, st, err := checkpoint.OpenExisting(pathOf(x.fd)) // path may lead to another file by now
		if err != nil {
			return nil, err
		}
		tail, err := dir.KeepTail(file, path, x.Size)
		if file.Close(); err != nil {
			return nil, fmt.Errorf("keep the end of %s: %w", path, err)
		}
		cuts, todo = append(cuts, Cut{path, st.Size - x.Size, tail}), append(todo, func() error { return syscall.Ftruncate(x.fd, x.Size) })
	}
	for _, cut := range todo {
		err = cmp.Or(err, cut())
	}
	return cuts, err
}
