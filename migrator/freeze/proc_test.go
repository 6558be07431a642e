package freeze

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// TestDescribe: the image of this test says what the test knows about itself.
func TestDescribe(t *testing.T) {
	who := identityOf(os.Getpid())
	var m image.Process
	if err := describe(procfs.Default, os.Getpid(), false, &m); err != nil {
		t.Fatal(err)
	}
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	l := m.Layout
	if who.exe != exe || m.Comm != filepath.Base(exe)[:min(15, len(filepath.Base(exe)))] || who.uid != uint32(os.Getuid()) || len(who.auxv)%16 != 0 || len(who.auxv) == 0 {
		t.Errorf("%q, %q, uid %d, %d bytes of auxv", who.exe, m.Comm, who.uid, len(who.auxv))
	}
	if l.StartCode == 0 || l.StartCode >= l.EndCode || l.ArgStart == 0 || l.ArgStart >= l.ArgEnd || l.ArgEnd > l.EnvStart || l.EnvStart > l.EnvEnd {
		t.Errorf("layout %+v", l)
	}
	if _, err := StartTime(1 << 30); !errors.Is(err, tracer.ErrGone) {
		t.Errorf("start time of no process: %v, want %v", err, tracer.ErrGone)
	}
}

// TestSocketTimeout: a socket has a timeout for each direction, and a file has none.
func TestSocketTimeout(t *testing.T) {
	feature.Need(t, feature.Pidfd)
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fds[0])
	defer syscall.Close(fds[1])
	if err := syscall.SetsockoptTimeval(fds[0], syscall.SOL_SOCKET, syscall.SO_RCVTIMEO, &syscall.Timeval{Sec: 7}); err != nil {
		t.Fatal(err)
	}
	self, err := kern.PidfdOpen(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	defer self.Close()
	for _, tt := range []struct {
		fd    int
		sends bool
		want  time.Duration
	}{{fds[0], false, 7 * time.Second}, {fds[0], true, 0}, {fds[1], false, 0}, {int(self.Fd()), false, 0}, {-1, false, 0}} {
		if got := SocketTimeout(os.Getpid(), self, tt.fd, tt.sends); got != tt.want {
			t.Errorf("descriptor %d, sends %v: %v, want %v", tt.fd, tt.sends, got, tt.want)
		}
	}
}
