package eligible

import (
	"slices"

	"mosix/internal/cgroup"
	"mosix/internal/procfs"
)

// Facts describes a process. Collecting the facts does not disturb the process.
type Facts struct {
	PID     int
	Stat    procfs.Stat   // stat of the first thread, with the CPU times of all threads
	Status  procfs.Status // status of the first thread
	Command []string
	Threads []Thread // sorted by TID; includes the first thread
	Cgroups []procfs.Cgroup
	Copied  bool // see Copying

	Owner      uint32 // uid that owns the process's files in /proc
	OwnerKnown bool
	// Rootless says that the ordinary user Maker has made the user namespace of the process.
	Rootless bool
	Maker    uint32
	InDen    bool // it is a guest or a keeper, which no user owns

	Bounds cgroup.Bounds // set only with Options.Groups
	Frozen bool
	Rings  []procfs.Ring

	NS, OwnNS      procfs.Namespaces // namespaces of the process (NS) and of the agent (OwnNS)
	UIDMap, GIDMap []procfs.IDRange  // read when the user namespace is not the agent's
	Auxv           procfs.Auxv
	Personality    uint32

	Areas     []Area
	FDs       []procfs.FD
	Timers    []procfs.Timer
	Shared    []Shared // shared mappings that may prevent a move
	SameSpace []int    // other processes in the same address space
	// Family has the PIDs of all processes that move together, including this process. Gather does
	// not set it.
	Family map[int]bool
	// WholeJob says that Family has all ranks of an MPI job on this machine.
	WholeJob bool

	HasVDSO     bool
	VDSOBuildID string // empty if the build id could not be read

	CPU      CPU  // this machine's processor, whose features the program may have detected
	Portable bool // the process was started to use only the features of PortableLevel
	IsAgent  bool
	Confined bool // see Confined
	Thorough bool
	// SpaceLimit is the soft RLIMIT_AS.
	SpaceLimit uint64
	// LocksSecrets says that it has locked memory, other than an unused pool of libgcrypt.
	LocksSecrets bool
	Unread       []string // files that could not be read, and why
}

// User returns the UID of the process's owner.
func (f *Facts) User() uint32 {
	switch {
	case f.Rootless:
		return f.Maker
	case f.InDen:
		return 0
	}
	return f.Status.UID.Real
}

// Thread is one thread.
type Thread struct {
	TID, InnerTID    int // TID in the agent's PID namespace, and in the thread's namespace
	Comm             string
	Flags, Policy    uint32
	Seccomp, Filters int
	TracerPID        int
	UID, GID         procfs.IDs
	Caps             procfs.Caps
	Blocked          uint64 // blocked signals, bit n-1 for signal n
}

// Area is a mapping with the attributes of its file.
type Area struct {
	procfs.Area
	Flags         procfs.VMFlags // set only with Options.Thorough
	ProtectionKey int            // set only with Options.Thorough
	Policy        string         // its own NUMA policy, or ""; set only with Options.Thorough
	FSType        string         // file system type, from the process's mountinfo
	Known         bool           // Device, Nlink and SystemFile are valid
	Device        bool           // a character or block device other than /dev/zero
	Nlink         uint32
	// SystemFile says that only root can change the file.
	SystemFile bool
}

// Kind is the type of a shared memory object.
type Kind uint8

// Kinds of shared memory.
const (
	SharedAnon     Kind = iota // MAP_SHARED without a file
	SharedMemfd                //
	SharedSysV                 //
	SharedUnlinked             // a file without a name
	SharedFile                 // a file that other processes can open by its name
)

var kindNames = [...]string{"shared anonymous memory", "a memfd", "System V shared memory", "a deleted file", "a file"}

func (k Kind) String() string { return kindNames[k] }

// Shared is one object that the process maps with MAP_SHARED.
type Shared struct {
	Kind       Kind
	Area       procfs.Area // the first mapping of the object
	Writable   bool        // some mapping is writable, or mprotect can make it writable
	WritableAt procfs.Area // the first mapping for which Writable is true
	SystemFile bool
	// Statistics means that the file contains the counters of a Java virtual machine, for tools of
	// the same user such as jstat.
	Statistics bool
	InSession  bool // a writable file in the session directory of an MPI job, such as those of MPI-IO
	Attachable bool // other processes can still attach this System V segment
	// OwnFD is the process's own descriptor of the object, or -1. For a SharedFile, only a
	// descriptor that is open for writing counts.
	OwnFD     int
	Others    []Holder
	Unscanned int // number of processes whose /proc files could not be read
}

// Holder is another process that maps a shared object or has a descriptor of it.
type Holder struct {
	PID   int
	FD    int // the holder's descriptor of the object; -1 if it maps the object
	Write bool
	Comm  string // the process's name; set only for the first four holders
}

// Sharers returns the processes that share memory with this process and can move together with it.
// Files with a name do not count, because unrelated processes can open them. The exception is the
// files of an MPI job.
func (f *Facts) Sharers() (pids []int) {
	for i := range f.Shared {
		s := &f.Shared[i]
		if s.Kind == SharedFile && !s.OfJob() || display(s.Others) != "" {
			continue
		}
		for _, h := range s.Others {
			if h.FD < 0 && !slices.Contains(pids, h.PID) {
				pids = append(pids, h.PID)
			}
		}
	}
	return pids
}
