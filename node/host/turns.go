package host

import (
	"sync"

	"mosix/internal/id"
)

// turns lets copies that can wait travel to a home one at a time. Each needs a buffer of its size. And
// many streams on one link lose so many packets that some stall, which home takes for an outage.
type turns struct {
	mu   sync.Mutex
	busy map[id.Node]bool // the homes to which such a copy travels
}

// take reports whether a copy for home may begin now. An urgent one always may. The caller calls done at its end.
func (t *turns) take(home id.Node, urgent bool) (done func(), ok bool) {
	if urgent {
		return func() {}, true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.busy[home] {
		return nil, false
	}
	if t.busy == nil {
		t.busy = map[id.Node]bool{}
	}
	t.busy[home] = true
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.busy, home)
	}, true
}
