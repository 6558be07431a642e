package ledger

import (
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"mosix/internal/mem"
)

// Whatever has passed through a real pipe, it takes all writes that the ledger would hold for it.
func TestHeldWritesFitIntoARealPipe(t *testing.T) {
	const size, setSize = 16 * mem.PageSize, 1031
	data := make([]byte, size)
	lengths := rapid.OneOf(rapid.IntRange(1, 3*mem.PageSize), rapid.SampledFrom([]int{1, 2048, 2049, 4095, 4096, 4097}))
	rapid.Check(t, func(t *rapid.T) {
		var ends [2]int
		if err := syscall.Pipe2(ends[:], syscall.O_NONBLOCK); err != nil {
			t.Fatal(err)
		}
		defer syscall.Close(ends[0])
		defer syscall.Close(ends[1])
		if _, _, e := syscall.Syscall(syscall.SYS_FCNTL, uintptr(ends[1]), setSize, size); e != 0 {
			t.Fatal(e)
		}
		unread := 0
		for range 20 {
			var use pipeUse
			room := PipeRoom(size, unread) / mem.PageSize
			for range 40 {
				n := lengths.Draw(t, "write")
				use = use.after(n)
				if use.pages > room {
					break
				}
				if got, err := syscall.Write(ends[1], data[:n]); got != n {
					t.Fatalf("a pipe with %d bytes takes %d of %d: %v", unread, got, n, err)
				}
				unread += n
			}
			n, _ := syscall.Read(ends[0], data[:unread-rapid.IntRange(0, unread).Draw(t, "left")]) // it has these bytes
			unread -= n
		}
	})
}

func TestSmallWritesFillWholePages(t *testing.T) {
	var use pipeUse
	for range 1024 {
		use = use.after(64)
	}
	if use.pages != 16 {
		t.Errorf("64 KiB take %d pages", use.pages)
	}
}
