package pages

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"mosix/internal/feature"
)

// TestReadsDirectly: one descriptor with O_DIRECT is enough.
func TestReadsDirectly(t *testing.T) {
	if ReadsDirectly(os.Getpid()) {
		t.Fatal("before a file was opened with O_DIRECT")
	}
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "file"), os.O_CREATE|os.O_RDWR|syscall.O_DIRECT, 0o600)
	if errors.Is(err, syscall.EINVAL) {
		feature.Unless(t, errors.New("a file system with O_DIRECT"))
	}
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if !ReadsDirectly(os.Getpid()) {
		t.Error("a file that is open with O_DIRECT was not found")
	}
}
