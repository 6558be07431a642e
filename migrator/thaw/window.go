package thaw

import (
	"sync/atomic"

	"mosix/internal/mem"
	"mosix/internal/region"
)

// Window is a part of a guest's region. Through it the code in the guest's page of counts buffers
// small writes without asking this agent. The agent opens the window for one descriptor, and closes
// it before doing anything else for the guest. The guest can overwrite the window, so the agent
// validates the values that it reads.
type Window struct{ w *writeWindow }

// writeWindow is the memory layout of a Window. It is at stub.WindowOff in the region.
type writeWindow struct {
	Null uint32 // the descriptor of /dev/null, plus 1; 0: none
	FD   uint32
	// State has three parts. Bit 0 is set while the window is open. Bits 1 to 31 count the bytes in
	// the buffer. Bits 32 to 63 count how often the window was opened. The guest completes a write
	// by a compare-and-swap of State. It repeats the write if the agent or a signal handler has
	// changed State.
	State  uint64
	Buffer uint64 // address of the buffer in the guest
	Most   uint32 // capacity of the buffer, in bytes
	// Busy is 1 while the guest copies data into the buffer. A signal handler may interrupt the
	// copying, which continues when the handler returns. No other data may be written to the buffer
	// while Busy is 1.
	Busy uint32
}

// WindowOf returns the window of the guest that has the region g.
func WindowOf(g *region.Region) Window { return Window{windowIn(g)} }

// Null lets the guest complete writes to descriptor fd, which is /dev/null, by itself. -1 stands
// for no descriptor.
func (w Window) Null(fd int32) { atomic.StoreUint32(&w.w.Null, uint32(fd+1)) }

// Open lets the guest buffer small writes to fd. The buffer is at address a. used is the number of
// bytes that it already contains, and most is its capacity.
func (w Window) Open(fd uint32, a mem.Addr, used, most int) {
	w.w.FD, w.w.Buffer, w.w.Most = fd, uint64(a), uint32(most)
	atomic.StoreUint64(&w.w.State, (atomic.LoadUint64(&w.w.State)>>32+1)<<32|uint64(used)<<1|1)
}

// Close closes the window. It returns the number of bytes in the buffer at a, or 0 if the window
// was not open for that buffer. The byte count is kept until Forget, so that the next agent can
// read it if this agent dies.
func (w Window) Close(a mem.Addr) (used int) {
	state := atomic.AndUint64(&w.w.State, ^uint64(1))
	if atomic.LoadUint64(&w.w.Buffer) != uint64(a) {
		return 0
	}
	return int(uint32(state) >> 1)
}

// Forget makes Close return 0 until the window is opened again.
func (w Window) Forget() { atomic.AndUint64(&w.w.State, ^uint64(1<<32-1)) }

// Mark tells the next agent that this agent has answered writes through the late log of
// homeproxy/guest, not through the window. Forget removes the mark, and so does an older agent that
// lacks this log. A marked window is closed, so the guest cannot add writes.
func (w Window) Mark() {
	atomic.StoreUint64(&w.w.Buffer, 0)
	atomic.StoreUint64(&w.w.State, (atomic.LoadUint64(&w.w.State)>>32+1)<<32|1<<1)
}

// Marked reports whether the window still has the mark that Mark has set.
func (w Window) Marked() bool {
	return atomic.LoadUint64(&w.w.Buffer) == 0 && uint32(atomic.LoadUint64(&w.w.State)) != 0
}

// Busy reports whether the guest is copying data into the buffer, perhaps interrupted by a signal
// handler.
func (w Window) Busy() bool { return atomic.LoadUint32(&w.w.Busy) != 0 }

// SetBusy sets the flag that Busy returns. A child that is forked during the copying gets its
// parent's flag. The flag is cleared when the thread will repeat its write.
func (w Window) SetBusy(yes bool) {
	var busy uint32
	if yes {
		busy = 1
	}
	atomic.StoreUint32(&w.w.Busy, busy)
}
