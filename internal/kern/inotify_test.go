package kern_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"mosix/internal/kern"
)

// TestWatchKeepsEarlierEvents: opens of a file are still reported after a second watch has asked
// only for its writes.
func TestWatchKeepsEarlierEvents(t *testing.T) {
	path := filepath.Join(t.TempDir(), "counters")
	if err := os.WriteFile(path, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := kern.InotifyOpen()
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	wd, err := n.WatchOpen(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Watch(path); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(path); err != nil {
		t.Fatal(err)
	}
	if written, opened := n.News(); len(written) != 0 || !slices.Equal(opened, []int32{wd}) {
		t.Errorf("written %v, opened %v; want only an open of %d", written, opened, wd)
	}
}
