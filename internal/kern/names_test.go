package kern_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/kern"
)

// fileSystems returns directories on the file systems whose names a host may remember: that of the
// temporary directory, a tmpfs and an overlay.
func fileSystems(t *testing.T) map[string]string {
	t.Helper()
	feature.Need(t, feature.Mounts)
	runtime.LockOSThread() // with its mounts; the thread ends with the test
	if err := syscall.Unshare(syscall.CLONE_NEWNS); err != nil {
		t.Fatal(err)
	}
	mount := func(what, at, kind, options string, flags uintptr) error {
		return syscall.Mount(what, at, kind, flags, options)
	}
	if err := mount("", "/", "", "", syscall.MS_REC|syscall.MS_PRIVATE); err != nil {
		t.Fatal(err)
	}
	top := t.TempDir()
	dirs := map[string]string{}
	for _, n := range []string{"disk", "memory", "overlay"} {
		dirs[n] = filepath.Join(top, n)
		if err := os.Mkdir(dirs[n], 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := mount("t", dirs["memory"], "tmpfs", "", 0); err != nil {
		t.Fatal(err)
	}
	for _, n := range []string{"lower/dir", "upper", "work"} {
		if err := os.MkdirAll(filepath.Join(dirs["memory"], n), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range []string{"lower/file", "lower/dir/file"} {
		if err := os.WriteFile(filepath.Join(dirs["memory"], n), []byte("x"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	m := dirs["memory"]
	if err := mount("o", dirs["overlay"], "overlay", fmt.Sprintf("lowerdir=%s/lower,upperdir=%s/upper,workdir=%s/work", m, m, m), 0); err != nil {
		t.Logf("without an overlay: %v", err)
		delete(dirs, "overlay")
	}
	t.Cleanup(func() {
		_ = syscall.Unmount(dirs["overlay"], syscall.MNT_DETACH)
		_ = syscall.Unmount(m, syscall.MNT_DETACH)
	})
	return dirs
}

// TestNameWatch: each change is reported when the call that makes it has returned.
func TestNameWatch(t *testing.T) {
	for fs, dir := range fileSystems(t) {
		n, err := kern.InotifyOpen()
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		dir += "/top"
		p := func(name string) string { return filepath.Join(dir, name) }
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatalf("%s: %v", fs, err)
			}
		}
		must(os.Mkdir(dir, 0o755))
		must(os.Mkdir(p("sub"), 0o755))
		must(os.WriteFile(p("file"), []byte("x"), 0o644))
		must(os.Symlink("file", p("link")))
		wds := map[int32]string{}
		for _, name := range []string{"", "sub", "file", "link"} {
			f, err := kern.OpenPath(p(name))
			must(err)
			wd, err := n.Watch(f, kern.NameEvents|map[string]uint32{"link": kern.OneTimeSet}[name])
			must(err)
			wds[wd] = "<" + name + ">"
			f.Close()
		}
		for _, c := range []struct {
			name string
			do   func() error
			want []string // the object, the mask, and the name in it
		}{
			{"create", func() error { return os.WriteFile(p("new"), nil, 0o644) }, []string{"<>names new"}},
			{"look", func() error { _, err := os.Lstat(p("new")); return err }, nil},
			{"rename", func() error { return os.Rename(p("new"), p("sub/other")) }, []string{"<>names new", "<sub>names other"}},
			{"remove", func() error { return os.Remove(p("sub/other")) }, []string{"<sub>names other"}},
			{"make a directory", func() error { return os.Mkdir(p("sub/dir"), 0o755) }, []string{"<sub>names dir"}},
			{"remove it", func() error { return os.Remove(p("sub/dir")) }, []string{"<sub>names dir"}},
			{"link", func() error { return os.Link(p("file"), p("sub/hard")) }, []string{"<sub>names hard", "<file>attrs "}},
			{"write by the other name", func() error { return os.WriteFile(p("sub/hard"), []byte("yy"), 0o644) }, nil},
			{"chmod by the other name", func() error { return os.Chmod(p("sub/hard"), 0o600) }, []string{"<file>attrs "}},
			{"rename the other name", func() error { return os.Rename(p("sub/hard"), p("sub/hard2")) }, []string{"<file>ended "}},
			{"and back", func() error { return os.Rename(p("sub/hard2"), p("sub/hard")) }, []string{"<file>ended "}},
			{"remove the other name", func() error { return os.Remove(p("sub/hard")) }, []string{"<sub>names hard", "<file>attrs "}},
			{"set only the access time of a link", func() error { return exec.Command("touch", "-h", "-a", p("link")).Run() }, []string{"<link>times "}},
			{"set only its modification time", func() error { return exec.Command("touch", "-h", "-m", p("link")).Run() }, []string{"<link>times "}},
			{"chown a link", func() error { return os.Lchown(p("link"), 1, 1) }, []string{"<link>attrs "}},
			{"chmod a directory", func() error { return os.Chmod(p("sub"), 0o700) }, []string{"<sub>attrs "}},
			{"replace", func() error { return errors.Join(os.Symlink("sub", p("l2")), os.Rename(p("l2"), p("link"))) }, []string{"<>names link"}},
			{"rename a file", func() error {
				return errors.Join(os.Link(p("file"), p("f2")), os.Rename(p("f2"), p("f3")), os.Remove(p("f3")))
			}, []string{"<file>ended "}},
			{"rename a directory", func() error { return os.Rename(p("sub"), p("moved")) }, []string{"<>names sub", "<sub>ended "}},
			{"rename its parent", func() error { return errors.Join(os.Rename(dir, dir+"2"), os.Rename(dir+"2", dir)) }, []string{"<>ended "}},
		} {
			must(c.do())
			var got []string
			n.News(func(e kern.InotifyEvent) {
				for mask, word := range map[uint32]string{kern.NamesChanged: "names", syscall.IN_ATTRIB: "attrs", syscall.IN_ACCESS | syscall.IN_MODIFY: "times", kern.WatchEnded: "ended"} {
					if e.Mask&mask != 0 {
						got = append(got, wds[e.WD]+word+" "+e.Name)
					}
				}
			})
			for _, w := range c.want {
				if !slices.Contains(got, w) {
					t.Errorf("%s, %s: reported %q, without %q", fs, c.name, got, w)
				}
			}
			if c.want == nil && got != nil {
				t.Errorf("%s, %s: reported %q", fs, c.name, got)
			}
		}
	}
}

// TestWatchMounts: a change of the mounts is reported once, when its call has returned.
func TestWatchMounts(t *testing.T) {
	dir := fileSystems(t)["disk"]
	n, err := kern.InotifyOpen()
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	fd, err := n.WatchMounts(fmt.Sprintf("/proc/self/task/%d/mountinfo", syscall.Gettid()))
	if err != nil {
		t.Fatal(err)
	}
	news := func() bool { return n.News(func(kern.InotifyEvent) {}) }
	if news() {
		t.Error("a change was reported that was made before")
	}
	for _, c := range []struct {
		name string
		do   func() error
	}{
		{"mount", func() error { return syscall.Mount("t", dir, "tmpfs", 0, "") }},
		{"bind", func() error { return syscall.Mount(os.TempDir(), dir, "", syscall.MS_BIND, "") }},
		{"noatime", func() error {
			return syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_BIND|syscall.MS_NOATIME, "")
		}},
		{"umount", func() error { return syscall.Unmount(dir, 0) }},
		{"umount detached", func() error { return syscall.Unmount(dir, syscall.MNT_DETACH) }},
	} {
		if err := c.do(); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if first, second := news(), news(); !first || second {
			t.Errorf("%s: reported %v, then %v", c.name, first, second)
		}
	}
	n.ForgetMounts(fd)
	if err := syscall.Mount("t", dir, "tmpfs", 0, ""); err != nil || news() {
		t.Errorf("after ForgetMounts a change is reported, or cannot be made: %v", err)
	}
	if err := syscall.Unmount(dir, 0); err != nil {
		t.Error(err)
	}
}

// TestPageCache: after IsClean, a store through a mapping changes the ctime. InMemory sees that
// store, and makes no inotify event.
func TestPageCache(t *testing.T) {
	for fs, dir := range fileSystems(t) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatalf("%s: %v", fs, err)
			}
		}
		f, err := os.Create(filepath.Join(dir, "f"))
		must(err)
		defer f.Close()
		must(f.Truncate(5000))
		m, err := syscall.Mmap(int(f.Fd()), 0, 5000, syscall.PROT_WRITE, syscall.MAP_SHARED)
		must(err)
		defer syscall.Munmap(m)
		if m[0], m[4999] = 1, 1; kern.IsClean(f) {
			t.Errorf("%s: a file with a dirty page is clean", fs)
		}
		must(f.Sync())
		if old := time.Unix(1, 0); kern.IsClean(f) {
			must(os.Chtimes(f.Name(), old, old))
			m[0] = 2
			if st, err := f.Stat(); err != nil || st.ModTime().Equal(old) {
				t.Errorf("%s: a store to a clean file has left its times alone (%v)", fs, err)
			}
		}
		watch, err := syscall.InotifyInit1(syscall.IN_NONBLOCK)
		must(err)
		defer syscall.Close(watch)
		_, err = syscall.InotifyAddWatch(watch, f.Name(), syscall.IN_ALL_EVENTS)
		must(err)
		b := make([]byte, 5000)
		if n := kern.InMemory(f, 0, b); n != len(b) || !bytes.Equal(b, m) {
			t.Errorf("%s: InMemory has read %d bytes, or wrong ones", fs, n)
		}
		if n, _ := syscall.Read(watch, b); n > 0 {
			t.Errorf("%s: InMemory has made an inotify event", fs)
		}
		if must(f.Truncate(0)); kern.InMemory(f, 0, b) != 0 {
			t.Errorf("%s: InMemory reads beyond the end", fs)
		}
	}
}
