package sharers

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"mosix/test/wait"
)

func newLog(t *testing.T) (*os.File, Descriptor) {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_WRONLY|os.O_CREATE, 0o600)
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return f, Descriptor{os.Getpid(), int(f.Fd())}
}

func TestHoldersInTheAudience(t *testing.T) {
	for script, want := range map[string]bool{
		`pass`:                              false,
		`os.open("/dev/fd/3", os.O_RDONLY)`: true,
		`os.open("/dev/fd/3", os.O_WRONLY)`: true,
	} {
		f, writer := newLog(t)
		found := startNeighbour(t, script+"; ready()", f).search(Query{Targets: []Target{{File: FileAt(f.Name())}}})
		if slices.ContainsFunc(found.Uses[0], question{writer: writer}.isAudience) != want {
			t.Errorf("after %s, a child is in the audience: %t", script, !want)
		}
	}
}

func TestVisitsOfTheAudience(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(*os.File) error
		want bool
	}{
		"truncation by the writer": {func(f *os.File) error { return f.Truncate(1) }, false},
		"open":                     {func(f *os.File) error { return os.WriteFile(f.Name(), nil, 0) }, true},
		"rename":                   {func(f *os.File) error { return os.Rename(f.Name(), f.Name()+".1") }, true},
	} {
		f, writer := newLog(t)
		a, err := Follow(writer)
		must(t, err)
		must(t, c.do(f))
		if a.Exists(writer) != c.want {
			t.Errorf("%s: there is an audience: %t", name, !c.want)
		}
		a.Close()
	}
}

func TestWatcherInTheAudience(t *testing.T) {
	f, writer := newLog(t)
	a, err := Follow(writer)
	must(t, err)
	defer a.Close()
	startNeighbour(t, `libc.inotify_add_watch(libc.inotify_init(), os.path.dirname(os.readlink(b"/dev/fd/3")), 2); ready()`, f)
	must(t, wait.Err("the watcher of IN_MODIFY", func() bool {
		exists := a.Exists(writer)
		audiences.mu.Lock()
		defer audiences.mu.Unlock()
		return exists && a.watched
	}))
}
