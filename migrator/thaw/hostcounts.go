package thaw

import (
	"errors"
	"fmt"
	"sync/atomic"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// HostCounts are the CPU times that a guest has used at home and on earlier hosts. The code in its
// page of counts adds them to the results of the host's kernel. They are stored in the guest's
// region. An entry becomes valid when the agent first answers the corresponding system call.
type HostCounts struct {
	region *region.Region
	page   mem.Addr
}

// OpenHostCounts lets a guest read its CPU time without asking this agent. The guest must be
// stopped, and the parameter as lists its areas. The result is nil if it has no page of counts.
func OpenHostCounts(pid int, as []image.Area, g *region.Region, code *stub.Code) (*HostCounts, error) {
	at, h := findCounts(pid, as)
	if h.Version < countVersionHosted {
		return nil, nil
	}
	m, err := kern.OpenMem(pid)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	clock := g.At(code.At.Clock)
	lead := func(to mem.Addr) []byte { return le.AppendUint64([]byte{0x48, 0xb8}, uint64(to)) } // movabs $to, %rax
	now := make([]byte, 10)
	if _, err := m.ReadAt(now, int64(h.Clock)); err != nil {
		return nil, fmt.Errorf("read the vDSO of guest %d: %w", pid, err)
	}
	if string(now) != string(lead(clock)) {
		return nil, errors.New("clock_gettime of the guest does not jump to its region")
	}
	if err := writeHost(pid, at, g.Addr(stub.KeeperOff), clock); err != nil {
		return nil, err
	}
	if _, err := m.WriteAt(lead(at+countCodeOff+mem.Addr(countsCode().clock)), int64(h.Clock)); err != nil {
		return nil, fmt.Errorf("patch clock_gettime of guest %d to use its page of counts: %w", pid, err)
	}
	return &HostCounts{g, at}, nil
}

// AdoptHostCounts returns the counts that an earlier agent has opened for guest pid, or nil.
func AdoptHostCounts(pid int, g *region.Region) *HostCounts {
	at, h := countsOfProcess(pid)
	if at == 0 || h.Away == 0 || h.Away != uint64(g.Addr(stub.KeeperOff)) {
		return nil
	}
	return &HostCounts{g, at}
}

// of returns the entry of thread tid, or of the process if tid is 0, and the ID that makes the
// entry valid.
func (h *HostCounts) of(tid id.HomePID) (e *countEntry, n uint32) {
	if tid == 0 {
		return h.entry(stub.KeeperOff), 1
	}
	return h.entry(awayOff(tid)), uint32(tid)
}

// awayOff returns the offset of the entry of thread tid in a guest's region.
func awayOff(tid id.HomePID) int { return stub.RecordOff + int(tid)%awayThreads<<countShift }

// rise sets count to n if n is larger. Home's answers to two threads may arrive out of order.
func rise(count *uint64, n uint64) { atomic.StoreUint64(count, max(*count, n)) }

// SetUsage sets the usage that getrusage adds to the count of the host's kernel.
func (h *HostCounts) SetUsage(tid id.HomePID, userMicros, sysMicros, maxRSS, minFlt, majFlt uint64) {
	e, n := h.of(tid)
	if e.ID != n {
		atomic.StoreUint32(&e.ID, 0)
		e.UserMicros, e.SysMicros, e.MaxRSS, e.MinFlt, e.MajFlt = 0, 0, 0, 0, 0
	}
	rise(&e.UserMicros, userMicros)
	rise(&e.SysMicros, sysMicros)
	rise(&e.MaxRSS, maxRSS)
	rise(&e.MinFlt, minFlt)
	rise(&e.MajFlt, majFlt)
	atomic.StoreUint32(&e.ID, n)
	atomic.StoreUint32(&e.Fresh, 1)
}

// SetTimes sets the ticks that the system call times adds to the count of the host's kernel.
func (h *HostCounts) SetTimes(ticks [4]uint64) {
	e, n := h.of(0)
	for i, t := range ticks {
		rise(&e.Ticks[i], t)
	}
	atomic.StoreUint32(&e.TimesID, n)
	atomic.StoreUint32(&e.TimesFresh, 1)
}

// SetClock sets the nanoseconds that are added to the CPU-time clock of thread tid, or of the
// process if tid is 0.
func (h *HostCounts) SetClock(tid id.HomePID, ns uint64) {
	e, n := h.of(tid)
	if e.ClockID != n {
		atomic.StoreUint32(&e.ClockID, 0)
		e.Run = 0
	}
	rise(&e.Run, ns)
	atomic.StoreUint32(&e.ClockID, n)
	atomic.StoreUint32(&e.ClockFresh, 1)
}

// Stale makes the guest ask this agent the next time it reads its CPU time, because home may have
// counted more. It applies to the process and to the threads tids.
func (h *HostCounts) Stale(tids []id.HomePID) {
	for _, tid := range append(tids, 0) {
		e, _ := h.of(tid)
		atomic.StoreUint32(&e.Fresh, 0)
		atomic.StoreUint32(&e.TimesFresh, 0)
		atomic.StoreUint32(&e.ClockFresh, 0)
	}
}

// StaleTimes is like Stale, but affects only the system call times, whose result includes children.
func (h *HostCounts) StaleTimes() {
	e, _ := h.of(0)
	atomic.StoreUint32(&e.TimesFresh, 0)
}

// Leave prepares a stopped guest for the move home, where it has no region.
func (h *HostCounts) Leave(p *tracer.Process) error { return rewindCounts(p, h.page) }

// HostUsage returns a stopped guest's resource usage on this host. It covers only t if thread is
// true, and otherwise the whole process.
func HostUsage(t *tracer.Thread, thread bool) (u image.Usage, err error) {
	at, b := scratchAt(t.Proc, 0)
	var who uint64
	if thread {
		who = 1
	}
	if _, err := t.MustCall("getrusage", abi.SysGetrusage, who, at, abi.HostCount); err != nil {
		return u, err
	}
	ns := func(off int) uint64 { return le.Uint64(b[off:])*1e9 + le.Uint64(b[off+8:])*1e3 }
	return image.Usage{User: ns(0), Sys: ns(16), MaxRSS: le.Uint64(b[32:]), MinFlt: le.Uint64(b[64:]), MajFlt: le.Uint64(b[72:])}, nil
}

// Asked reports whether the guest has read the CPU time of thread tid by getrusage or times. A tid
// of 0 stands for the process.
func (h *HostCounts) Asked(tid id.HomePID) bool {
	e, n := h.of(tid)
	return e.ID == n || e.TimesID == n
}
