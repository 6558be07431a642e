package kern_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/test/heavy"
)

func create(t *testing.T, path string, flags int) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, flags|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func wantRoom(t *testing.T, what string, f *os.File, want bool) {
	t.Helper()
	if got := kern.WriteRoom(f); got > 0 != want {
		t.Errorf("%s has room for %d bytes", what, got)
	}
}

func TestWriteRoomOfDescriptors(t *testing.T) {
	memfd := func(flags int) *os.File {
		fd, err := unix.MemfdCreate("room", flags|unix.MFD_CLOEXEC)
		if err != nil {
			t.Fatal(err)
		}
		f := os.NewFile(uintptr(fd), "memfd")
		t.Cleanup(func() { f.Close() })
		return f
	}
	wantRoom(t, "a memfd that can be sealed", memfd(unix.MFD_ALLOW_SEALING), false)
	sealed := memfd(unix.MFD_ALLOW_SEALING)
	if _, err := unix.FcntlInt(sealed.Fd(), unix.F_ADD_SEALS, unix.F_SEAL_GROW|unix.F_SEAL_SEAL); err != nil {
		t.Fatal(err)
	}
	wantRoom(t, "a memfd that cannot grow", sealed, false)
	f := memfd(0)
	path := "/proc/self/fd/" + strconv.Itoa(int(f.Fd()))
	for flags, want := range map[int]bool{
		os.O_WRONLY: true, os.O_RDWR | os.O_APPEND: true, os.O_RDONLY: false, os.O_WRONLY | os.O_SYNC: false, os.O_WRONLY | syscall.O_DSYNC: false,
	} {
		wantRoom(t, fmt.Sprintf("a file opened with %#x", flags), create(t, path, flags), want)
	}
	if _, err := f.Seek(1<<44, io.SeekStart); err != nil {
		t.Fatal(err)
	}
	wantRoom(t, "a position near the largest size", f, false)
	wantRoom(t, "/proc/self/comm", create(t, "/proc/self/comm", os.O_WRONLY), false)
	wantRoom(t, "/dev/null", create(t, "/dev/null", os.O_WRONLY), false)
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := unix.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	wantRoom(t, "a FIFO", create(t, fifo, os.O_RDWR), false)
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range fds {
		f := os.NewFile(uintptr(fd), "socket")
		defer f.Close()
		wantRoom(t, "a socket", f, false)
	}
}

func TestWriteRoomOfFileSystems(t *testing.T) {
	heavy.Test(t)
	feature.Need(t, feature.Mounts)
	for _, x := range []struct {
		name, mount string
		want        bool
	}{
		{"tmpfs", "mount -t tmpfs -o size=80m disk mnt", true},
		{"nearly full", "mount -t tmpfs -o size=80m disk mnt; fallocate -l 20m mnt/filler", false},
		{"ext4", "mkfs.ext4 -q disk; mount -o loop disk mnt", true},
		{"reserved blocks", "mkfs.ext4 -q -m 50 disk; mount -o loop disk mnt", false},
		{"sync", "mkfs.ext4 -q disk; mount -o loop,sync disk mnt", false},
		{"btrfs", "truncate -s 512M disk; mkfs.btrfs -q disk; mount -o loop disk mnt", false},
		{"overlay", "mkdir low up work; mount -t overlay -o lowerdir=low,upperdir=up,workdir=work disk mnt", false},
		{"ext4 quota", "mkfs.ext4 -q -O quota disk; mount -o loop,usrquota disk mnt", false},
		{"tmpfs quota", "mount -t tmpfs -o size=80m,usrquota disk mnt", false},
	} {
		t.Run(x.name, func(t *testing.T) {
			dir := t.TempDir()
			cmd := exec.Command("sh", "-ec", "mkdir mnt; truncate -s 128M disk; "+x.mount)
			cmd.Dir = dir
			t.Cleanup(func() { _ = unix.Unmount(filepath.Join(dir, "mnt"), unix.MNT_DETACH) })
			if out, err := cmd.CombinedOutput(); err != nil && strings.HasSuffix(x.name, "quota") {
				t.Logf("not tested: many kernels are built without these quotas: %s", out)
				return
			} else if err != nil {
				feature.Unless(t, fmt.Errorf("%s: %w: %s", x.mount, err, out))
			}
			f := create(t, filepath.Join(dir, "mnt", "file"), os.O_WRONLY)
			wantRoom(t, "a new file", f, x.want)
		})
	}
}
