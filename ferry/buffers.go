package ferry

import (
	"sync"

	"mosix/homeproxy/known"
)

const largeFrame = 1<<20 + 64<<10 // largest frame of package pages, with its header

// pools have buffers for frames with files and memory. To allocate one costs more than to send it.
var pools = [...]struct {
	size int
	sync.Pool
}{{size: known.FetchSize}, {size: largeFrame}}

// Buffer returns room for a payload of n bytes. It may contain an earlier payload.
func Buffer(n int) []byte {
	for i := range pools {
		if p := &pools[i]; n >= p.size/4 && n <= p.size {
			if b, ok := p.Get().(*[]byte); ok {
				return (*b)[:n]
			}
			return make([]byte, n, p.size)
		}
	}
	return make([]byte, n)
}

// Reuse lets Buffer return payload again. The caller must not use it any more.
func Reuse(payload []byte) {
	for i := range pools {
		if p := &pools[i]; cap(payload) == p.size {
			b := payload // only this copy of the slice header goes to the heap
			p.Put(&b)
		}
	}
}
