package home

import (
	"sync"
	"time"

	"mosix/internal/id"
)

// voices knows when each host was last heard, about any of its guests. On a full link one connection can stall for
// seconds, while the others show that the host lives.
type voices struct {
	mu   sync.Mutex
	last map[id.Node]time.Time
}

func (v *voices) hear(host id.Node) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.last[host] = time.Now()
}

func (v *voices) heard(host id.Node) time.Time {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.last[host]
}
