package ferry

import (
	"bytes"
	"os"
	"syscall"
	"testing"
	"unsafe"

	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/region"
)

// While the guest runs, a page that one of its system calls uses at home is not overwritten. The
// page from the host is older than the result of the call.
func TestPagesOfCallsWaitForTheEnd(t *testing.T) {
	b, err := syscall.Mmap(-1, 0, 3*mem.PageSize, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Munmap(b) }()
	at := mem.Addr(uintptr(unsafe.Pointer(&b[0])))
	page := func(i int) mem.Range {
		return mem.Range{Start: at + mem.Addr(i)*mem.PageSize, End: at + mem.Addr(i+1)*mem.PageSize}
	}
	m, err := kern.OpenMem(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	h := &homeMember{mem: m, Returning: Returning{Process: id.Process{PID: id.HomePID(os.Getpid())}, Region: &region.Region{}}}
	copy(b[mem.PageSize:], "what the kernel has put there")
	h.putBeside([]mem.Range{page(1)}, []mem.Range{{Start: at, End: page(2).End}}, bytes.Repeat([]byte{7}, 3*mem.PageSize))
	for i, want := range []byte{7, 'w', 7} {
		if got := b[i*mem.PageSize]; got != want {
			t.Errorf("page %d begins with %q, want %q", i, got, want)
		}
	}
	if h.shelf.Bytes() != mem.PageSize {
		t.Errorf("%d bytes wait; want %d", h.shelf.Bytes(), mem.PageSize)
	}
	if lost, err := h.shelf.Write(os.Getpid(), m); err != nil || len(lost) > 0 || b[mem.PageSize] != 7 {
		t.Errorf("at the end: %v, %v, and the page begins with %q", lost, err, b[mem.PageSize])
	}
}
