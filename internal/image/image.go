package image

import (
	"slices"
	"sort"
	"strings"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/mem"
)

// Family is the unit that moves: processes that share memory. It usually has one member.
type Family struct {
	Process id.Process // the first member, which identifies the family
	Epoch   id.Epoch   // the epoch that begins with this move
	Members []Process
	Filters [][]byte // the seccomp filters of all members, as in seccomp.Programs
	// Nested says that the only member has the numbers of its own PID namespace. Process.PID is always
	// the number that the agent of home sees.
	Nested bool
}

// Renumber turns the numbers that a nested process sees into those that its agent sees, or back. It
// does not change the members of other copies of f.
func (f *Family) Renumber(to func(id.HomePID) id.HomePID) {
	m := f.Members[0]
	m.PID, m.Threads = to(m.PID), slices.Clone(m.Threads)
	for i := range m.Threads {
		m.Threads[i].TID = to(m.Threads[i].TID)
	}
	f.Members, f.Nested = []Process{m}, !f.Nested
}

// MaxMembers is how many processes may move together.
const MaxMembers = 32

// Process is the state of one member of a family.
type Process struct {
	PID        id.HomePID
	UID        uint32 // real UID and GID at home, for accounting and for the host's limits
	GID        uint32
	Comm       string
	Exe        string // target of /proc/PID/exe at home
	Command    string // its command line, for display
	Areas      []Area
	Layout     Layout
	Actions    [abi.NSig + 1]abi.SigAction // indexed by signal number; [0] is unused
	Auxv       []byte
	VDSO       mem.Addr      // address of [vvar]; 0 if the process has none
	Threads    []Thread      // the leader comes first
	Expedit    uint32        // membarrier registrations, as MEMBARRIER_CMD_GET_REGISTRATIONS gives them
	CPUTime    uint64        // user and system time used so far, ns
	Limits     [16][2]uint64 // soft and hard limit, indexed by resource number
	ITimers    [2][4]uint64  // ITIMER_VIRTUAL and ITIMER_PROF, as struct itimerval
	Pending    []abi.Siginfo // signals for the process as a whole, to be queued again
	RealOffset int64         // home's realtime clock minus its monotonic one, ns
	Away       Usage         // resources used on other nodes, including those of ended threads
	Guards     []mem.Range   // guard pages (MADV_GUARD_INSTALL)
	Stopped    bool          // a signal such as SIGSTOP has stopped the process
	NoHuge     bool          // PR_SET_THP_DISABLE is set
	Clocks     [3]int64      // monotonic, boot and realtime clocks at the freeze, ns; none may go back
}

// Pends reports whether signal sig is pending for the process or one of its threads.
func (p *Process) Pends(sig int) bool {
	is := func(si abi.Siginfo) bool { return si.Signo() == sig }
	return slices.ContainsFunc(p.Pending, is) || slices.ContainsFunc(p.Threads, func(t Thread) bool { return slices.ContainsFunc(t.Pending, is) })
}

// Usage is the CPU time, page faults and memory used on other nodes.
type Usage struct {
	Run, User, Sys uint64 // CPU times in ns; Run is the total that the scheduler counts
	MinFlt, MajFlt uint64
	MaxRSS         uint64 // peak resident memory, KiB
}

// Plus returns the sum of u and o. MaxRSS is the higher of the two.
func (u Usage) Plus(o Usage) Usage {
	return Usage{Run: u.Run + o.Run, User: u.User + o.User, Sys: u.Sys + o.Sys, MinFlt: u.MinFlt + o.MinFlt, MajFlt: u.MajFlt + o.MajFlt,
		MaxRSS: max(u.MaxRSS, o.MaxRSS)}
}

// Layout has the addresses that the kernel keeps for code, data, heap, stack, arguments and
// environment: struct prctl_mm_map without the auxiliary vector.
type Layout struct {
	StartCode, EndCode, StartData, EndData, StartBrk, Brk, StartStack, ArgStart, ArgEnd, EnvStart, EnvEnd uint64
}

// Arguments returns the pages with the arguments and the environment, which ps shows.
func (l Layout) Arguments() mem.Range {
	return mem.Range{Start: mem.Addr(l.ArgStart).Page(), End: mem.Addr(l.EnvEnd).PageUp()}
}

// Hidden returns the layout for a guest. Its range of arguments is empty, because every user of the host can
// read /proc/PID/cmdline. The arguments must end where the environment begins, as after execve.
func (l Layout) Hidden() Layout {
	l.ArgEnd = l.ArgStart
	return l
}

// Revealed undoes Hidden.
func (l Layout) Revealed() Layout {
	l.ArgEnd = l.EnvStart
	return l
}

// Area is one memory mapping of a process, like a line of /proc/PID/maps.
type Area struct {
	mem.Range
	Prot      uint8 // bits abi.ProtRead, ProtWrite and ProtExec
	Shared    bool  // MAP_SHARED
	GrowsDown bool
	File      bool // the area maps Object; if private, only written pages differ from Object
	Name      string
	Object    Object
	Offset    uint64 // offset of Start in Object
	Advice    Advice
}

// Object identifies the file or shared memory that an area maps: by device and inode, as in
// /proc/PID/maps at home. The zero Object stands for private anonymous memory.
type Object struct{ Dev, Inode uint64 }

// ObjectOf returns the Object of a line of /proc/PID/maps. For a System V segment, inode is its
// shmid, which may equal the inode of other memory.
func ObjectOf(major, minor uint32, inode uint64, segment bool) Object {
	o := Object{uint64(major)<<32 | uint64(minor), inode}
	if segment {
		o.Dev |= 1 << 63
	}
	return o
}

// Advice holds the VmFlags of an area in /proc/PID/smaps that madvise, mlock and mmap set.
type Advice uint32

// The bits of Advice. Nodes send them to each other, so they keep their numbers.
const (
	AdviceKnown Advice = 1 << iota // VmFlags were read: without this bit the others mean nothing
	NoReserve
	DontFork
	WipeOnFork
	DontDump
	HugePage
	NoHugePage
	Sequential
	Random
	MayWrite // mprotect can make the area writable
	Locked
	Anchored    // see Area.IsAnchored; on a host, a userfaultfd reports its missing pages
	Droppable   // MAP_DROPPABLE; only a restart maps such an area with this flag
	LocalNode   // MPOL_LOCAL, from numa_maps
	Mergeable   // only a restart gives this advice
	PolicyKnown // numa_maps was read: an area without LocalNode has no policy
	Reclaimable // home's kernel may discard pages of the area (MADV_FREE); valid without AdviceKnown
)

// Has reports whether a has all bits of b.
func (a Advice) Has(b Advice) bool { return a&b == b }

// Fixed reports whether the area is a shared mapping of an object that the process can only read.
// The agent cannot write pages into such an area.
func (a Area) Fixed() bool {
	if !a.Shared || !a.File || a.Advice.Has(Anchored) {
		return false
	}
	if a.Advice.Has(AdviceKnown) {
		return !a.Advice.Has(MayWrite)
	}
	return a.Name != "" && a.Name[0] == '/' && !a.Writable() && a.Name != "/dev/zero (deleted)"
}

// At returns the part r of a as an Area.
func (a Area) At(r mem.Range) Area {
	if a.File {
		a.Offset += uint64(r.Start - a.Start)
	}
	a.Range = r
	return a
}

// Same reports whether a and b are the same memory in the range r, which both contain. That is true
// if their mappings are equal except for protection and advice. MAP_NORESERVE must be equal too.
func (a Area) Same(b Area, r mem.Range) bool {
	if a.Object != b.Object || a.Shared != b.Shared || a.GrowsDown != b.GrowsDown {
		return false
	}
	if a.Object != (Object{}) && a.At(r).Offset != b.At(r).Offset {
		return false
	}
	return a.Advice&b.Advice&AdviceKnown == 0 || a.Advice&NoReserve == b.Advice&NoReserve
}

// Stays reports whether a process can keep its pages in r when the area a replaces its current
// area, have. If not, all pages of r are sent again. Both the sender and the receiver of pages use
// this rule.
func (a Area) Stays(have Area, r mem.Range) bool {
	return a.Same(have, r) && (a.File || !stuck(have.Advice, a.Advice))
}

// stuck reports whether madvise cannot change an area's advice from have to want. madvise can
// switch between MADV_HUGEPAGE and MADV_NOHUGEPAGE, but cannot return to having neither. Nor can it end MAP_DROPPABLE.
func stuck(have, want Advice) bool {
	const huge = HugePage | NoHugePage
	return have&want&AdviceKnown != 0 && (have&huge != 0 && want&huge == 0 || (have &^ want).Has(Droppable))
}

// Writable reports whether the process may write the area now.
func (a Area) Writable() bool { return a.Prot&abi.ProtWrite != 0 }

// Thread is the state of one stopped thread.
type Thread struct {
	TID       id.HomePID
	Comm      string
	Regs      abi.Regs
	XState    []byte // extended registers, in the processor's XSAVE layout
	Mask      uint64
	Alt       abi.StackT
	Robust    uint64 // head of the robust list
	RobustLen uint64
	ClearTID  uint64
	Rseq      uint64
	RseqSize  uint32
	RseqSig   uint32
	Until     int64         // deadline of the interrupted call, by home's CLOCK_MONOTONIC, ns; 0: none
	Begun     uint64        // bytes that the interrupted transfer has moved; only old checkpoints have it
	Slack     uint64        // timer slack (PR_SET_TIMERSLACK), ns; 0: not known
	CPUs      []byte        // affinity mask, as for sched_setaffinity; nil: all processors of home
	Pending   []abi.Siginfo // signals that the freeze has dequeued, to be queued again
	Away      Usage         // resources used by this thread on other nodes
}

// Ranges lists the areas' ranges.
func Ranges(as []Area) []mem.Range {
	out := make([]mem.Range, len(as))
	for i, a := range as {
		out[i] = a.Range
	}
	return out
}

// Find returns the area in as that contains address a, or nil.
func Find(as []Area, a mem.Addr) *Area {
	i := sort.Search(len(as), func(i int) bool { return as[i].End > a })
	if i < len(as) && as[i].Contains(a) {
		return &as[i]
	}
	return nil
}

// IsRing reports whether a is memory of an io_uring.
func (a Area) IsRing() bool { return strings.HasSuffix(a.Name, "[io_uring]") }
