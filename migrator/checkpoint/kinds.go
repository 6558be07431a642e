package checkpoint

import (
	"slices"
	"strings"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Kind says how a File is saved and opened again.
type Kind string

// Values of Kind. The comments say what File.Ref is. A reader refuses a kind that it does not know.
const (
	Regular   Kind = "file"
	Directory Kind = "directory"
	Special   Kind = "special"
	Standard  Kind = "standard" // 0, 1 or 2: the stream of mosixctl restart
	Unnamed   Kind = "unnamed"  // index in Objects
	PipeEnd   Kind = "pipe"     // index in Pipes
	FIFO      Kind = "fifo"     // index in Pipes
	SocketEnd Kind = "socket"   // index in Sockets
	Endpoint  Kind = "endpoint" // index in Sockets, of one that format 2 cannot describe
	EventFD   Kind = "eventfd"  // 1 with EFD_SEMAPHORE
	SignalFD  Kind = "signalfd"
	Epoll     Kind = "epoll"
	TimerFD   Kind = "timerfd"  // index in TimerFDs
	PidFD     Kind = "pidfd"    // index in Processes
	IOUring   Kind = "io_uring" // index in Rings
)

// Seen is what /proc shows of a descriptor.
type Seen struct {
	Link string
	kern.FileFacts
	// Nameless says that a restart makes the file again, instead of opening it by its name.
	Nameless bool
}

// Row describes a Kind. The packages save and restart each have a function for it.
type Row struct {
	Kind Kind
	// Is recognises a descriptor. It is nil for a kind that depends on the rest of the job.
	Is func(Seen) bool
	// Flags has the flags of open(2) that a restart can give it, beside the access mode.
	Flags int
	// Saved and Refused are its line in the manual.
	Saved, Refused string

	refs func(*Job) int // the bound of File.Ref
}

// Flags of open(2) that package syscall lacks, and those that mean nothing after the call.
const (
	OPath, OTmpfile = 0x200000, 0x410000
	OLargefile      = 0x8000
	SpentFlags      = OLargefile | syscall.O_NOFOLLOW | OTmpfile

	anyFlags  = syscall.O_NONBLOCK | syscall.O_APPEND | SpentFlags
	fileFlags = anyFlags | syscall.O_SYNC | syscall.O_DIRECT | syscall.O_NOATIME | OPath
)

// Kinds has all kinds of descriptors that can be saved. The first row that fits applies.
var Kinds = []Row{
	{Standard, nil, 0, "the job's terminal, and output to a parent; these become the streams of `restart`", "other terminals; output that another program reads", upTo(3)},
	{Special, isSpecial, fileFlags, "`/dev/null` and its like, files of `/proc` and `/sys`", "other devices, files in `/proc/PID`", upTo(1)},
	{Unnamed, ofType(syscall.S_IFREG, true), fileFlags, "removed files and memfds, up to 1 GiB", "those that it shares with another process, if one of them writes; extended attributes; those on most FUSE file systems", func(j *Job) int { return len(j.Objects) }},
	{Regular, ofType(syscall.S_IFREG, false), fileFlags, "files, with their locks", "leases; POSIX message queues; a file whose last name is in another directory", upTo(1)},
	{Directory, ofType(syscall.S_IFDIR, false), fileFlags, "directories", "removed ones", upTo(1)},
	{FIFO, ofType(syscall.S_IFIFO, false), anyFlags | syscall.O_ASYNC, "FIFOs within the job", "those with an end elsewhere", pipes},
	{PipeEnd, func(s Seen) bool { return s.Mode&syscall.S_IFMT == syscall.S_IFIFO }, anyFlags | syscall.O_ASYNC, "pipes within the job", "those with an end elsewhere; packet mode", pipes},
	{SocketEnd, linked("socket:"), anyFlags | syscall.O_ASYNC, "connections within the job and to SSSD, TCP listeners", "other connections; descriptors, connections or unsent bytes that wait", sockets},
	{Endpoint, nil, 0, "Unix listeners, UDP and other unconnected sockets, waiting datagrams", "other families; filters, multicast groups; empty datagrams, and those of other senders", sockets},
	{EventFD, linked("anon_inode:[eventfd]"), anyFlags, "eventfd", "one that another process has", upTo(2)},
	{SignalFD, linked("anon_inode:[signalfd]"), anyFlags, "signalfd", "", upTo(1)},
	{TimerFD, linked("anon_inode:[timerfd]"), anyFlags, "timerfd", "", func(j *Job) int { return len(j.TimerFDs) }},
	{Epoll, linked("anon_inode:[eventpoll]"), anyFlags, "epoll", "an entry whose descriptor is closed", upTo(1)},
	{PidFD, linked("anon_inode:[pidfd]"), anyFlags, "a pidfd of a process of the job", "other pidfds", func(j *Job) int { return len(j.Processes) }},
	{IOUring, linked(procfs.RingName), anyFlags, "an idle io_uring that serves `epoll_ctl`, as in Node.js", "other uses of io_uring; Linux before 6.6", func(j *Job) int { return len(j.Rings) }},
}

func upTo(n int) func(*Job) int { return func(*Job) int { return n } }
func pipes(j *Job) int          { return len(j.Pipes) }
func sockets(j *Job) int        { return len(j.Sockets) }

func linked(prefix string) func(Seen) bool {
	return func(s Seen) bool { return strings.HasPrefix(s.Link, prefix) }
}

func ofType(mode uint32, nameless bool) func(Seen) bool {
	return func(s Seen) bool {
		ofProcess := strings.HasPrefix(s.Link, "/proc/") && strings.ContainsAny(s.Link[6:7], "0123456789")
		return s.Mode&syscall.S_IFMT == mode && s.Nameless == nameless && strings.HasPrefix(s.Link, "/") && !ofProcess
	}
}

func isSpecial(s Seen) bool {
	return ofType(syscall.S_IFCHR, false)(s) && s.RdevMajor == 1 && slices.Contains([]uint32{3, 5, 7, 8, 9}, s.RdevMinor) || // null, zero, full, random
		ofType(syscall.S_IFREG, false)(s) && (linked("/proc/")(s) || linked("/sys/")(s))
}

// Recognise returns the row of a descriptor, or nil.
func Recognise(s Seen) *Row {
	if i := slices.IndexFunc(Kinds, func(r Row) bool { return r.Is != nil && r.Is(s) }); i >= 0 {
		return &Kinds[i]
	}
	return nil
}

// AreaFlags has the VmFlags of /proc/PID/smaps that an area has again after a restart, or that a program cannot notice.
var AreaFlags = strings.Fields("rd wr ex sh mr mw me ms gd lo sr rr dc de dw ac nr wf dd sd mm hg nh mg uw dp gu")
