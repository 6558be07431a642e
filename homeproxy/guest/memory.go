package guest

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// memory is the address space of a guest.
type memory struct {
	pid    int
	writes sync.RWMutex // see Writers
	killed atomic.Bool  // see hostend.Process.IsKilled

	maps *os.File // /proc/PID/maps, open for Writable; Guest.mu guards it
}

// ReadMemory copies guest memory into b, with the rights of the guest: it fails where the guest
// cannot read.
func (m *memory) ReadMemory(a mem.Addr, b []byte) (int, error) {
	return m.some(kern.ReadVM(m.pid, b, mem.Range{Start: a, End: a + mem.Addr(len(b))}))
}

// WriteMemory copies b into the guest, with the rights of the guest.
func (m *memory) WriteMemory(a mem.Addr, b []byte) (int, error) {
	m.writes.RLock()
	defer m.writes.RUnlock()
	return m.some(kern.WriteVM(m.pid, b, mem.Range{Start: a, End: a + mem.Addr(len(b))}))
}

// copiesOut writes b to the address at, and reports whether it has written all.
func (m *memory) copiesOut(at uint64, b []byte) bool {
	if len(b) == 0 {
		return true
	}
	got, _ := m.WriteMemory(mem.Addr(at), b)
	return got == len(b)
}

// Writers returns the lock that keeps WriteMemory from writing into the guest. Hold it only
// briefly: see pages.Source.
func (m *memory) Writers() sync.Locker { return &m.writes }

// some drops the error if anything was copied.
func (m *memory) some(n int, err error) (int, error) {
	if err != nil {
		m.checkKilled()
	}
	if n > 0 {
		return n, nil
	}
	return n, err
}

// checkKilled is called when an access to the guest has failed.
func (m *memory) checkKilled() {
	yes, _ := tracer.CheckKilled(m.pid) // in doubt it lives: otherwise its calls would wait forever
	m.killed.CompareAndSwap(false, yes)
}

// Writable implements homeproxy.Prober. If this kernel cannot tell, it returns n. The write itself
// then shows how many bytes are writable.
func (m *memory) Writable(a mem.Addr, n int) int {
	for fresh := false; ; fresh = true {
		if m.maps == nil {
			f, err := os.Open(fmt.Sprintf("/proc/%d/maps", m.pid))
			if err != nil {
				return n
			}
			m.maps = f
		}
		may, err := writable(m.maps, a, n)
		if err == nil {
			return may
		}
		// ESRCH: an exec has given the process new memory, and the file must be opened again.
		if fresh || !errors.Is(err, kern.ESRCH) {
			return n
		}
		m.forgetMaps()
	}
}

func (m *memory) forgetMaps() {
	if m.maps != nil {
		m.maps.Close()
		m.maps = nil
	}
}

func writable(maps *os.File, a mem.Addr, n int) (int, error) {
	for at := a; at < a+mem.Addr(n); {
		end, ok, err := kern.AreaAt(maps, at)
		if errors.Is(err, kern.ErrNoArea) || err == nil && !ok {
			return int(at - a), nil
		}
		if err != nil {
			return 0, err
		}
		at = end
	}
	return n, nil
}
