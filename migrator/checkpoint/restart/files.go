package restart

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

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
	grant     *grant
	r         *checkpoint.Reader
	running   int // the PID of an earlier instance of the job that still runs, or 0
	record    checkpoint.Record
	ended     time.Time // see checkpoint.Dir.Ended
	rehearsal bool
	refusals  image.Refusals
	warnings  []string

	opened   []int          // a descriptor for each of Job.Files
	objects  []int          // a descriptor for each of Job.Objects
	readOnly []int          // likewise, for mappings that mprotect must not make writable
	dirs     []os.FileInfo  // the working directory of each of Job.Processes
	pipes    []int          // open only during open
	pipeEnds map[[2]int]int // likewise: the results of pipe(2), by the descriptor in pipes and the access mode
	sockets  []int
	all      []int
	unopened []*checkpoint.File // a rehearsal could not open them without a chmod

	spares    map[checkpoint.Text]checkpoint.Copy
	rewinds   []rewind
	removals  []string // these two are for the Folder and the Workdir
	renewals  []func() error
	later     []string          // see Job.Later
	leftovers []string          // see Job.Leftovers
	crowded   []checkpoint.Text // outputs that keep the bytes of other programs
	undo      []func() error    // for a job that does not start
}

func newFiles(r *checkpoint.Reader, o Options) (*files, error) {
	g, err := newGrant(&r.Job, o)
	if err != nil {
		return nil, err
	}
	// In root's session, the job of a user could type into root's terminal with TIOCSTI.
	o.Detach = o.Detach || g.isRoot() && g.firstUID() != 0
	return &files{Options: o, opener: newOpener(g), grant: g, r: r}, nil
}

// own makes close close fd, and passes its arguments on.
func (f *files) own(fd int, err error) (int, error) {
	if err == nil {
		f.all = append(f.all, fd)
	}
	return fd, err
}

func (f *files) close() {
	closeAll(&f.all)
	for _, undo := range slices.Backward(f.undo) {
		_ = undo() // the next restart accepts a file that stays
	}
}

func closeAll(fds *[]int) {
	for _, fd := range *fds {
		syscall.Close(fd)
	}
	*fds = nil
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
		f.refuse(fileChanged, "%s %s; %s.", path, how, f.remedy("--force DIR continues with the file as it is"))
	}
}

// remedy returns what the user can do about a changed file. rehome has no --force.
func (f *files) remedy(forced string) string {
	if f.Rehomed {
		return "remove an older output on that node, or try again when the job has closed the file"
	}
	return "mosixctl restart " + forced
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
	if err := f.planFolder(); err != nil || len(f.refusals) > 0 {
		return err
	}
	f.dirs = make([]os.FileInfo, len(f.r.Processes))
	for i, p := range f.r.Processes {
		if dir := f.path(p.Directory); p.Zombie == nil {
			var err error
			if f.dirs[i], err = f.statPath(dir+"/.", syscall.O_DIRECTORY, p.DirInode); err != nil {
				f.refuseMissing(dir, err)
			}
		}
	}
	for i := 0; i < len(f.r.Copies) && !f.rehearsal; i++ {
		if err := f.openCopy(&f.r.Copies[i]); err != nil {
			return err
		}
	}
	if err := f.remakeSpares(); err != nil {
		return err
	}
	f.opened = make([]int, len(f.r.Files))
	for i := range f.r.Files {
		x := &f.r.Files[i]
		if makers[x.Kind] == nil && f.cacheOf(x) == checkpoint.None {
			f.opened[i] = f.lockedAlready(i, f.openNamed(x))
		}
	}
	if err := f.openObjects(); err != nil || len(f.refusals) > 0 {
		return err
	}
	defer f.closePipes()
	if err := cmp.Or(f.asMaker(f.makePipes), f.makeSockets()); err != nil {
		return err
	}
	for i := range f.r.Files {
		x := &f.r.Files[i]
		var err error
		maker, cache := makers[x.Kind], f.cacheOf(x)
		if maker != nil {
			f.opened[i], err = maker(f, x)
		} else if cache != checkpoint.None {
			f.opened[i], err = f.again(f.objects[cache], x.Flags)
		}
		if err == nil && x.Kind != checkpoint.Standard && x.Flags&oPath == 0 && !slices.Contains(f.unopened, x) {
			err = setState(f.opened[i], x)
		}
		if err != nil {
			return fmt.Errorf("open the job's %s %s again: %w", x.Kind, x.Path, err)
		}
	}
	for i := range f.r.Files { // last, because a mode may forbid to open the file again
		if x := &f.r.Files[i]; x.Kind == checkpoint.Unnamed || x.Kind == checkpoint.PipeEnd && f.r.Pipes[x.Ref].Path == "" {
			if err := f.setOwner(f.opened[i], x); err != nil {
				return err
			}
		}
	}
	return nil
}

const (
	oPath = checkpoint.OPath
	// openFlags are the flags that only open can set. Those that create or truncate a file are not among them.
	openFlags = syscall.O_ACCMODE | syscall.O_SYNC | oPath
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

// errReadOnly says that only a chmod would let a rehearsal open a file.
var errReadOnly = errors.New("it is read-only")

// openOutput is like openPath, but also opens a file that the job has created with a read-only mode, as tar does.
func (f *files) openOutput(path string, flags int, inode uint64, saved *checkpoint.Owner) (int, error) {
	fd, err := f.openPath(path, flags, inode)
	var st syscall.Stat_t
	switch {
	case err != syscall.EACCES || saved == nil || f.grant.isRoot(), syscall.Lstat(path, &st) != nil,
		st.Mode != syscall.S_IFREG|saved.Mode || int(st.Uid) != os.Geteuid():
		return fd, err
	case f.rehearsal:
		return 0, errReadOnly
	}
	if err := syscall.Chmod(path, saved.Mode|0o600); err != nil {
		return 0, err
	}
	fd, err = f.openPath(path, flags, inode)
	return fd, cmp.Or(err, syscall.Chmod(path, saved.Mode))
}

// inLivingGroup returns the file of that name in the nearest control group that has it. A Go program keeps the CPU
// limit of its group open, and the group of a login ends with it.
func inLivingGroup(path string) string {
	for dir := filepath.Dir(path); strings.HasPrefix(dir, "/sys/fs/cgroup"); dir = filepath.Dir(dir) {
		if file := filepath.Join(dir, filepath.Base(path)); syscall.Access(file, 0) == nil {
			return file
		}
	}
	return os.DevNull // the root group has no limits
}

// openNamed opens a file by its path, and compares it with the saved one.
func (f *files) openNamed(x *checkpoint.File) int {
	path := f.path(x.Path)
	if x.Kind == checkpoint.Special && !x.Writes() && strings.HasPrefix(path, "/sys/fs/cgroup/") {
		path = inLivingGroup(path)
	}
	fd, err := f.own(f.openOutput(path, x.Flags&(openFlags|f.harmlessFlags(path)), x.Inode, x.Owner))
	if err == errReadOnly {
		f.unopened = append(f.unopened, x)
		fd, err = f.own(f.openPath(path, oPath, x.Inode))
	}
	var st syscall.Stat_t
	if err == nil {
		err = syscall.Fstat(fd, &st)
	}
	if err == nil {
		f.refuseRival(x, fd)
	}
	switch kind := st.Mode & syscall.S_IFMT; {
	case err != nil:
		f.refuseMissing(path, err)
	case x.Kind == checkpoint.Regular && kind != syscall.S_IFREG, x.Kind == checkpoint.Directory && kind != syscall.S_IFDIR:
		f.refuse(fileChanged, "%s is no longer a %s.", path, x.Kind)
	case f.rehearsal:
	case x.Kind == checkpoint.Directory && x.Pos != 0 && x.Inode != 0 && !isSame(fd, x.Inode, x.Born):
		f.refuseChanged(path, "is a copy of the directory that the job reads, and has its entries in another order")
	case x.Kind == checkpoint.Regular && f.r.HasCopy(x.Path):
		if x.Appends() && st.Size > x.Size {
			f.planCut(x, fd, &st)
		}
	case x.Kind == checkpoint.Regular:
		f.compare(x, fd, &st)
	}
	return fd
}

// harmlessFlags returns those of O_DIRECTORY and O_NOFOLLOW that do not keep openPath from opening path. F_GETFL shows them.
func (f *files) harmlessFlags(path string) (flags int) {
	st, err := os.Lstat(path)
	if err == nil && st.IsDir() {
		flags |= syscall.O_DIRECTORY
	}
	if err == nil && st.Mode().Type() != fs.ModeSymlink && len(f.lesser) == 0 {
		flags |= syscall.O_NOFOLLOW
	}
	return flags
}

// lockedAlready returns an inherited descriptor that has the exclusive locks of the job's file i, as under flock(1).
// The job could not take them through fd, which is the result otherwise.
func (f *files) lockedAlready(i, fd int) int {
	var locks []procfs.FileLock
	for _, p := range f.r.Processes {
		if n := slices.IndexFunc(p.FDs, func(x checkpoint.FD) bool { return x.File == i }); n >= 0 && locks == nil {
			for _, l := range p.FDs[n].Locks {
				locks = append(locks, procfs.FileLock(l))
			}
		}
	}
	if !slices.ContainsFunc(locks, func(l procfs.FileLock) bool { return l.Write }) || f.rehearsal {
		return fd
	}
	file, _ := os.Stat(pathOf(fd))                  // nil is not the same file
	own, _ := procfs.Default.FDNumbers(os.Getpid()) // none without /proc
	for _, n := range own {
		info, _ := procfs.Default.FDInfo(os.Getpid(), n) // no locks if it is closed
		if !slices.Equal(info.Locks, locks) || (int(info.Flags)^f.r.Files[i].Flags)&(openFlags|syscall.O_APPEND) != 0 || info.Flags&syscall.O_CLOEXEC != 0 {
			continue
		}
		if st, _ := os.Stat(pathOf(n)); os.SameFile(st, file) { // likewise
			return n
		}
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
	if file, _, err := checkpoint.OpenExisting(pathOf(fd)); err == nil && x.Sum != "" {
		same = x.Fingerprint(file) == x.Sum
		file.Close()
	} else {
		file.Close() // may be nil
	}
	if !x.Writes() && st.Ino == x.Inode && st.Size == x.Size && !x.FullyCovered() {
		same = false // only its mtime shows a change in the middle
	}
	if !same && f.planSpare(x, fd, st) {
		return
	}
	switch {
	case st.Size < x.Size:
		f.refuseChanged(path, fmt.Sprintf("has %d bytes, and had %d at the checkpoint (a shell's > empties a file, >> does not)", st.Size, x.Size))
	case !same, st.Size > x.Size && x.Writes() && !x.Appends() && x.Pos != x.Size: // Fortran opens its output with O_RDWR
		f.refuseChanged(path, "has changed since the checkpoint")
	case st.Size > x.Size && x.Writes():
		f.planCut(x, fd, st)
	}
}
