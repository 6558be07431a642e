package pages

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// TestUnread: a page that Send has skipped is an error, unless it lies past the end of its file.
func TestUnread(t *testing.T) {
	feature.Need(t, feature.MapFiles)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.Create(filepath.Join(t.TempDir(), "short"))
	must(err)
	defer f.Close()
	must(f.Truncate(mem.PageSize + 1))
	m, err := syscall.Mmap(int(f.Fd()), 0, 4*mem.PageSize, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE)
	must(err)
	defer func() { must(syscall.Munmap(m)) }()
	m[0] = 1
	as, _, err := procfs.Default.Areas(os.Getpid(), "maps", mem.Range{})
	must(err)
	as = slices.DeleteFunc(as, func(a image.Area) bool { return a.Name != f.Name() })
	first, end := mem.Range{Start: as[0].Start, End: as[0].Start + mem.PageSize}, as[0].Start+2*mem.PageSize
	must(CheckSkipped(os.Getpid(), []mem.Range{{Start: 0, End: mem.PageSize}, {Start: end, End: as[0].End}}))
	if CheckSkipped(os.Getpid(), []mem.Range{{Start: end - mem.PageSize, End: end}}) == nil {
		t.Error("the last page of the file may be left out")
	}

	pagemap, err := os.Open("/proc/self/pagemap")
	must(err)
	s := &Source{PID: os.Getpid(), Bound: true, pagemap: pagemap, zaps: manyZaps} // without mem, each read fails
	defer s.Close()
	d, err := s.Round(as, false, nil)
	must(err)
	if n, err := s.Send(d.Send, nil); n != 0 || err != nil || s.CheckSent() == nil || !slices.Equal(s.unread, []mem.Range{first}) {
		t.Errorf("Send returns %d, %v, and has skipped %v; CheckSent returns %v", n, err, s.unread, s.CheckSent())
	}
}
