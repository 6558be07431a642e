package snapshot

import (
	"bytes"
	"os"
	"syscall"
	"testing"

	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// TestAdviceInLastRound: a large process uses MADV_FREE between the last round and the freeze of its move.
func TestAdviceInLastRound(t *testing.T) {
	const size, madvFree = quickBytes + 3*mem.PageSize, 8
	b, err := syscall.Mmap(-1, 0, size+2*mem.PageSize, syscall.PROT_NONE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Munmap(b) }) // it cannot fail for a whole mapping
	area := b[mem.PageSize:][:size]             // the pages around it keep it apart from other areas
	if err := syscall.Mprotect(area, syscall.PROT_READ|syscall.PROT_WRITE); err != nil {
		t.Fatal(err)
	}
	copy(area, bytes.Repeat([]byte{1}, size))
	v := Adviser{Leaves: true}
	isReclaimable := func(held bool) bool {
		as, _, err := procfs.Default.Areas(os.Getpid(), "maps", mem.Range{})
		if err != nil {
			t.Fatal(err)
		}
		for _, a := range v.Advise(as, os.Getpid(), mem.Range{}, held, true) {
			if a.Len() == size && a.Advice.Has(image.Reclaimable) {
				return true
			}
		}
		return false
	}
	if isReclaimable(false) {
		t.Fatal("written memory counts as reclaimable")
	}
	if err := syscall.Madvise(area[:size/8&^(mem.PageSize-1)], madvFree); err != nil {
		t.Fatal(err)
	}
	if !isReclaimable(true) {
		t.Error("the freeze has missed MADV_FREE")
	}
}
