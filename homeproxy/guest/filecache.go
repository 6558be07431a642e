package guest

import (
	"sync"
	"time"

	"mosix/homeproxy/known"
	"mosix/internal/kern"
)

// cacheIdle is how long the content of files is kept after the last one was closed.
const cacheIdle = time.Minute

// fileCache has the content of files for all guests of this host. Its memory lies outside of the
// Go heap: the garbage collector would let the heap grow by as much again.
type fileCache struct {
	size int // bytes

	mu     sync.RWMutex
	users  int           // open files
	memory []byte        // of blocks
	blocks *known.Blocks // not nil while there are users
	idle   *time.Timer
}

// open adds a user. It returns false if there is no memory for the cache.
func (c *fileCache) open() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocks == nil {
		memory, err := kern.MapAnonymous(c.size)
		if err != nil {
			return false
		}
		c.memory, c.blocks = memory, known.NewBlocks(memory)
		c.idle = time.AfterFunc(cacheIdle, c.freeUnused)
	}
	c.users++
	return true
}

// close removes a user.
func (c *fileCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users--; c.users == 0 {
		c.idle.Reset(cacheIdle)
	}
}

// freeUnused gives the memory back to the kernel if the cache has no user.
func (c *fileCache) freeUnused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users == 0 && c.blocks != nil {
		_ = kern.Unmap(c.memory) // fails only for a range that is not mapped
		c.memory, c.blocks = nil, nil
	}
}

// put is known.Blocks.Put. Data may arrive after its file was closed.
func (c *fileCache) put(of known.Content, off int64, data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.blocks != nil {
		c.blocks.Put(of, off, data)
	}
}

// view lets a user read the blocks. f must not keep their data.
func (c *fileCache) view(f func(*known.Blocks)) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	f(c.blocks)
}
