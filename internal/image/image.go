package image

import (
	"slices"
	"sort"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/mem"
)

// Family is the unit that moves: processes that share memory. Members has one entry in the usual case.
type Family struct {
	Process id.Process // names the family: its first member
	Epoch   id.Epoch   // the epoch that begins with this move
	Members []Process
}

// MaxMembers is how many processes may move together.
const MaxMembers = 32

// Process is one member.
type Process struct {
	PID        id.HomePID
	UID        uint32 // real ids at home, for accounting and for limits of the host
	GID        uint32
	Comm       string
	Exe        string // as /proc/PID/exe names it at home
	Command    string // its command line, for display
	Areas      []Area
	Layout     Layout
	Actions    [abi.NSig + 1]abi.SigAction // by signal number; [0] is unused
	Auxv       []byte
	VDSO       mem.Addr      // where [vvar] begins; 0 without one
	Threads    []Thread      // the leader first
	Expedit    uint32        // membarrier registrations, as MEMBARRIER_CMD_GET_REGISTRATIONS gives them
	CPUTime    uint64        // user and system time used so far, ns
	Limits     [16][2]uint64 // resource limits by number: soft, hard
	ITimers    [2][4]uint64  // ITIMER_VIRTUAL and ITIMER_PROF, as struct itimerval
	Pending    []abi.Siginfo // signals for the process as a whole, to be queued again
	RealOffset int64         // home's realtime clock minus its monotonic one, ns
	Away       Usage         // used on other nodes so far, also by threads that have ended
	Guards     []mem.Range   // guard pages (MADV_GUARD_INSTALL)
	Stopped    bool          // by a signal such as SIGSTOP, until SIGCONT
	NoHuge     bool          // PR_SET_THP_DISABLE is set
	Clocks     [3]int64      // monotonic, boot and realtime clock when it was frozen, ns: none may go back
}

// Pends reports whether signal sig is pending for the process or one of its threads.
func (p *Process) Pends(sig int) bool {
	is := func(si abi.Siginfo) bool { return si.Signo() == sig }
	return slices.ContainsFunc(p.Pending, is) || slices.ContainsFunc(p.Threads, func(t Thread) bool { return slices.ContainsFunc(t.Pending, is) })
}

// Usage is the CPU time, page faults and memory used on other nodes.
type Usage struct {
	Run, User, Sys uint64 // ns; Run is the scheduler's count
	MinFlt, MajFlt uint64
	MaxRSS         uint64 // KiB, the highest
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

// Area is a mapping.
type Area struct {
	mem.Range
	Prot      uint8 // abi.ProtRead …
	Shared    bool  // MAP_SHARED
	GrowsDown bool
	File      bool // it maps Object: private pages differ from it only where the process has written them
	Name      string
	Object    Object
	Offset    uint64 // of Start in Object
	Advice    Advice
}

// Object identifies the file or shared memory that an area maps: by device and inode, as in
// /proc/PID/maps at home. The zero Object stands for private anonymous memory.
type Object struct{ Dev, Inode uint64 }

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
	MayWrite // mprotect can make it writable
	Locked
	Anchored // see Area.IsAnchored; on a host, a userfaultfd reports its missing pages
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

// Same reports whether a and b are the same memory in r, which both contain: one mapping made them,
// or two that differ only in protection and advice.
func (a Area) Same(b Area, r mem.Range) bool {
	if a.Object != b.Object || a.Shared != b.Shared || a.GrowsDown != b.GrowsDown {
		return false
	}
	if a.Object != (Object{}) && a.At(r).Offset != b.At(r).Offset {
		return false
	}
	return a.Advice&b.Advice&AdviceKnown == 0 || a.Advice&NoReserve == b.Advice&NoReserve
}

// Stays reports whether a process can keep its pages in r when have, its area there, becomes a. If
// not, all pages of r are sent again. Both the sender and the receiver of pages use this rule.
func (a Area) Stays(have Area, r mem.Range) bool {
	return a.Same(have, r) && (a.File || !stuck(have.Advice, a.Advice))
}

// stuck reports whether an area with the advice have can no longer get the advice want. madvise can
// replace MADV_HUGEPAGE by MADV_NOHUGEPAGE and back, but cannot clear both.
func stuck(have, want Advice) bool {
	const huge = HugePage | NoHugePage
	return have&want&AdviceKnown != 0 && have&huge != 0 && want&huge == 0
}

// Writable reports whether the process may write the area now.
func (a Area) Writable() bool { return a.Prot&abi.ProtWrite != 0 }

// Thread is one thread, stopped.
type Thread struct {
	TID       id.HomePID
	Comm      string
	Regs      abi.Regs
	XState    []byte // XSAVE layout of the processor
	Mask      uint64
	Alt       abi.StackT
	Robust    uint64 // head of the robust list
	RobustLen uint64
	ClearTID  uint64
	Rseq      uint64
	RseqSize  uint32
	RseqSig   uint32
	Until     int64         // when the timed call that it restarts ends, by home's CLOCK_MONOTONIC, ns; 0: no such call
	Begun     uint64        // bytes that the read or write that it restarts has already transferred
	Slack     uint64        // timer slack (PR_SET_TIMERSLACK), ns; 0: not known
	Pending   []abi.Siginfo // taken out of the kernel's queue by the freeze, to be queued again
	Away      Usage         // used by this thread on other nodes
}

// Ranges lists the areas' ranges.
func Ranges(as []Area) []mem.Range {
	out := make([]mem.Range, len(as))
	for i, a := range as {
		out[i] = a.Range
	}
	return out
}

// Find returns the area that holds a, or nil.
func Find(as []Area, a mem.Addr) *Area {
	i := sort.Search(len(as), func(i int) bool { return as[i].End > a })
	if i < len(as) && as[i].Contains(a) {
		return &as[i]
	}
	return nil
}
