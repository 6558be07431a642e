package guest

import (
	"sync/atomic"
	"time"

	"mosix/homeproxy/namecache"
	"mosix/internal/kern"
)

// cacheIdle is how long the content of files is kept after the last read from the cache.
const cacheIdle = time.Minute

// fileCache caches the content of files for all guests of this host. Its memory lies outside the Go
// heap. If the cache were in the heap, the garbage collector would let the heap grow to twice the
// cache's size.
type fileCache struct {
	size int // capacity in bytes

	used atomic.Bool // a guest has read since freeUnused last ran

	of     *Answers          // its lock guards the fields below
	memory []byte            // the mapping that holds the blocks
	blocks *namecache.Blocks // nil while the cache has no memory
}

// open gives the cache its memory, if it has none.
func (c *fileCache) open() {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	if c.blocks != nil {
		return
	}
	if memory, err := kern.MapAnonymous(c.size); err == nil {
		c.memory, c.blocks = memory, namecache.NewBlocks(memory)
		time.AfterFunc(cacheIdle, c.freeUnused)
	}
}

// freeUnused gives the memory back to the kernel if no guest has read for cacheIdle.
func (c *fileCache) freeUnused() {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	if c.used.Swap(false) {
		time.AfterFunc(cacheIdle, c.freeUnused)
		return
	}
	_ = kern.Unmap(c.memory) // fails only for a range that is not mapped
	c.memory, c.blocks = nil, nil
}

// put is namecache.Blocks.Put. Data may arrive after its file was closed.
func (c *fileCache) put(of namecache.Content, off int64, data []byte) {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	if c.blocks != nil {
		c.blocks.Put(of, off, data)
	}
}

// view calls f with the blocks, under the read lock, unless there is no memory for them. f must not
// retain their data.
func (c *fileCache) view(f func(*namecache.Blocks)) {
	if !c.used.Swap(true) {
		c.open()
	}
	c.of.mu.RLock()
	defer c.of.mu.RUnlock()
	if c.blocks != nil {
		f(c.blocks)
	} else {
		c.used.Store(false) // the next read tries again
	}
}
