package replace

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
)

func names(t *testing.T, dir string) (out []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

func TestPermissionsAreExact(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	path := filepath.Join(t.TempDir(), "key")
	for _, perm := range []os.FileMode{0o644, 0o600} {
		if err := File(path, []byte(perm.String()), perm); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(path)
		st, err2 := os.Stat(path)
		if err := errors.Join(err, err2); err != nil || st.Mode() != perm || string(b) != perm.String() {
			t.Errorf("%v: content %q, %v, %v", perm, b, st, err)
		}
	}
}

func TestFailureLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "taken"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := File(filepath.Join(dir, "taken"), nil, 0o600); err == nil || len(names(t, dir)) != 1 {
		t.Errorf("error %v, and the directory has %q", err, names(t, dir))
	}
}

// Only the temporary file of a crash goes: not that of another writer, nor a file of the user.
func TestLeftoversAreRemoved(t *testing.T) {
	dir, old := t.TempDir(), time.Now().Add(-time.Hour)
	for name, at := range map[string]time.Time{".a1234567890123": old, ".a2234567890123": time.Now(), ".a.swp": old, ".a1": old, ".b1234567890123": old} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	if err := File(filepath.Join(dir, "a"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, want := names(t, dir), []string{".a.swp", ".a1", ".a2234567890123", ".b1234567890123", "a"}; !slices.Equal(got, want) {
		t.Errorf("the directory has %q, want %q", got, want)
	}
}
