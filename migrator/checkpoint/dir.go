package checkpoint

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mosix/internal/replace"
)

// Names in a directory. The files of a version begin with its number.
const (
	manifestSuffix = ".manifest"
	pagesSuffix    = ".pages"
	tailPrefix     = "tail-"
	lockName       = "checkpoint.lock"
	claimName      = "running.lock"
	recordName     = "job.json"
	statusName     = "status"
	// OutputName is the file for the output of a detached job.
	OutputName = "output"
)

// Dir is a directory of checkpoints. While it is open, no other command can use it.
type Dir struct {
	Path string
	root *os.Root
	lock *os.File
}

// ErrNone means that a directory has no checkpoint.
var ErrNone = errors.New("there is no checkpoint")

// Create is like Open, but makes the directory if it is missing, and accepts an empty one.
func Create(path string) (*Dir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	return open(path, true)
}

// Open opens a directory of the calling user. It waits while another command uses it.
func Open(path string) (*Dir, error) { return open(path, false) }

func open(path string, create bool) (_ *Dir, err error) {
	d := &Dir{Path: path}
	if d.root, err = os.OpenRoot(path); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			d.Close()
		}
	}()
	st, err := d.root.Stat(".")
	if err == nil {
		err = checkOwner(path, st)
	}
	if err != nil {
		return nil, err
	}
	names, err := d.names()
	switch {
	case err != nil:
		return nil, err
	case slices.Contains(names, lockName), slices.ContainsFunc(names, func(n string) bool { return numberOf(n, manifestSuffix) > 0 || strings.HasPrefix(n, tailPrefix) }):
	case !create:
		return nil, fmt.Errorf("%w in %s", ErrNone, path)
	case len(names) > 0:
		return nil, fmt.Errorf("%s has other files than checkpoints; name an empty or a new directory", path)
	}
	if create && st.Mode().Perm() != 0o700 {
		if err := d.root.Chmod(".", 0o700); err != nil {
			return nil, err
		}
	}
	if d.lock, err = d.root.OpenFile(lockName, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	return d, os.NewSyscallError("flock", syscall.Flock(int(d.lock.Fd()), syscall.LOCK_EX))
}

// checkOwner refuses a file of another user, which could make this user run any code.
func checkOwner(path string, st fs.FileInfo) error {
	if uid := int(st.Sys().(*syscall.Stat_t).Uid); uid != os.Geteuid() {
		return fmt.Errorf("%s belongs to the user with UID %d; only its owner can use a checkpoint", path, uid)
	}
	return nil
}

// Close lets other commands use the directory.
func (d *Dir) Close() {
	d.lock.Close() // may be nil
	d.root.Close()
}

func (d *Dir) names() ([]string, error) {
	f, err := d.root.Open(".")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(0)
}

func nameOf(version int, suffix string) string { return strconv.Itoa(version) + suffix }

// numberOf returns the version to which a file with this suffix belongs, or 0.
func numberOf(name, suffix string) int {
	n, _ := strconv.ParseUint(strings.TrimSuffix(name, suffix), 10, 30) // compared below
	if nameOf(int(n), suffix) != name {
		return 0
	}
	return int(n)
}

// Versions returns the numbers of the checkpoints, ascending.
func (d *Dir) Versions() (out []int, err error) {
	names, err := d.names()
	for _, name := range names {
		if n := numberOf(name, manifestSuffix); n > 0 {
			out = append(out, n)
		}
	}
	slices.Sort(out)
	return out, err
}

// openFile opens a regular file of this user, and returns its size.
func (d *Dir) openFile(name string) (*os.File, int64, error) {
	f, err := d.root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}
	st, err := f.Stat()
	if err == nil {
		err = checkOwner(name, st)
	}
	if err == nil && !st.Mode().IsRegular() {
		err = fmt.Errorf("%s is not a regular file", name)
	}
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, st.Size(), nil
}

func (d *Dir) readFile(name string, most int64) ([]byte, error) {
	f, size, err := d.openFile(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if size > most {
		return nil, fmt.Errorf("%s has %d bytes, and the limit is %d", name, size, most)
	}
	if size > maxUnsummed {
		if err := checkSum(io.NewSectionReader(f, 0, size)); err != nil {
			return nil, err
		}
	}
	b := make([]byte, size)
	_, err = io.ReadFull(f, b)
	return b, err
}

// writeFile replaces a file, so that a crash leaves either the old or the new one.
func (d *Dir) writeFile(name string, b []byte) error { return replace.In(d.root, name, b, 0o600) }

func (d *Dir) sync() error {
	f, err := d.root.Open(".")
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// Manifest reads the manifest of a version.
func (d *Dir) Manifest(version int) (*Manifest, error) {
	b, err := d.readFile(nameOf(version, manifestSuffix), maxManifest)
	if err != nil {
		return nil, err
	}
	return Decode(b)
}

// Prune removes all versions but the last keep ones, and the files of pages that these do not need. It
// removes no pages while a manifest cannot be read.
func (d *Dir) Prune(keep int) error {
	versions, err := d.Versions()
	if err != nil {
		return err
	}
	needed := map[int]bool{}
	for i, v := range versions {
		if i < len(versions)-keep {
			err = cmp.Or(err, d.root.Remove(nameOf(v, manifestSuffix)))
			continue
		}
		m, unreadable := d.Manifest(v)
		if unreadable != nil {
			return err
		}
		for _, b := range m.Blocks {
			needed[int(b.File)] = true
		}
	}
	names, unlisted := d.names()
	if err = cmp.Or(err, unlisted, d.sync()); err != nil {
		return err
	}
	for _, name := range names {
		if n := numberOf(name, pagesSuffix); n > 0 && !needed[n] {
			err = cmp.Or(err, d.root.Remove(name))
		}
	}
	return err
}

// KeepTail copies the bytes of f, the file at original, from the offset from on into a new file. It returns
// the path of that when it is on the disk.
func (d *Dir) KeepTail(f *os.File, original string, from int64) (path string, err error) {
	base := filepath.Base(original)
	name := fmt.Sprintf("%s%s-%s", tailPrefix, time.Now().Format("20060102-150405.000000"), base[:min(len(base), 200)])
	tail, err := d.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", err
	}
	_, err = io.Copy(tail, io.NewSectionReader(f, from, 1<<62))
	if err = cmp.Or(err, tail.Sync(), tail.Close(), d.sync()); err != nil {
		_ = d.root.Remove(name)
	}
	return filepath.Join(d.Path, name), err
}

// HasProgress reports whether the directory at path has a checkpoint, or the mark of a finished job.
func HasProgress(path string) bool {
	d, err := Open(path)
	if err != nil {
		return false
	}
	defer d.Close()
	versions, _ := d.Versions()
	r, _ := d.Record() // the command that uses the directory reports errors
	return len(versions) > 0 || r.Status != nil
}

// HasOtherInputs reports whether the record at path has Inputs that differ from inputs.
func HasOtherInputs(path, inputs string) bool {
	d, err := Open(path)
	if err != nil {
		return false
	}
	defer d.Close()
	r, _ := d.Record() // the command that uses the directory reports errors
	return r.Inputs != "" && r.Inputs != inputs
}

// Remove removes the checkpoints and the record at path, and the directory if it has no tails of files.
// It leaves the directory of a running job alone.
func Remove(path string) {
	d, err := Open(path)
	if err != nil {
		return
	}
	defer d.Close()
	if d.checkIdle() == nil && d.Prune(0) == nil {
		// NFS keeps a name for the lock until it is closed.
		_, _, _, _, _, _ = d.root.Remove(recordName), d.root.Remove(statusName), d.root.Remove(claimName), d.root.Remove(lockName), d.lock.Close(), os.Remove(path) // what stays only takes room
	}
}
