package shadow

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/migrator/freeze"
)

// viewed is a file that the test process has mapped for reading.
type viewed struct {
	*testing.T
	path string
}

func (v viewed) must(err error) {
	v.Helper()
	if err != nil {
		v.Fatal(err)
	}
}

func (v viewed) open(flags int) *os.File {
	f, err := os.OpenFile(v.path, flags, 0)
	v.must(err)
	v.Cleanup(func() { f.Close() })
	return f
}

// mmap maps the file shared, and closes the descriptor. It reads the page, after which a store on
// tmpfs causes no fault.
func (v viewed) mmap(flags, prot int) (b []byte, unmap func()) {
	f := v.open(flags)
	defer f.Close()
	// The kernel caches the permissions of a link in map_files by its range, so writers use other sizes.
	b, err := syscall.Mmap(int(f.Fd()), 0, 4096*prot, prot, syscall.MAP_SHARED)
	if v.must(err); b[0] == 0 {
		v.Fatal("the file is empty")
	}
	unmap = func() { _ = syscall.Munmap(b) } // fails the second time
	v.Cleanup(unmap)
	return b, unmap
}

func (v viewed) writer() ([]byte, func()) {
	return v.mmap(os.O_RDWR, syscall.PROT_READ|syscall.PROT_WRITE)
}

func (v viewed) watch() *Copies {
	c := WatchCopies(os.Getpid(), func(a image.Area) bool { return a.Name != v.path })
	v.Cleanup(c.Close)
	return c
}

func (v viewed) valid(c *Copies) {
	v.Helper()
	v.must(c.Err())
}

func (v viewed) invalid(c *Copies) {
	v.Helper()
	if c.Err() == nil {
		v.Fatal("the copy counts as valid")
	}
}

// onEachFS runs test with a file in the temporary directory, and with one on tmpfs.
func onEachFS(t *testing.T, name string, test func(v viewed)) {
	feature.Need(t, feature.TraceOthers, feature.MapFiles)
	for _, top := range []string{os.TempDir(), "/dev/shm"} {
		t.Run(name+strings.ReplaceAll(top, "/", " "), func(t *testing.T) {
			v := viewed{T: t}
			dir, err := os.MkdirTemp(top, "viewed")
			v.must(err)
			t.Cleanup(func() { os.RemoveAll(dir) })
			v.path = filepath.Join(dir, "data")
			v.must(os.WriteFile(v.path, []byte("a"), 0o644))
			time.Sleep(2 * stampStep) // a younger file is never of the kind timed
			v.mmap(os.O_RDONLY, syscall.PROT_READ)
			test(v)
		})
	}
}

// TestCopies: each way to store to a mapped file invalidates the copies, and readers do not.
func TestCopies(t *testing.T) {
	onEachFS(t, "readers", func(v viewed) {
		c := v.watch()
		v.valid(c)
		v.mmap(os.O_RDONLY, syscall.PROT_READ)
		v.open(os.O_WRONLY)
		v.valid(c)
		v.must(os.Remove(v.path))
		v.valid(c)
	})
	onEachFS(t, "a writer that stays", func(v viewed) {
		c, other := v.watch(), v.watch()
		v.valid(c)
		b, _ := v.writer()
		b[0]++
		v.invalid(c)
		v.invalid(other)
	})
	onEachFS(t, "a writer that has gone", func(v viewed) {
		c := v.watch()
		v.valid(c)
		was, err := os.Stat(v.path)
		v.must(err)
		b, unmap := v.writer()
		b[0]++
		unmap()
		v.must(os.Chtimes(v.path, was.ModTime(), was.ModTime()))
		v.invalid(c)
		v.valid(v.watch())
	})
	onEachFS(t, "a page that was dirty before", func(v viewed) {
		b, _ := v.writer()
		b[0]++
		v.must(syscall.Mprotect(b, syscall.PROT_READ))
		time.Sleep(2 * stampStep)
		v.invalid(v.watch())
	})
	onEachFS(t, "a descriptor from before", func(v viewed) {
		f := v.open(os.O_RDWR)
		holder := exec.Command("sleep", "600")
		holder.ExtraFiles = []*os.File{f}
		v.must(holder.Start())
		defer func() { _ = holder.Process.Kill(); _ = holder.Wait() }()
		c := v.watch()
		_ = c.Err() // the first search
		b, err := syscall.Mmap(int(f.Fd()), 0, 4096, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
		v.must(err)
		b[0] = b[1] + 'b'
		v.must(syscall.Munmap(b))
		v.invalid(c)
	})
	onEachFS(t, "no watch", func(v viewed) {
		closed, err := kern.InotifyOpen()
		v.must(err)
		v.must(closed.Close())
		swap := func() { watcher.mu.Lock(); watcher.n, closed = closed, watcher.n; watcher.mu.Unlock() }
		swap()
		defer swap()
		c := v.watch()
		defer c.Close()
		_ = c.Err()
		b, _ := v.writer()
		b[0]++
		v.invalid(c)
	})
	onEachFS(t, "no agent", func(v viewed) {
		b, unmap := v.writer()
		b[0]++
		unmap()
		time.Sleep(2 * stampStep)
		start, err := freeze.StartTime(os.Getpid())
		v.must(err)
		s := &Shadow{Process: id.Process{Start: start}}
		s.Copies.files = v.watch().files
		s.WasUnwatched()
		v.invalid(&s.Copies)
	})
}
