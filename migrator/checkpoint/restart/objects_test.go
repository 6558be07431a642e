package restart

import (
	"bytes"
	"os"
	"testing"

	"mosix/internal/kern"
	"mosix/internal/mem"
)

func TestHoleBesideData(t *testing.T) {
	fd, err := kern.UnsealedMemfd("sparse")
	if err != nil {
		t.Fatal(err)
	}
	file := os.NewFile(uintptr(fd), "sparse")
	defer file.Close()
	b := bytes.Repeat(append(make([]byte, 2*mem.PageSize), 'x'), 2)
	if err := writeSparse(fd, b, mem.PageSize); err != nil || !has(file, mem.PageSize, b) {
		t.Fatal("the content differs: ", err)
	}
	if data, hole, _, err := kern.NextData(file, 0); data != 3*mem.PageSize || hole != 4*mem.PageSize {
		t.Errorf("data from %d to %d: %v", data, hole, err)
	}
}
