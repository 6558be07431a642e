package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// A node has its own /etc directory. It has files for the node's host name and users, and links to
// the other files of the machine.
//
// The node's files are not mounted over single files of the machine's /etc. The kernel would remove
// such a mount when a program like useradd replaces the file by rename.

// makeEtc mounts the node's /etc. machine is an open descriptor of the machine's /etc.
func makeEtc(machine *os.File, node string) error {
	passwd, err := os.ReadFile("/etc/passwd")
	if err != nil {
		return err
	}
	group, err := os.ReadFile("/etc/group")
	if err != nil {
		return err
	}
	if err := bind(machine, machineEtc); err != nil {
		return err
	}
	if err := mount("mosix-lab", "/etc", "tmpfs", syscall.MS_NODEV, "mode=755"); err != nil {
		return err
	}
	shell := userShell()
	for name, content := range map[string]string{
		"hostname": node + "\n",
		"passwd": addUsers(string(passwd), func(name string, uid int) string {
			return fmt.Sprintf("%s:x:%d:%d:%s of the lab:/home/%s:%s", name, uid, uid, name, name, shell)
		}),
		"group": addUsers(string(group), func(name string, uid int) string { return fmt.Sprintf("%s:x:%d:", name, uid) }),
	} {
		if err := os.WriteFile(filepath.Join("/etc", name), []byte(content), 0o644); err != nil {
			return err
		}
	}
	return shareEtc()
}

// sharedEtc follows the changes of the machine's /etc.
type sharedEtc struct {
	mu     sync.Mutex
	shared time.Time // the directory's mtime for which nothing is left to do
}

// refresh adds the machine's new files. The init calls it before it starts a program.
func (e *sharedEtc) refresh() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	dir, err := os.Stat(machineEtc)
	if err != nil || dir.ModTime().Equal(e.shared) {
		return err
	}
	settled := time.Since(dir.ModTime()) > 2*time.Second // a change just after another can have the same mtime
	if err = shareEtc(); err == nil && settled {
		e.shared = dir.ModTime()
	}
	return err
}

// shareEtc adds each entry of the machine's /etc to the node's /etc, unless the node has a file
// with that name. Directories are bind mounts. Files are symbolic links, which stay valid if the
// machine replaces a file.
func shareEtc() error {
	entries, err := os.ReadDir(machineEtc)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		if err := shareEntry(filepath.Join(machineEtc, e.Name()), filepath.Join("/etc", e.Name()), e.Type()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err) // ErrNotExist is ignored: the machine has just removed the file
		}
	}
	return errors.Join(errs...)
}

func shareEntry(theirs, ours string, kind fs.FileMode) error {
	have, err := os.Lstat(ours)
	if kind.IsDir() {
		return shareFolder(theirs, ours, have)
	}
	if err == nil {
		return nil
	}
	to := theirs
	if kind&fs.ModeSymlink != 0 { // copy the link, because a relative target is valid only in /etc
		if to, err = os.Readlink(theirs); err != nil {
			return err
		}
	}
	return os.Symlink(to, ours)
}

// shareFolder mounts a directory of the machine. have describes the node's file with this name, or
// is nil.
func shareFolder(theirs, ours string, have fs.FileInfo) error {
	now, err := os.Lstat(theirs)
	switch {
	case err != nil:
		return err
	case have == nil:
		if err := os.Mkdir(ours, 0o755); err != nil {
			return err
		}
	case !have.IsDir() || os.SameFile(have, now):
		return nil
	default: // the machine has replaced the directory that was mounted
		if err := syscall.Unmount(ours, syscall.MNT_DETACH); err != nil {
			return nil // not a mount: a program on the node made this directory
		}
	}
	f, err := os.Open(theirs)
	if err != nil {
		return err
	}
	defer f.Close()
	return bind(f, ours)
}
