package shadow

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
)

// relay writes held output to a pipe or a terminal in place of the shadow, which can then end.
type relay struct {
	f    *os.File
	idle func() // is called whenever the queue has become empty

	mu     sync.Mutex
	queue  [][]byte // the first one is being written
	closed bool     // f is closed when the queue is empty
}

// write queues one write.
func (r *relay) write(data []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, data)
	if len(r.queue) == 1 {
		go r.run(data)
	}
}

func (r *relay) run(data []byte) {
	for more := true; more; data, more = r.next() {
		n, err := r.f.Write(data)
		for errors.Is(err, syscall.EAGAIN) { // any other error says that the reader has gone
			time.Sleep(10 * time.Millisecond)
			data = data[n:]
			n, err = r.f.Write(data)
		}
	}
	r.idle()
}

// next removes the first write, and returns the next one.
func (r *relay) next() (data []byte, more bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = r.queue[1:]
	if len(r.queue) > 0 {
		return r.queue[0], true
	}
	if r.closed {
		r.f.Close()
	}
	return nil, false
}

func (r *relay) isIdle() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.queue) == 0
}

// close closes the file behind the last write.
func (r *relay) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	if len(r.queue) == 0 {
		r.f.Close()
	}
}

func (k *kernel) CanRelay(e ledger.Entry) bool { return k.outlets.channels[e.File] != nil }
func (k *kernel) Relays(f ledger.File) bool    { return k.relays[f] != nil }

func (k *kernel) Relay(e ledger.Entry) {
	if !k.Relays(e.File) {
		r := &relay{f: k.outlets.channels[e.File]}
		r.idle = func() { k.s.Step(func(*homeend.Machine) { k.endRelay(e.File, r) }) }
		k.relays[e.File] = r
		delete(k.outlets.channels, e.File)
	}
	k.relays[e.File].write(e.Data)
}

// endRelay lets the shadow write to the file f again, unless its relay r has new work.
func (k *kernel) endRelay(f ledger.File, r *relay) {
	if k.relays[f] != r || !r.isIdle() {
		return
	}
	delete(k.relays, f)
	if !k.s.closed && k.s.machine.HoldsFor(f) {
		k.outlets.channels[f] = r.f
	} else {
		r.close()
	}
	k.s.machine.Rung()
}

// overtakesRelay reports whether r writes to a file for which a relay has earlier bytes.
func (k *kernel) overtakesRelay(r homeproxy.Request) bool {
	if len(k.relays) == 0 || !homeproxy.Lookup(r.Nr).MovesData() || homeproxy.Accesses(r) {
		return false
	}
	return k.Relays(k.Describe(int32(r.Args[0])).File)
}
