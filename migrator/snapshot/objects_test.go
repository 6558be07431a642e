package snapshot

import (
	"os"
	"testing"
	"time"

	"mosix/internal/samefile"
)

// TestStamp: a file counts as unchanged only if its size and times are the same, and are old enough
// to be reliable.
func TestStamp(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	look := func() stamp {
		s, err := stampOf(f)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	fresh := look()
	if !fresh.changed(look()) {
		t.Error("a file that was made just now counts as left alone: its times are too coarse to tell")
	}
	later := look()
	later.at = time.Now().Add(2 * samefile.Settled) // as if it had been read later
	if later.changed(look()) {
		t.Error("a file that was left alone counts as changed")
	}
	if err := f.Truncate(5); err != nil {
		t.Fatal(err)
	}
	if !later.changed(look()) {
		t.Error("another size is no change")
	}
	same := look()
	same.at = time.Now().Add(2 * samefile.Settled)
	old := time.Now().Add(-time.Hour)
	if err := os.Chtimes(f.Name(), old, old); err != nil {
		t.Fatal(err)
	}
	if !same.changed(look()) {
		t.Error("other times are no change")
	}
}
