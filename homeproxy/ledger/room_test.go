package ledger

import (
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// filled is a world whose pipe has unread bytes.
type filled struct {
	*world
	size, unread int
}

func (f *filled) Room(int32, Descriptor) int { return PipeRoom(f.size, f.unread) }

// Whatever has passed through a real pipe, it takes all writes that the ledger would hold for it.
func TestHeldWritesFitIntoARealPipe(t *testing.T) {
	const setSize = 1031
	data := make([]byte, 16*mem.PageSize)
	lengths := rapid.OneOf(rapid.IntRange(1, 3*mem.PageSize), rapid.SampledFrom([]int{1, 20, 1000, 2048, 2049, 4095, 4096, 4097}))
	rapid.Check(t, func(t *rapid.T) {
		size := mem.PageSize << rapid.IntRange(0, 4).Draw(t, "size")
		var ends [2]int
		if err := syscall.Pipe2(ends[:], syscall.O_NONBLOCK); err != nil {
			t.Fatal(err)
		}
		defer syscall.Close(ends[0])
		defer syscall.Close(ends[1])
		if _, _, e := syscall.Syscall(syscall.SYS_FCNTL, uintptr(ends[1]), setSize, uintptr(size)); e != 0 {
			t.Fatal(e)
		}
		h, p := &home{Ledger: New(false)}, &filled{world: newWorld(), size: size}
		makeOldest := func() {
			e := h.All()[0]
			if got, err := syscall.Write(ends[1], e.Data); got != len(e.Data) {
				t.Fatalf("a pipe with %d bytes takes %d of %d: %v", p.unread, got, len(e.Data), err)
			}
			p.unread += len(e.Data)
			h.add(Entry{Kind: Made, Size: e.At, N: -1})
		}
		for range 500 {
			step := rapid.IntRange(0, 3).Draw(t, "step")
			switch {
			case step == 0:
				n, _ := syscall.Read(ends[0], data[:p.unread-rapid.IntRange(0, p.unread).Draw(t, "left")]) // it has these bytes
				p.unread -= n
			case step == 1 && h.Holds():
				makeOldest()
			default:
				h.seq++
				h.add(h.Sort(Call{Seq: h.seq, Request: request(abi.SysWrite, pipe, string(data[:lengths.Draw(t, "write")]))}, p).Entries...)
			}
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
