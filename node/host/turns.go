package host

import "mosix/internal/id"

// takeTurn reports whether a copy for home may begin now. The caller calls done at its end. Copies that are not
// urgent travel to a home one at a time. Each needs a buffer of its size. And many streams on one link lose so
// many packets that some stall, which home takes for an outage.
func (h *Host) takeTurn(home id.Node, urgent bool) (done func(), ok bool) {
	if urgent {
		return func() {}, true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.turns[home] {
		return nil, false
	}
	h.turns[home] = true
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.turns, home)
	}, true
}
