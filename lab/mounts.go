package lab

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"mosix/internal/power"
)

// searchPath is PATH on a node: the directory of the lab, then the standard directories.
const searchPath = nodeBin + ":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// homeOfRoot is the home of root on a node. The machine's /root is not changed.
const homeOfRoot = "/home/root"

// private lists the directories on which a node has its own, initially empty tmpfs.
var private = []struct {
	dir  string
	mode uint32
	must bool // without this directory, the lab cannot start
}{
	{"/tmp", 0o1777, true},
	{"/var/tmp", 0o1777, false},
	{"/dev/shm", 0o1777, false},
	{"/home", 0o755, true},
	{"/run", 0o755, true},
	{power.Supplies, 0o755, false}, // a node takes guests even if this machine runs on battery
}

// makeMounts makes the mounts of a node, in the mount namespace of its init. The new mounts hide
// some files that it needs. So it opens these files first, and mounts them through /proc/self/fd.
func makeMounts(spec initSpec) error {
	if err := mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the node's mounts private: %w", err)
	}
	state, err := os.Open(spec.Dir)
	if err != nil {
		return fmt.Errorf("open the node's state directory: %w", err)
	}
	defer state.Close()
	etc, err := os.Open("/etc")
	if err != nil {
		return fmt.Errorf("open the machine's /etc: %w", err)
	}
	defer etc.Close()
	binds := make([]*os.File, len(spec.Binds))
	for i, b := range spec.Binds {
		if binds[i], err = os.Open(b.Path); err != nil {
			return fmt.Errorf("open a file to bind: %w", err)
		}
		defer binds[i].Close()
	}
	// Mount /proc first: the mounts below use /proc/self/fd, which must belong to this PID
	// namespace.
	if err := mount("proc", "/proc", "proc", syscall.MS_NOSUID|syscall.MS_NODEV|syscall.MS_NOEXEC, ""); err != nil {
		return err
	}
	seen := map[string]bool{}
	for _, p := range private {
		dir, err := filepath.EvalSymlinks(p.dir) // /var/tmp may point to /tmp
		if errors.Is(err, fs.ErrNotExist) && !p.must {
			continue
		}
		if err != nil {
			return fmt.Errorf("the node needs a private %s: %w", p.dir, err)
		}
		if seen[dir] {
			continue
		}
		seen[dir] = true
		if err := mount("mosix-lab", dir, "tmpfs", syscall.MS_NODEV, fmt.Sprintf("mode=%o", p.mode)); err != nil {
			return err
		}
	}
	if err := mount("devpts", "/dev/pts", "devpts", syscall.MS_NOSUID|syscall.MS_NOEXEC, "mode=620,ptmxmode=666,gid="+strconv.Itoa(ttyGroup())); err != nil {
		return err
	}
	for _, dir := range []string{nodeBin, nodeState, machineEtc} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if err := bind(state, nodeState); err != nil {
		return err
	}
	for i, f := range binds {
		if err := provide(f, filepath.Join(nodeBin, spec.Binds[i].Name)); err != nil {
			return err
		}
	}
	return errors.Join(makeEtc(etc, string(spec.Node.Name)), makeHomes())
}

func mount(source, target, fstype string, flags uintptr, data string) error {
	if err := syscall.Mount(source, target, fstype, flags, data); err != nil {
		return fmt.Errorf("mount %s on %s: %w", cmp.Or(fstype, source, "flags"), target, err)
	}
	return nil
}

// bind mounts the open file or directory f on target, which must exist.
func bind(f *os.File, target string) error {
	if err := syscall.Mount(fmt.Sprintf("/proc/self/fd/%d", rawFD(f)), target, "", syscall.MS_BIND|syscall.MS_REC, ""); err != nil {
		return fmt.Errorf("bind %s on %s: %w", f.Name(), target, err)
	}
	return nil
}

// provide makes f available at target, so all users can read it, and execute it if it is
// executable. If the mode of the file or a noexec mount prevents that, it makes a copy.
func provide(f *os.File, target string) error {
	st, err := f.Stat()
	if err != nil {
		return fmt.Errorf("look at %s: %w", f.Name(), err)
	}
	if st.IsDir() {
		if err := os.Mkdir(target, 0o755); err != nil {
			return fmt.Errorf("bind %s: %w", f.Name(), err)
		}
		return bind(f, target)
	}
	want := fs.FileMode(0o444)
	if st.Mode()&0o111 != 0 {
		want = 0o555
	}
	to, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_EXCL, want)
	if err != nil {
		return fmt.Errorf("bind %s: %w", f.Name(), err)
	}
	defer to.Close()
	if st.Mode()&want == want && !noexec(f) {
		return bind(f, target)
	}
	if _, err := io.Copy(to, f); err != nil {
		return fmt.Errorf("copy %s: %w", f.Name(), err)
	}
	return to.Close()
}

func noexec(f *os.File) bool {
	const stNoexec = 8 // ST_NOEXEC of statfs(2)
	var st syscall.Statfs_t
	return syscall.Fstatfs(int(rawFD(f)), &st) == nil && st.Flags&stNoexec != 0
}

// addUsers adds lines for user1 and user2 to a passwd or group file, and replaces existing lines
// for these names.
func addUsers(file string, line func(name string, uid int) string) string {
	users := []string{line("user1", User1ID), line("user2", User2ID)}
	var b strings.Builder
	for l := range strings.Lines(file) {
		name, _, _ := strings.Cut(l, ":")
		if name == "user1" || name == "user2" {
			continue
		}
		b.WriteString(strings.TrimSuffix(l, "\n") + "\n")
	}
	for _, u := range users {
		b.WriteString(u + "\n")
	}
	return b.String()
}

func makeHomes() error {
	for _, h := range []struct {
		dir string
		uid int
	}{{"/home/user1", User1ID}, {"/home/user2", User2ID}, {homeOfRoot, 0}} {
		if err := os.Mkdir(h.dir, 0o700); err != nil {
			return err
		}
		if err := os.Chown(h.dir, h.uid, h.uid); err != nil {
			return err
		}
	}
	return nil
}

// userShell returns the path of bash, or of another shell if the machine has no bash.
func userShell() string {
	if _, err := os.Stat("/bin/bash"); err == nil {
		return "/bin/bash"
	}
	return "/bin/sh"
}

// ttyGroup returns the GID of the group tty in /etc/group, or 5, which all common distributions
// use.
func ttyGroup() int {
	b, err := os.ReadFile("/etc/group")
	if err != nil {
		return 5
	}
	for l := range strings.Lines(string(b)) {
		if f := strings.Split(strings.TrimSpace(l), ":"); len(f) > 2 && f[0] == "tty" {
			if gid, err := strconv.Atoi(f[2]); err == nil {
				return gid
			}
		}
	}
	return 5
}

// account is a user from a passwd file.
type account struct {
	name, home, shell string
	uid, gid          uint32
}

// findAccount looks up a user in a passwd file. The argument who is a name or a UID. A UID that is
// not in the file gets an account with / as its home.
func findAccount(passwd, who string) (account, error) {
	if who == "root" || who == "0" {
		return account{name: "root", home: homeOfRoot, shell: userShell()}, nil
	}
	for l := range strings.Lines(passwd) {
		f := strings.Split(strings.TrimSpace(l), ":")
		if len(f) < 7 || f[0] != who && f[2] != who {
			continue
		}
		uid, err1 := strconv.ParseUint(f[2], 10, 32)
		gid, err2 := strconv.ParseUint(f[3], 10, 32)
		if err1 != nil || err2 != nil {
			continue
		}
		return account{name: f[0], uid: uint32(uid), gid: uint32(gid), home: f[5], shell: f[6]}, nil
	}
	if n, err := strconv.ParseUint(who, 10, 32); err == nil {
		return account{name: who, uid: uint32(n), gid: uint32(n), home: "/", shell: "/bin/sh"}, nil
	}
	return account{}, fmt.Errorf("the node has no user %q: want root, user1, user2, a name in /etc/passwd, or a number", who)
}
