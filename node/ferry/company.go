package ferry

import "sync"

// company counts the moves that share the link of this node.
type company struct {
	mu             sync.Mutex
	running, begun int
}

var underWay company

// join counts a move until the result is called, which reports whether no other move has overlapped with it.
func (c *company) join() (wasAlone func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running++
	c.begun++
	first, number := c.running == 1, c.begun
	return func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.running--
		return first && c.begun == number
	}
}
