// Package stub is the code that runs inside processes that mosix holds: the loop of a parked shadow, the recorder of its
// signals, the runner of injected calls, and the keeper. Its one invariant: the code is position-independent, uses no stack
// of the program and no address that is not reached from R15, so that it can be copied into any process.
//
// The region is one sealed memfd, mapped shared by the process and by the agent:
//
//	0x000000  code        read and execute only in the process
//	0x002000  Header      version, state, process, doorbell
//	0x004000  ring        siginfo of signals that reached the shadow
//	0x010000  table       calls to run in a batch, 64 bytes each
//	0x090000  scratch     what those calls point to
//	0x100000  record      the encoded image, written before parking: it is all that un-parking needs
//	0x500000  slots       one for each thread: Slot, its stack, its data
//
// The stub outlives the agent that wrote it. So a released layout never changes its meaning. Version
// says which layout a region has.
package stub

import (
	"mosix/internal/abi"
	"mosix/internal/mem"
)

// Version of the region's layout and of the code in it.
//
// History:
//
//	1  2026-11  first
//	2  2026-11  a slot's call may make a thread or a process (SlotClone); a keeper has several members and sets the next PID (Keeper.Ask)
//	3  2026-11  a guest's realtime follows home's: Header.Clock
//	4  2026-11  families: Header.FamilyPID and FamilyStart; each Member has a Listener of its own
//	5  2026-11  a batch may end without a trap (R13); Suspended, where other regions have the ring
//	6  2026-11  handlers for faults that would write a core file: Header.Faulting and FaultActions
//
// Fields that are 0 in older regions, and that the code in a process does not use, need no new version.
const Version = 6

// Offsets and sizes of the region's parts, in bytes.
const (
	CodeOff     = 0
	CodeSize    = 0x2000
	BurstOff    = 0x1000 // the last page of the code: see package burst
	HeaderOff   = 0x2000
	RingOff     = 0x4000
	RingEntries = 128 // a power of two
	EntrySize   = 192
	TableOff    = 0x10000
	TableCalls  = 0x80000 / CallSize
	CallSize    = 64
	ScratchOff  = 0x90000
	ScratchSize = 0x70000
	RecordOff   = 0x100000
	RecordSize  = 0x400000
	SlotsOff    = 0x500000
	SlotSize    = 0x120000

	SlotStackTop = 0x10000           // within a slot: the stack that signal handlers use, growing down to 0x1000
	SlotSP       = SlotStackTop - 64 // RSP in the loop
	SlotDataOff  = 0x20000
	SlotDataSize = 0x100000
)

// Name is the name of the region's memfd, by which a new agent finds it in /proc/PID/maps.
const Name = "mosix-shadow"

// Base is the usual address of the region in a process, far from where Linux maps anything by
// itself.
const Base mem.Addr = 0x100000000000

// Magic is the value of Header.Magic.
const Magic = 0x3157_4f44_4148_5358 // "XSHADOW1"

// States of a region.
const (
	StatePlanted   = 1 // the process runs its own program; the region only serves injected calls
	StateParked    = 2 // the record is complete; threads are in, or on their way to, the loop
	StateCommitted = 3 // Commit was sent: a guest may run on the host until its lease ends
	StateGuest     = 4 // the region of a guest, on its host
	StateKeeper    = 5
	StateAway      = 6 // the host has confirmed that the guest runs: the memory here was freed
	StateParking   = 8 // the record is complete; the threads still have the program's registers, but are losing rseq and robust list
	StateReturning = 7 // the guest is coming home: its last image and memory are here. It may run on the host until its lease ends
)

// Header is at HeaderOff. The agent and the stub share it. No field ever moves.
type Header struct {
	Magic    uint64
	Version  uint32
	State    uint32
	Size     uint64
	Base     uint64 // address of the region in the process
	Doorbell uint32 // a futex, incremented for every finished call and every recorded signal
	RingHead uint32 // the next ticket: tickets number the recorded signals
	RingTail uint32 // first entry that the agent has not taken
	Slots    uint32
	Taken    uint64 // addresses of labels in the stub, for the recorder
	CallSys  uint64
	CallEnd  uint64
	Record   uint64 // length of the record, in bytes
	Epoch    uint64
	PID      uint32
	_        uint32
	Start    uint64 // of the process, as id.Process
	LeaseEnd uint64 // CLOCK_BOOTTIME, ns: home's end of the lease
	Home     [64]byte
	Peer     [64]byte // the node that runs the guest, or the home of a guest

	RealOffset int64 // of a guest: home's realtime clock minus its monotonic one when the guest arrived, ns
	// Clock[ClockCount%2] is valid. The agent writes the other one, and then increments ClockCount.
	ClockCount uint32
	_          uint32
	Clock      [2]ClockLine

	// Of a shadow that moved in a family: PID and start time of the first member. 0 if it moved
	// alone.
	FamilyPID   uint32
	_           uint32
	FamilyStart uint64

	// Of a guest: a mask of the signals for which our fault handler replaces the program's action,
	// and the replaced actions in the order of abi.Faults.
	Faulting     uint64
	FaultActions [4]abi.SigAction
}

// FaultCall is the number of the system call that our fault handler makes. No kernel has it, so the
// agent is notified.
const FaultCall = 0x4d5358

// Slot is at the start of each slot. The agent sets the fields for a call, from Nr to Mask, and
// then increments Req. When the call is finished, the stub sets Done to Req.
type Slot struct {
	Req    uint32
	Done   uint32
	State  uint32 // SlotIdle …
	Flags  uint32 // SlotMask
	Nr     uint64
	Args   [6]uint64
	Ret    int64
	Mask   uint64 // with SlotMask: the signal mask during the call
	Idle   uint64 // the signal mask between calls
	Header uint64 // address of the Header in the process
	TID    uint32
	Cut    uint32 // CutBefore or CutAfter, if a signal interrupted the call
	Epoch  uint64 // epoch of the process in which it made the call
	Seq    uint64 // number of the call: the same request again gets the same answer, and no second call
	Nest   uint32 // number of the call that restart_syscall continues; 0: none
	OutLen uint32

	Child   uint64 // with SlotClone: address of the slot of the new thread or process
	Saved   int64  // the result of call Seq while the agent uses the slot for a call of its own
	IsSaved uint32 // 1: Saved is valid
	// Req and Seq cannot change in one step. If the agent dies in between, these tell the next one that
	// call NextSeq has begun if Req is NextReq. NextSeq is 0 at all other times.
	NextReq uint32
	NextSeq uint64
}

// States of a slot.
const (
	SlotIdle    = 0
	SlotRunning = 1
	SlotDone    = 2
)

// Values of Slot.Flags and Slot.Cut.
const (
	SlotMask  = 1 // set Mask around the call
	SlotClone = 2 // the call is clone: the new thread or process waits in slot Child
	CutBefore = 1 // no effect yet: Ret says whether the call had not begun (-513) or would restart (-512)
	CutAfter  = 2 // the call returned EINTR
)

// Entry is one recorded signal in the ring. It is complete when Seq is its ticket plus one.
type Entry struct {
	Seq  uint32
	TID  uint32
	Info [128]byte
	_    [56]byte
}

// Call is one row of the table: a system call to inject, and its result.
type Call struct {
	Nr   uint64
	Args [6]uint64
	Ret  int64
}

// Keeper is at KeeperOff of a keeper's region.
type Keeper struct {
	Deadline uint64 // CLOCK_BOOTTIME, ns: when the keeper exits, which ends all its guests
	Now      [2]uint64
	Set      uint64 // mask of the signals that wake it: SIGCHLD
	Timeout  [2]uint64
	Status   uint32 // of the last child that was reaped
	Count    uint32 // entries of the table of members that have ever been used
	Doorbell uint32 // a futex, incremented when a member has ended and when Ask was answered
	_        uint32
	LastPID  uint32 // the keeper's descriptor of /proc/sys/kernel/ns_last_pid
	Ask      uint32 // the agent increments it and sends SIGCHLD; the keeper writes Text to LastPID and sets Answer to Ask
	Answer   uint32
	TextLen  uint32
	Asked    int64 // result of that write
	Text     [16]byte
}

// Member is one guest of a keeper: an entry of the table at MembersOff of the keeper's region. The
// agent fills it before the guest runs.
type Member struct {
	PID      uint32 // in the keeper's namespace; 0: free
	Status   uint32 // its wait status, when Ended is 1
	Ended    uint32 // 1: the keeper has reaped it
	Listener uint32 // the keeper's descriptor of its seccomp listener
	Deadline uint64 // CLOCK_BOOTTIME, ns: when the keeper kills it
	Start    uint64 // of the process, as id.Process
	Epoch    uint64
	Base     uint64 // address of its region
	Shares   uint32 // after vfork: the parent's thread whose memory it uses until it calls exec or ends; 0: none
	Together uint32 // 1: it arrived in one family with all members that have 1, and goes home with them
	Touches  uint32 // the keeper's descriptor of the userfaultfd for its anchored memory, plus 1; 0: it has none
	_        uint32
}

// The table of members. In a shadow's region the ring has this place.
const (
	MembersOff  = RingOff
	MaxMembers  = (TableOff - RingOff) / MemberSize
	MemberSize  = 1 << MemberShift
	MemberShift = 6
)

// Suspended saves a call of a guest's thread that sets a signal mask of its own, such as ppoll,
// while the thread makes rt_sigsuspend in its place. It has this mask, and the number and first
// arguments of the call.
type Suspended struct{ Mask, Nr, RDI, RSI uint64 }

// Where a guest's region has the Suspended of its threads, by TID modulo SuspendedCalls. In a
// shadow's region the ring has this place.
const (
	SuspendedOff   = RingOff
	SuspendedSize  = 32
	SuspendedCalls = (TableOff - RingOff) / SuspendedSize
)

// UnblockedOff is where a guest's region lists the threads that block SIGILL at home but not on the
// host, by host TID. 0 ends the list. A keeper's region has Keeper here. Guests of earlier agents
// have an empty list.
const (
	UnblockedOff = KeeperOff
	Unblocked    = (LackingOff - UnblockedOff) / 4
)

// Lacking is at LackingOff of a guest's region. It says what differs because the host's processor
// lacks instructions that the guest may use.
type Lacking struct {
	Host    uint64 // 1: the host's processor lacks such instructions
	Handled uint64 // mask of the signals whose handlers block SIGILL at home, but not on the host
}

// LackingOff is the offset of Lacking.
const LackingOff = UnblockedOff + 0x1000 - 16

// NoticesOff is where a keeper's region has the last notification that was read from each seccomp
// listener, as the kernel wrote it. In a shadow's region this is the end of the record.
const (
	Notices    = 256 // the index is the listener's descriptor in the keeper, modulo Notices
	NoticeSize = 128
	NoticesOff = RecordOff + RecordSize - Notices*NoticeSize
)

// WritesOff divides the place of the record in a guest's region. Before it are, for each thread,
// the CPU times that the guest adds to those of the host's kernel. From it on are the writes that
// the host's agent has answered and home has not confirmed.
const WritesOff = RecordOff + RecordSize/2

// WindowOff is where a guest's region says which small writes the code in the guest may buffer
// without its agent.
const WindowOff = WritesOff + 2048

// FilesOff is where a guest's region says what its agent knows of open files, and home does not: their
// positions, and which are closed.
const FilesOff = WritesOff + 1<<20

// TouchOff is where a guest's region has the registers of a thread that has touched anchored memory.
const TouchOff = FilesOff + 0x2000

// KeeperOff is the offset of Keeper in a keeper's region.
const KeeperOff = HeaderOff + 0x1000

// HeaderPad is KeeperOff relative to the Header: for the assembly.
const HeaderPad = 0x1000

// RegionSize is the size of a region with n slots.
func RegionSize(n int) uint64 { return SlotsOff + uint64(n)*SlotSize }

// SlotOff is the offset of slot i.
func SlotOff(i int) uint64 { return SlotsOff + uint64(i)*SlotSize }
