package homeproxy

import (
	"encoding/binary"
	"slices"
	"time"
)

// A host can open a small file for a guest without asking home, if home has vouched for an earlier
// open of the same path. The descriptor then exists only on the host: it is a local file.

// MaxLocalFile is the size limit of a local file, in bytes.
const MaxLocalFile = 256 << 10

// Flags of open.
const (
	openNoCTTY    = 0x100
	openNonblock  = 0x800
	openLargeFile = 0x8000
	openNoFollow  = 0x20000
	openCloexec   = 0x80000
)

// OpensToRead returns the flags of a call that opens a file only for reading. ok is false for other
// calls, and if a flag such as O_DIRECT or O_NOATIME could change the result.
func OpensToRead(nr uint32, args [6]uint64) (flags uint32, ok bool) {
	if flags = uint32(args[1]); nr == nrOpenat {
		flags = uint32(args[2])
	}
	return flags, Opens(nr) && flags&^(openNoCTTY|openNonblock|openLargeFile|openNoFollow|openCloexec) == 0
}

// ChangedBefore reports whether the last change of the file was certainly before the time t, in ns.
// The kernel stamps files with the time of its last tick, and some file systems drop the fraction
// of the second.
func (f *File) ChangedBefore(t int64) bool {
	margin := 20 * time.Millisecond
	if f.Changed()%int64(time.Second) == 0 {
		margin += time.Second
	}
	return f.Changed()+int64(margin) < t
}

// AppendOpened appends the parts of f that a host remembers for a later open.
func (f *File) AppendOpened(b []byte) []byte {
	return binary.LittleEndian.AppendUint64(append(b, f.Stat...), f.Version)
}

// ParseOpened reverses File.AppendOpened. It returns nil if the file cannot be a local file.
func ParseOpened(b []byte) (f *OpenFile, version uint64) {
	if len(b) != sizeStat+8 {
		return nil, 0
	}
	if f = NewOpenFile(&File{Stat: b[:sizeStat]}); f == nil || f.Size() > MaxLocalFile {
		return nil, 0
	}
	return f, binary.LittleEndian.Uint64(b[sizeStat:])
}

// keepDescriptors lists common calls that neither create nor close a descriptor. It lacks read,
// which creates descriptors when it reads fanotify events.
var keepDescriptors = []string{
	"access", "clock_gettime", "clock_nanosleep", "epoll_wait", "faccessat", "faccessat2", "fadvise64", "fstat", "futex", "getcwd",
	"getdents64", "getrusage", "lseek", "lstat", "nanosleep", "newfstatat", "poll", "pread64", "pwrite64", "readlink", "readlinkat",
	"rt_sigaction", "stat", "statx", "wait4", "write", "writev",
}

// KeepsDescriptors reports whether a call certainly neither creates nor closes a descriptor.
func KeepsDescriptors(nr uint32, args [6]uint64) bool {
	_, ok := slices.BinarySearch(keepDescriptors, Lookup(nr).Name)
	return ok || AsksTerminal(nr, args)
}

// FreeDescriptor tracks the number that the next open of a process returns: its lowest free
// descriptor. The zero value knows nothing.
type FreeDescriptor struct {
	below int32  // all lower descriptors are in use
	exact bool   // descriptor number below is free
	own   bool   // home has confirmed that no other process uses the descriptor table
	age   uint64 // incremented at the start and end of each call that may change the table
}

// Lowest returns the lowest free descriptor. It is valid only while no call in flight may change
// the table.
func (f *FreeDescriptor) Lowest() (fd int32, ok bool) { return f.below, f.exact && f.own }

// Sent records a call that goes home. The caller passes age to Answered.
func (f *FreeDescriptor) Sent(r Request) (age uint64) {
	if !KeepsDescriptors(r.Nr, r.Args) {
		f.age++
	}
	return f.age
}

// Answered records home's result for r. others says that another call in flight may change the
// table. Home may have made the two calls in either order, so nothing is known then.
func (f *FreeDescriptor) Answered(r Request, res Result, age uint64, others bool) {
	if KeepsDescriptors(r.Nr, r.Args) {
		return
	}
	switch alone := age == f.age && !others && !res.AtHome; {
	case alone && Opens(r.Nr) && res.Ret < 0:
	case alone && Opens(r.Nr):
		f.below, f.exact, f.own = int32(res.Ret)+1, false, f.own || res.File != nil
	case alone && r.Nr == nrClose && res.Ret == 0:
		if fd := int32(r.Args[0]); fd < f.below {
			f.below, f.exact = fd, true
		}
	default:
		*f = FreeDescriptor{age: f.age}
	}
	f.age++
}
