package guest

import (
	"sync"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// The ranks of an MPI job exchange large messages by process_vm_readv and process_vm_writev. This
// agent makes such a copy if both processes are members of one family on this host. Home's kernel
// decides whether the caller may do that. For all other cases the family goes home.

const (
	permitLife   = time.Second // how long home's permission is valid
	relativeMost = 64 << 20    // bytes of one copy; Guest.mu is held while it runs
	relativePart = 256 << 10
)

var relativeBuffers = sync.Pool{New: func() any { return new([relativePart]byte) }}

// copyRelativeLocked serves c if it copies one range to or from another member of the family. For
// any other call of class ComeHome the process goes home.
func (g *Guest) copyRelativeLocked(c *call, row *homeproxy.Row) step {
	args := c.Args
	switch pid := id.HomePID(int32(args[0])); {
	case !homeproxy.CopiesMemory(c.Nr) || args[2] != 1 || args[4] != 1 || args[5] != 0 || g.Den.relative(g, pid) == nil:
		return hostend.ComeHome(row.Name)
	case g.machine.IsInterrupted(c.Call):
		return hostend.Repeat
	case time.Since(g.permits[pid]) > permitLife:
		return hostend.Forward(homeproxy.Request{Nr: c.Nr, Args: [6]uint64{args[0]}})
	}
	return g.copyPermitted(c)
}

// permitResultLocked handles home's answer to the request of copyRelativeLocked. The shadow has
// tried to read an invalid address, so EFAULT means that the kernel permits access.
func (g *Guest) permitResultLocked(c *call, ret int64) step {
	switch {
	case abi.IsRestart(ret):
		return hostend.Repeat
	case ret != -int64(kern.EFAULT):
		return hostend.ComeHome(homeproxy.Lookup(c.Nr).Name)
	case g.permits == nil:
		g.permits = map[id.HomePID]time.Time{}
	}
	g.permits[id.HomePID(int32(c.Args[0]))] = c.started
	return g.copyPermitted(c)
}

// copyPermitted makes the copy. If any byte is inaccessible, the call is repeated at home, where the
// kernel decides its result.
func (g *Guest) copyPermitted(c *call) step {
	other := g.Den.relative(g, id.HomePID(int32(c.Args[0])))
	own, ownOK := g.rangeAt(c.Args[1])
	far, farOK := g.rangeAt(c.Args[3])
	size := min(own.Len(), far.Len())
	done := other != nil && ownOK && farOK && size > 0
	switch {
	case !done:
	case c.Nr == abi.SysProcessVMReadv:
		done = copyBetween(g, own.Start, other, far.Start, size)
	default:
		done = copyBetween(other, far.Start, g, own.Start, size)
	}
	if !done {
		return hostend.ComeHome(homeproxy.Lookup(c.Nr).Name)
	}
	return hostend.Answer(int64(size))
}

// rangeAt reads the struct iovec at an address. ok is false if it is invalid or above relativeMost.
func (m *memory) rangeAt(at uint64) (r mem.Range, ok bool) {
	var b [16]byte
	n, _ := m.ReadMemory(mem.Addr(at), b[:])
	base, length := le.Uint64(b[:]), le.Uint64(b[8:])
	return mem.Range{Start: mem.Addr(base), End: mem.Addr(base + length)}, n == len(b) && length <= relativeMost && base+length >= base
}

// copyBetween copies size bytes from one guest to another, and reports whether it has copied all.
func copyBetween(to *Guest, at mem.Addr, from *Guest, source mem.Addr, size uint64) bool {
	buf := relativeBuffers.Get().(*[relativePart]byte)
	defer relativeBuffers.Put(buf)
	for off := uint64(0); off < size; off += relativePart {
		b := buf[:min(size-off, relativePart)]
		if n, _ := from.ReadMemory(source+mem.Addr(off), b); n != len(b) || !to.copiesOut(uint64(at)+off, b) {
			return false
		}
	}
	return true
}

// relative returns the other member of g's family that has the given PID, or nil.
func (d *Den) relative(g *Guest, pid id.HomePID) *Guest {
	d.mu.Lock()
	defer d.mu.Unlock()
	for x := range d.guests {
		if x != g && x.Process.PID == pid && x.Together() && g.Together() && atomic.LoadUint32(&x.member().Ended) == 0 {
			return x
		}
	}
	return nil
}
