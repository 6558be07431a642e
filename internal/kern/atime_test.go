package kern

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestAtimeIsDue compares IsDue with what a read does.
func TestAtimeIsDue(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	for read := range 3 {
		before, err := AtimeOf(path)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Millisecond) // the clock for files must advance
		if _, err := os.ReadFile(path); err != nil {
			t.Fatal(err)
		}
		after, err := AtimeOf(path)
		if err != nil {
			t.Fatal(err)
		}
		due := before.IsDue(time.Now().UnixNano())
		if due != (after.Atime != before.Atime) {
			t.Errorf("read %d: due is %t; before: %+v, after: %+v", read, due, before, after)
		}
	}
}
