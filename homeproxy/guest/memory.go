package guest

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"mosix/internal/kern"
	"mosix/internal/mem"
)

// ReadMemory copies guest memory into b, with the rights of the guest: it fails where the guest
// cannot read.
func (g *Guest) ReadMemory(a mem.Addr, b []byte) (int, error) {
	return some(kern.ReadVM(g.PID, b, mem.Range{Start: a, End: a + mem.Addr(len(b))}))
}

// WriteMemory copies b into the guest, with the rights of the guest.
func (g *Guest) WriteMemory(a mem.Addr, b []byte) (int, error) {
	g.writes.RLock()
	defer g.writes.RUnlock()
	return some(kern.WriteVM(g.PID, b, mem.Range{Start: a, End: a + mem.Addr(len(b))}))
}

// copiesOut writes the output b of a call to the address at. If it returns false, the call must go
// home, where the kernel decides its result.
func (g *Guest) copiesOut(at uint64, b []byte) bool {
	if len(b) == 0 {
		return true
	}
	got, _ := g.WriteMemory(mem.Addr(at), b)
	return got == len(b)
}

// Writers returns the lock that keeps WriteMemory from writing into the guest. Hold it only
// briefly: see pages.Source.
func (g *Guest) Writers() sync.Locker { return &g.writes }

// some drops the error if anything was copied.
func some(n int, err error) (int, error) {
	if n > 0 {
		return n, nil
	}
	return n, err
}

// Writable implements homeproxy.Prober. If this kernel cannot tell, it returns n. The write itself
// then shows how many bytes are writable.
func (g *Guest) Writable(a mem.Addr, n int) int {
	g.mapsMu.Lock()
	defer g.mapsMu.Unlock()
	for fresh := false; ; fresh = true {
		if g.maps == nil {
			f, err := os.Open(fmt.Sprintf("/proc/%d/maps", g.PID))
			if err != nil {
				return n
			}
			g.maps = f
		}
		may, err := writable(g.maps, a, n)
		if err == nil {
			return may
		}
		// ESRCH: an exec has given the process new memory, and the file must be opened again.
		if fresh || !errors.Is(err, kern.ESRCH) {
			return n
		}
		g.maps.Close()
		g.maps = nil
	}
}

func (g *Guest) forgetMaps() {
	g.mapsMu.Lock()
	defer g.mapsMu.Unlock()
	if g.maps != nil {
		g.maps.Close()
		g.maps = nil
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
