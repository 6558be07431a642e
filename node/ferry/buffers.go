package ferry

import (
	"sync"

	"mosix/homeproxy/namecache"
	"mosix/internal/tenth"
)

const largeFrame = (1<<20 + 64<<10) / tenth.Divisor // largest frame of package pages, with its header

// pools have buffers for frames with file content and memory. Allocating such a buffer costs more
// than sending it.
var pools = [...]struct {
	size int
	sync.Pool
}{{size: namecache.FetchSize}, {size: largeFrame}}

// Buffer returns a buffer for a payload of n bytes. The buffer may contain an earlier payload.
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

// Reuse puts the buffer of payload back into its pool. The caller must not use payload afterwards.
func Reuse(payload []byte) {
	for i := range pools {
		if p := &pools[i]; cap(payload) == p.size {
			b := payload // only this copy of the slice header goes to the heap
			p.Put(&b)
		}
	}
}
