package thaw

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/libc"
)

// Home's kernel does not know the CPU time that a process has used on other nodes. getrusage and
// times ask the kernel, so their results would decrease when the process comes home. Therefore the
// process gets a page of counts: private memory with that CPU time and a few instructions that add
// it. The instructions of its libc that make these two system calls are replaced by jumps to that
// page. So are those behind wait4, and behind read and pread64, which may read /proc/self/stat.
//
// The page belongs to the program: it moves with the program's memory, and a forked child has a
// copy. In a guest, the code in the page takes the counts from the guest's region instead (see
// HostCounts).

// countPage is the head of a page of counts. The code is at countCodeOff, and the targets of the
// program's jumps are at countJumpsOff. A countChildren table is at countChildrenOff. The entries
// of the threads begin at countThreadsOff, and end with an ID of 0.
type countPage struct {
	Magic   uint64
	Version uint32
	PID     uint32 // the process that owns the counts; a forked child has another PID
	Size    uint64 // size of the whole mapping, in bytes
	Clock   uint64 // address of the vDSO's clock_gettime, which begins with MOVABS in a guest
	// Again lists the parts of the code that a stopped thread must repeat after a move. The system
	// calls in these parts return different results on the new node.
	Again [4]countWindow
	// In a guest, Away is the address of the counts in its region. Region is the address of the
	// region's code for all clocks other than CPU time. Both are 0 if the host's agent does not use
	// this page.
	Away, Region uint64
	_            [4]uint64
	Process      countEntry
	StatPath     [len(ownStat)]byte
}

const ownStat = "/proc/self/stat\x00"

// countWindow is a part of the code, relative to countCodeOff.
type countWindow struct{ From, To uint32 }

// countEntry is the CPU time of a process or a thread that this node's kernel has not counted.
type countEntry struct {
	// ID is the TID of a thread, or 1 for the process. In a guest's region, ID is for getrusage,
	// TimesID for times and ClockID for clock_gettime. Each of the three is 0 until the agent has
	// answered that system call once. The Fresh fields are reset to 0 when home may have counted
	// more CPU time.
	ID, Fresh, TimesID, TimesFresh, ClockID, ClockFresh uint32
	// In a page of counts, ClockID, ClockFresh and these two are a thread's entry for the vDSO's hook.
	Seconds, Nanos                         uint32
	Run, User, Sys, MinFlt, MajFlt, MaxRSS uint64 // same meaning as in image.Usage
	UserMicros, SysMicros                  uint64
	Ticks                                  [4]uint64 // same layout as struct tms
}

const (
	countMagic   = 0x53544e554f435358 // "XSCOUNTS"
	countVersion = 5
	// Pages of older versions have the same tables, but other code and other sites. So they are never
	// rewritten: a new page replaces them.
	countVersionOldest = 3
	// Since this version the code for clock_gettime has the same offset, so a host can use it.
	countVersionHosted = 4
	countCodeOff       = 512
	countJumpsOff      = 3072
	countJumpSize      = 32
	countShift         = 7 // log2 of the size of an entry

	// The table of children has a page of its own, which the kernel writes as a whole even if the
	// agent dies.
	countChildrenOff  = mem.PageSize
	countChildrenSize = mem.PageSize
	countThreadsOff   = countChildrenOff + countChildrenSize
	countMostSites    = (countChildrenOff - countJumpsOff) / countJumpSize
	countMark         = abi.HostCount
	countAwayOff      = 64 // offset of countPage.Away

	// A guest's region has the entry of the process at stub.KeeperOff, which only keepers use
	// otherwise. The table of threads is at stub.RecordOff, in the first half of the space for a
	// shadow's record. Its index is the TID modulo awayThreads.
	awayThreads    = (stub.WritesOff - stub.RecordOff) >> countShift
	awayThreadsOff = stub.RecordOff - stub.KeeperOff
)

// le is the byte order of the processor.
var le = binary.LittleEndian

var countsCode = sync.OnceValue(loadCounts)

// Counts is the CPU time that a process has used away from home.
type Counts struct {
	Process  image.Usage
	Children *Children // if nil, the page of counts keeps its table of children
	Threads  map[int]image.Usage

	files libc.Files
}

func entryOf(id int, u image.Usage) countEntry {
	const tick, micro = 1e7, 1e3
	up := func(ns uint64) uint64 { return (ns + tick - 1) / tick } // like homeproxy.AddTimes
	return countEntry{ID: uint32(id), Run: u.Run, User: u.User, Sys: u.Sys, MinFlt: u.MinFlt, MajFlt: u.MajFlt, MaxRSS: u.MaxRSS,
		UserMicros: u.User / micro, SysMicros: u.Sys / micro,
		Ticks: [4]uint64{up(u.User), up(u.Sys)}}
}

func (e *countEntry) usage() image.Usage {
	return image.Usage{Run: e.Run, User: e.User, Sys: e.Sys, MinFlt: e.MinFlt, MajFlt: e.MajFlt, MaxRSS: e.MaxRSS}
}

// errNoSites means that a program calls getrusage and times in an unknown way.
var errNoSites = errors.New("found no instructions that call getrusage or times")

// showCounts makes getrusage and times add the counts c in a stopped process at home. It creates
// the page of counts if there is none, and returns its address.
func showCounts(p *tracer.Process, c Counts) (mem.Addr, error) {
	clock, err := clockOf(p.PID)
	if err != nil {
		return 0, err
	}
	as, err := areasOf(p)
	if err != nil {
		return 0, err
	}
	sites, err := countSites(p, as, c.files)
	if err != nil {
		return 0, err
	}
	const spare = 64 // extra entries, for threads that the process has in later moves
	need := uint64(countThreadsOff + (len(c.Threads)+1)*binary.Size(countEntry{}))
	if need > mostCounts-3*mem.PageSize { // two pages for spare entries, one for rounding up
		return 0, fmt.Errorf("process %d has too many threads to count their CPU time: %d", p.PID, len(c.Threads))
	}
	at, have := findCounts(p.PID, as)
	before := at
	if at == 0 || have.Size < need || have.Version != countVersion {
		if at != 0 { // the old page must not use the region of an earlier host
			if err := writeHost(p.PID, at, 0, 0); err != nil {
				return 0, err
			}
		}
		if have.Size = (need + uint64(spare*binary.Size(countEntry{})) + mem.PageSize - 1) &^ (mem.PageSize - 1); len(sites) == 0 {
			return 0, errNoSites
		}
		if at, err = mapNear(p, as, sites, have.Size); err != nil {
			return 0, err
		}
	}
	var old Children
	if int(have.PID) == procfs.Default.Inner(p.PID) {
		if old, _, err = readChildren(p.PID, before); err != nil {
			return 0, err
		}
	}
	if c.Children == nil {
		c.Children = &old
	} else if c.Children.Gone.Run < old.Gone.Run { // keep an earlier agent's higher count
		c.Children.Gone = old.Gone
	}
	b, err := countsOf(at, procfs.Default.Inner(p.PID), clock, have.Size, sites, c)
	if err != nil {
		return 0, err
	}
	if _, err := p.WriteMemory(at, b); err != nil {
		return 0, fmt.Errorf("write the counts of process %d: %w", p.PID, err)
	}
	for i, s := range sites {
		jump := s.Jump(at + countJumpsOff + mem.Addr(i)*countJumpSize)
		if _, err := p.WriteMemory(s.At, jump); err != nil {
			return 0, fmt.Errorf("patch a system call of process %d to use its page of counts: %w", p.PID, err)
		}
	}
	return at, nil
}

// ownClock returns the offset of clock_gettime in this kernel's vDSO.
var ownClock = sync.OnceValues(func() (mem.Addr, error) {
	b, err := ownVDSO()
	if err != nil {
		return 0, err
	}
	f, err := elf.NewFile(bytes.NewReader(b))
	if err != nil {
		return 0, fmt.Errorf("read the vDSO: %w", err)
	}
	syms, err := f.DynamicSymbols()
	for _, s := range syms {
		if s.Name == "__vdso_clock_gettime" {
			return mem.Addr(s.Value), nil
		}
	}
	return 0, errors.Join(err, errors.New("the vDSO of this kernel has no __vdso_clock_gettime"))
})

// clockOf returns the address of the vDSO's clock_gettime in a process at home.
func clockOf(pid int) (mem.Addr, error) {
	off, err := ownClock()
	if err != nil {
		return 0, err
	}
	r, _, err := findVDSO(pid, "[vdso]")
	return r.Start + off, err
}

// PlantCounts gives a page of counts to a stopped process that is about to leave home. The page
// lets the process read its CPU time on the host. In an existing page PlantCounts clears the
// addresses that belong to the previous host. If shared is true, the process shares memory with
// others and gets no new page, because they would share the page too.
func PlantCounts(p *tracer.Process, shared bool) error {
	as, err := areasOf(p)
	if err != nil {
		return err
	}
	if at, _ := findCounts(p.PID, as); at != 0 {
		return errors.Join(rewindCounts(p, at), writeHost(p.PID, at, 0, 0))
	}
	if shared {
		return nil
	}
	_, err = showCounts(p, Counts{})
	return err
}

// writeHost sets countPage.Away and Region in the page of counts at a.
func writeHost(pid int, a mem.Addr, away, region mem.Addr) error {
	m, err := kern.OpenMem(pid)
	if err != nil {
		return err
	}
	defer m.Close()
	b := le.AppendUint64(le.AppendUint64(nil, uint64(away)), uint64(region))
	_, err = m.WriteAt(b, int64(a)+countAwayOff)
	return err
}

// CountsOf reads the CPU time used on other nodes from the page of counts of a process at home. The
// parameter as lists its areas. A new agent has no other source for these counts.
func CountsOf(pid int, as []image.Area) (c Counts, ok bool) {
	at, h := findCounts(pid, as)
	if at == 0 || int(h.PID) != procfs.Default.Inner(pid) {
		return c, false
	}
	c = Counts{Process: h.Process.usage(), Threads: map[int]image.Usage{}}
	b := make([]byte, h.Size-countThreadsOff)
	n, _ := kern.ReadVM(pid, b, mem.Range{Start: at + countThreadsOff, End: at + countThreadsOff + mem.Addr(len(b))})
	for b = b[:max(n, 0)]; len(b) >= 1<<countShift; b = b[1<<countShift:] {
		var e countEntry
		if _, err := binary.Decode(b, le, &e); err != nil || e.ID == 0 {
			break
		}
		c.Threads[int(e.ID)] = e.usage()
	}
	return c, true
}

// mostCounts is the maximum size of the mapping of counts, in bytes. It has room for 32,000
// threads.
const mostCounts = 4 << 20

// countsOf returns the content of a page of counts that will be mapped at address at.
func countsOf(at mem.Addr, pid int, clock mem.Addr, size uint64, sites []libc.Site, c Counts) ([]byte, error) {
	code := countsCode()
	b, err := binary.Append(nil, le, countPage{Magic: countMagic, Version: countVersion, PID: uint32(pid), Clock: uint64(clock), Size: size,
		Again: code.again, Process: entryOf(1, c.Process), StatPath: [len(ownStat)]byte([]byte(ownStat))})
	if err != nil {
		return nil, err
	}
	children, err := c.Children.table(0)
	if err != nil {
		return nil, err
	}
	b = append(b, make([]byte, countCodeOff-len(b))...)
	b = append(b, code.bytes...)
	b = append(b, make([]byte, countJumpsOff-len(b))...)
	for i, s := range sites {
		b = append(b, make([]byte, countJumpsOff+i*countJumpSize-len(b))...)
		b = append(b, s.Detour(at+mem.Addr(len(b)), at+countCodeOff+mem.Addr(code.entries[s.Kind]))...)
	}
	b = append(b, make([]byte, countChildrenOff-len(b))...)
	b = append(b, children...)
	for tid, u := range c.Threads {
		e := entryOf(tid, u)
		e.ClockID, e.Seconds, e.Nanos = uint32(tid), uint32(u.Run/1e9), uint32(u.Run%1e9)
		if b, err = binary.Append(b, le, e); err != nil {
			return nil, err
		}
	}
	return append(b, make([]byte, int(size)-len(b))...), nil
}

// threadsOfCounts returns the table of threads in the page of counts at address page.
func threadsOfCounts(page mem.Addr) hookThreads {
	const clockIDOff = 16 // offset of countEntry.ClockID
	return hookThreads{at: page + countThreadsOff + clockIDOff, stride: 1 << countShift}
}

// findCounts finds the page of counts of a process. The address is 0 if the process has no such
// page of a known version. The process can overwrite the page, so an area of the wrong size is
// ignored.
func findCounts(pid int, as []image.Area) (at mem.Addr, h countPage) {
	for _, a := range as {
		if !isAnonymousCode(a) {
			continue
		}
		switch x, ok := countsAt(pid, a.Start); {
		case !ok || x.Size != a.Len() || x.Size <= countThreadsOff || x.Size > mostCounts:
		case x.Version == countVersion:
			return a.Start, x
		case x.Version >= countVersionOldest && x.Version < countVersion && x.Version > h.Version:
			at, h = a.Start, x
		}
	}
	return at, h
}

func isAnonymousCode(a image.Area) bool {
	return !a.File && !a.Shared && a.Prot == abi.ProtRead|abi.ProtExec
}

// countsAt reads the head of a page of counts, if there is one at a.
func countsAt(pid int, a mem.Addr) (h countPage, ok bool) {
	b := make([]byte, binary.Size(h))
	if n, err := kern.ReadVM(pid, b, mem.Range{Start: a, End: a + mem.Addr(len(b))}); err != nil || n != len(b) || le.Uint64(b) != countMagic {
		return h, false
	}
	_, err := binary.Decode(b, le, &h)
	return h, err == nil
}

// rewindCounts restarts stopped threads that are in the middle of adding counts, because the
// process is about to move. page is the address of its page of counts.
func rewindCounts(p *tracer.Process, page mem.Addr) error {
	h, ok := countsAt(p.PID, page)
	if !ok {
		return nil
	}
	return startAgain(p, func(rip uint64) (uint64, bool) { return h.again(page, rip) })
}

// RewindCounts restarts stopped threads that are in the middle of adding counts, in a guest that
// has no HostCounts (see OpenHostCounts). Unlike rewindCounts, it does not change signal frames.
func RewindCounts(p *tracer.Process) {
	for _, t := range p.Held() {
		page := mem.Addr(t.Regs.RIP).Page()
		if h, ok := countsAt(p.PID, page); ok {
			if again, in := h.again(page, t.Regs.RIP); in {
				t.Regs.RIP, t.Regs.OrigRAX = again, abi.NoCall
			}
		}
	}
}

// again returns the restart address for a thread that was stopped at rip. in is false if the thread
// needs no restart. a is the address of the page.
func (h *countPage) again(a mem.Addr, rip uint64) (again uint64, in bool) {
	code := uint64(a) + countCodeOff
	for _, w := range h.Again {
		if at := rip - code; at >= uint64(w.From) && at < uint64(w.To) {
			return code + uint64(w.From), true
		}
	}
	return 0, false
}

// mapNear maps size bytes for code in the process, within reach of 32-bit jumps from the sites.
func mapNear(p *tracer.Process, as []image.Area, sites []libc.Site, size uint64) (mem.Addr, error) {
	const reach = 1<<31 - 1<<20
	lo, hi := sites[0].At, sites[0].At
	for _, s := range sites {
		lo, hi = min(lo, s.At), max(hi, s.At)
	}
	for i := len(as) - 1; i >= 0; i-- { // take the nearest gap below the sites, as the kernel would
		var below mem.Addr = 1 << 16
		heap := false
		if i > 0 {
			below, heap = as[i-1].End, as[i-1].Name == "[heap]"
		}
		// The kernel would merge the page with a like neighbour, such as an older page of counts.
		room := mem.Addr(size)
		if isAnonymousCode(as[i]) {
			room += mem.PageSize
		}
		if i > 0 && isAnonymousCode(as[i-1]) {
			below += mem.PageSize
		}
		at := as[i].Start - room
		switch {
		case as[i].Start > lo || as[i].GrowsDown:
			continue
		case as[i].Start < room+below || heap && as[i].Start-below < 1<<30:
			continue
		case hi-at > reach:
			return 0, fmt.Errorf("process %d has no free addresses for its page of counts near %v", p.PID, lo)
		}
		got, err := p.Leader().Call(abi.SysMmap, uint64(at), size, abi.ProtRead|abi.ProtExec, abi.MapPrivate|abi.MapAnonymous|abi.MapFixedNoReplace, ^uint64(0), 0)
		if err != nil {
			return 0, err
		}
		if mem.Addr(got) == at {
			return at, nil
		}
		if !abi.IsErr(got) { // before Linux 4.17 the address is only a hint
			_, err = p.Leader().Call(abi.SysMunmap, uint64(got), size)
			return 0, errors.Join(err, errors.New("this kernel does not know MAP_FIXED_NOREPLACE"))
		}
	}
	return 0, fmt.Errorf("process %d has no free addresses for its page of counts below %v", p.PID, lo)
}

// countSites returns the sites of a process, except those that the program itself has modified.
func countSites(p *tracer.Process, as []image.Area, files libc.Files) (out []libc.Site, err error) {
	all, err := libc.Sites(p.PID, as, files)
	for _, s := range all {
		now := make([]byte, len(s.Code))
		if n, err := p.ReadMemory(s.At, now); err != nil || n != len(now) {
			return nil, fmt.Errorf("read the code of process %d at %v: %w", p.PID, s.At, err)
		}
		if string(now) == s.Code || isDetour(p.PID, s.LeadsTo(now)) {
			out = append(out, s)
		}
	}
	if len(out) > countMostSites {
		return nil, fmt.Errorf("process %d can read its CPU time in %d places, there is room for %d", p.PID, len(out), countMostSites)
	}
	return out, err
}

// isDetour reports whether a is the target of a site in a page of counts.
func isDetour(pid int, a mem.Addr) bool {
	_, ok := countsAt(pid, a.Page())
	return ok && a-a.Page() >= countCodeOff
}
