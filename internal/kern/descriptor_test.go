package kern_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/test/heavy"
)

// copyOwn copies one of the test's own descriptors, and closes the copy.
func copyOwn(t *testing.T, f *os.File) error {
	t.Helper()
	pidfd, err := kern.PidfdOpen(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	defer pidfd.Close()
	c, err := kern.PidfdGetfd(pidfd, int(f.Fd()), "copy")
	if err != nil {
		return err
	}
	return c.Close()
}

func TestCopiesOfQuietDescriptors(t *testing.T) {
	feature.Need(t, feature.Pidfd)
	for _, path := range []string{"/dev/null", "/dev/ptmx", "/dev/shm", os.Args[0]} {
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := copyOwn(t, f); err != nil {
			t.Errorf("%s: %v", path, err)
		}
		f.Close()
	}
}

// TestNoCopyOnFUSE writes to an rclone mount, which ends the upload of a file at its first flush.
// A tmpfs was mounted at the same place before, so the kernel reuses its numbers.
func TestNoCopyOnFUSE(t *testing.T) {
	heavy.Test(t)
	feature.Need(t, feature.Mounts, feature.Pidfd)
	_, err := exec.LookPath("rclone")
	feature.Unless(t, err)
	store, mount := t.TempDir(), t.TempDir()
	path := filepath.Join(mount, "out")
	if err := syscall.Mount("none", mount, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(path)
	if err := errors.Join(err, copyOwn(t, f), f.Close(), syscall.Unmount(mount, 0)); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(filepath.Join(store, "ready"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	server := exec.Command("rclone", "mount", "--config", os.DevNull, store, mount)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Wait(); close(ended) }()
	defer func() { _ = syscall.Unmount(mount, syscall.MNT_DETACH); _ = server.Process.Kill(); <-ended }()
	for syscall.Access(filepath.Join(mount, "ready"), 0) != nil {
		select {
		case err := <-ended:
			t.Fatalf("rclone has ended: %v", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
	if f, err = os.Create(path); err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for range 3 {
		if _, err := f.WriteString("line\n"); err != nil {
			t.Fatal(err)
		}
		if err := copyOwn(t, f); !errors.Is(err, kern.ErrNoticeable) {
			t.Errorf("a copy of the descriptor: %v, want ErrNoticeable", err)
		}
	}
}
