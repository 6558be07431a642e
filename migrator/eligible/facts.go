package eligible

import (
	"slices"

	"mosix/internal/procfs"
)

// Facts describes a process. Collecting them does not touch it.
type Facts struct {
	PID     int
	Stat    procfs.Stat   // of the first thread, with the times of all
	Status  procfs.Status // of the first thread
	Command []string
	Threads []Thread // ascending by number; the first thread is among them
	Cgroups []procfs.Cgroup

	Owner      uint32 // uid of its files in /proc
	OwnerKnown bool

	NS, OwnNS      procfs.Namespaces // its own, and those of the agent
	UIDMap, GIDMap []procfs.IDRange  // read when the user namespace is not the agent's
	Auxv           procfs.Auxv
	Personality    uint32

	Areas     []Area
	FDs       []procfs.FD
	Timers    []procfs.Timer
	Shared    []Shared // shared mappings that may prevent a move
	SameSpace []int    // other processes in the same address space
	// Family are the processes that will move together with it, itself among them. Gather does not fill it.
	Family map[int]bool

	HasVDSO     bool
	VDSOBuildID string // empty when it could not be read

	CPU      CPU  // of this machine: what the program may have detected
	Portable bool // it was started to use no more than PortableLevel
	IsAgent  bool
	Thorough bool
	Unread   []string // files that could not be read, and why
}

// Thread is one thread.
type Thread struct {
	TID, InnerTID int // in the agent's PID namespace, and in its own
	Comm          string
	Flags, Policy uint32
	Seccomp       int
	TracerPID     int
	UID, GID      procfs.IDs
	Caps          procfs.Caps
	Blocked       uint64 // signals, bit n-1 for signal n
}

// Area is a mapping with the attributes of its file.
type Area struct {
	procfs.Area
	Flags         procfs.VMFlags // only when Thorough
	ProtectionKey int            // only when Thorough
	FSType        string         // of the file system, where the process sees it mounted
	Known         bool           // the fields below are set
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
	Area       procfs.Area // the first mapping of it
	Writable   bool        // some mapping of it can be written, or could be after mprotect
	WritableAt procfs.Area // that mapping
	SystemFile bool
	// Statistics means that the file contains the counters of a Java virtual machine, for tools of
	// the same user such as jstat.
	Statistics bool
	Attachable bool // System V: other processes can still attach it
	OwnFD      int  // the process's own descriptor of it, or -1; for a file only if it is open for writing
	Others     []Holder
	Unscanned  int // processes that could not be looked at
}

// Holder is another process that maps a shared object or has a descriptor of it.
type Holder struct {
	PID   int
	FD    int // -1: it maps the object
	Write bool
	Comm  string // its name; empty after the first few holders
}

// Sharers returns the processes that share memory with this one and can move together with it: the
// memory has no file name by which others could open it.
func (f *Facts) Sharers() (pids []int) {
	for i := range f.Shared {
		s := &f.Shared[i]
		if s.Kind == SharedFile || display(s.Others) != "" {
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
