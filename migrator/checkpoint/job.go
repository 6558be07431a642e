// Package checkpoint is the format of saved jobs: the directory, and the stream in which an agent sends a
// job to mosixctl. docs/checkpoint-reference.md describes it. Its one invariant: a manifest exists only when all
// that it refers to is on the disk, and nothing that a manifest refers to ever changes.
//
// Only mosixctl touches a directory, with the rights of its user. No agent reads or writes one.
package checkpoint

import (
	"os"
	"strconv"
	"strings"
	"syscall"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
)

// None is an index that refers to nothing.
const None = -1

// Job is the commands of a pipeline with their descendants, at one moment.
type Job struct {
	SavedUnixMS int64   `json:"saved_unix_ms"`
	FrozenMS    float64 `json:"frozen_ms"`
	Node        id.Node `json:"node"`
	ByRoot      bool    `json:"by_root,omitempty"` // root has asked for the checkpoint

	CPU       eligible.CPU `json:"cpu"`
	AnyVendor bool         `json:"any_vendor,omitempty"` // run --portable or mixed_processors has allowed other last bits
	Kernel    string       `json:"kernel"`               // build ID of the vDSO
	Monotonic int64        `json:"monotonic_ns"`         // the clocks as the job saw them
	Boottime  int64        `json:"boottime_ns"`

	Processes []Process `json:"processes"` // each comes after its parent
	Files     []File    `json:"files"`
	Pipes     []Pipe    `json:"pipes,omitempty"`
	Sockets   []Socket  `json:"sockets,omitempty"`
	Objects   []Object  `json:"objects"`
	// Watched is set by mosixctl rehome. It has the directories of checkpoints that may be those of the job.
	Watched []Text   `json:"watched,omitempty"`
	Rights  []Rights `json:"rights,omitempty"` // empty in format 1, and from an agent of that time

	// Format 3 adds these.
	TimerFDs []Countdown `json:"timerfds,omitempty"`
	Rings    []kern.Ring `json:"rings,omitempty"`
	Terminal *Terminal   `json:"terminal,omitempty"` // nil unless the job was in the foreground
	Copies   []Copy      `json:"copies,omitempty"`
	Folder   *Folder     `json:"folder,omitempty"` // the user has given it to the job alone
	Workdir  *Workdir    `json:"workdir,omitempty"`
	Scratch  []Scratch   `json:"scratch,omitempty"`
	Omitted  []Text      `json:"omitted,omitempty"` // would be Scratch; see WhyOmitted
	Unsaved  []Text      `json:"unsaved,omitempty"` // would be Scratch that is Doubtful
	Crowded  []Text      `json:"crowded,omitempty"` // files that another process had open for writing too
	Held     bool        `json:"held,omitempty"`    // in a stream: the agent keeps the job frozen until it gets a Done
}

// Terminal is the state of the terminal of a job.
type Terminal struct {
	Modes      kern.Modes `json:"modes"`
	Foreground int        `json:"foreground"` // the index of a process in the foreground group
}

// Process is one process of a job. All PIDs are those that the job itself sees.
type Process struct {
	PID     id.HomePID `json:"pid"`
	Parent  int        `json:"parent"`            // index; None for a command of the pipeline, of which the last comes first
	Group   int        `json:"group"`             // index of the leader of its process group; None: the group is not the job's
	Session bool       `json:"session,omitempty"` // it leads a session
	Origin  Instance   `json:"origin"`
	Zombie  *int       `json:"zombie,omitempty"` // its wait status, if it has ended; of the fields below, it has only Reaped

	Image       Image       `json:"image,omitzero"`
	VDSO        VDSO        `json:"vdso,omitzero"`
	Directory   Text        `json:"directory,omitempty"`
	DirInode    uint64      `json:"directory_inode,omitempty"`
	Rights      []int       `json:"rights,omitempty"`  // for each thread, an index in Job.Rights
	Threads     []Thread    `json:"threads,omitempty"` // empty in format 1
	Undumpable  bool        `json:"undumpable,omitempty"`
	MDWE        uint32      `json:"mdwe,omitempty"` // the flags of PR_SET_MDWE
	Umask       uint32      `json:"umask"`
	Nice        int         `json:"nice"`
	Personality uint32      `json:"personality,omitempty"`
	NoNewPrivs  bool        `json:"no_new_privs,omitempty"` // of the first thread; Rights replace it
	Subreaper   bool        `json:"subreaper,omitempty"`
	Alarm       [4]uint64   `json:"alarm"` // ITIMER_REAL, as struct itimerval
	Timers      []Timer     `json:"timers,omitempty"`
	Reaped      image.Usage `json:"reaped"` // the CPU time of the children for which it has waited; of a zombie, also its own
	FDs         []FD        `json:"fds,omitempty"`
	RingAreas   []RingArea  `json:"ring_areas,omitempty"` // the image lacks them
	StopSignal  int         `json:"stop_signal,omitempty"`
	StopSeen    bool        `json:"stop_seen,omitempty"` // its parent has waited for that stop
	Continued   bool        `json:"continued,omitempty"` // SIGCONT has ended a stop, and its parent has not waited for that
	OOMScore    int         `json:"oom_score_adj,omitempty"`
	CoreFilter  string      `json:"coredump_filter,omitempty"` // in hexadecimal
	LoginUID    *uint32     `json:"loginuid,omitempty"`        // nil: not set

	Space  int  `json:"space"` // the number under which the stream has sent its memory
	Memory Runs `json:"memory,omitempty"`
}

// Thread has the restraints that a thread has put on itself, apart from its Rights.
type Thread struct {
	Nice         int32     `json:"nice,omitempty"` // these three are a kern.Priority
	Policy       uint32    `json:"policy,omitempty"`
	IO           uint32    `json:"io,omitempty"`
	DeathSignal  uint32    `json:"death_signal,omitempty"`  // of PR_SET_PDEATHSIG
	Speculation  [2]uint32 `json:"speculation,omitzero"`    // PR_SPEC_DISABLE or PR_SPEC_FORCE_DISABLE, for store bypass and indirect branches
	MemoryPolicy uint32    `json:"memory_policy,omitempty"` // with Nodes, the arguments of set_mempolicy
	Nodes        uint64    `json:"nodes,omitempty"`
	MCEKill      uint32    `json:"mce_kill,omitempty"` // see Attributes
}

// Image is the state of a process, encoded like that of a move. Its Away fields have all CPU time so far.
type Image struct{ *image.Process }

// VDSO is the vDSO of a process, with the changes that mosix has made there.
type VDSO struct {
	Data mem.Addr `json:"data"`
	At   mem.Addr `json:"at"`
	Code []byte   `json:"code"`
}

// Timer is a POSIX timer.
type Timer struct {
	ID     int        `json:"id"`
	Clock  int        `json:"clock"`
	Notify int        `json:"notify"` // Notify, Signal, Value and Thread are the fields of struct sigevent
	Signal int        `json:"signal"`
	Value  uint64     `json:"value"`
	Thread id.HomePID `json:"thread,omitempty"`
	Left   [4]uint64  `json:"left"` // struct itimerspec
}

// FD is a descriptor.
type FD struct {
	N           int          `json:"n"`
	File        int          `json:"file"` // index
	CloseOnExec bool         `json:"close_on_exec,omitempty"`
	Locks       []Lock       `json:"locks,omitempty"`        // the locks that the process takes through it
	Watches     []Watch      `json:"watches,omitempty"`      // for the first descriptor of an epoll instance
	Owner       *SignalOwner `json:"signal_owner,omitempty"` // for the first descriptor of a file
}

// SignalOwner has the arguments of F_SETOWN_EX and F_SETSIG.
type SignalOwner struct {
	Type   int32      `json:"type"`
	PID    id.HomePID `json:"pid"`
	Signal int        `json:"signal"`
}

// RingArea is a mapping of an io_uring.
type RingArea struct {
	mem.Range
	Offset uint64 `json:"offset"`
	File   int    `json:"file"` // index
}

// Countdown is a timerfd.
type Countdown struct {
	Clock    int    `json:"clock"`
	Flags    int    `json:"flags"`
	Left     int64  `json:"left_ns"` // see IsDate
	Interval int64  `json:"interval_ns"`
	Ticks    uint64 `json:"ticks"`
}

// IsDate reports whether the timer waits for a time of day. Left then counts from 1970.
func (c *Countdown) IsDate() bool { return c.Clock == kern.ClockRealtime && c.IsAbsolute() }

// IsAbsolute reports whether the timer waits for a value of its clock.
func (c *Countdown) IsAbsolute() bool { return c.Flags&1 != 0 && c.Left > 0 }

// Lock is a lock on a file. Its Kind is FLOCK, POSIX or OFDLCK, and a Length of 0 means all the rest.
type Lock struct {
	Kind   string `json:"kind"`
	Write  bool   `json:"write"`
	Start  int64  `json:"start"`
	Length int64  `json:"length"`
}

// Watch is an entry of an epoll instance.
type Watch struct {
	FD     int    `json:"fd"`
	Events uint32 `json:"events"`
	Data   uint64 `json:"data"`
}

// File is an open file description, which several descriptors may share.
type File struct {
	Kind  Kind   `json:"kind"`
	Flags int    `json:"flags"`
	Pos   int64  `json:"pos,omitempty"`
	Ref   int    `json:"ref,omitempty"`
	Value uint64 `json:"value,omitempty"` // the count of an eventfd, or the signals of a signalfd
	Owner *Owner `json:"owner,omitempty"`

	Path  Text   `json:"path,omitempty"`
	Inode uint64 `json:"inode,omitempty"`
	Born  int64  `json:"born_ns,omitempty"` // tells a new file with the same inode; 0: not known
	Size  int64  `json:"size,omitempty"`
	Mtime int64  `json:"mtime_ns,omitempty"`
	Atime int64  `json:"atime_ns,omitempty"` // of a file without a name
	Sum   string `json:"sum,omitempty"`      // see Fingerprint; empty: not known
}

// OwnTerminal is the Path of a Standard file that the job has opened beside its redirected streams.
const OwnTerminal = "/dev/tty"

// Writes reports whether f is open for writing.
func (f *File) Writes() bool { return f.Flags&syscall.O_ACCMODE != syscall.O_RDONLY }

// Appends reports whether the job only adds to the end of the regular file f.
func (f *File) Appends() bool {
	return f.Writes() && f.Flags&syscall.O_APPEND != 0 || f.Flags&syscall.O_ACCMODE == syscall.O_WRONLY && f.Pos == f.Size
}

// Pipe is a pipe or a FIFO within the job.
type Pipe struct {
	Size   int    `json:"size"`
	Unread []byte `json:"unread,omitempty"`
	Path   Text   `json:"path,omitempty"` // Path and Owner are those of a FIFO
	Owner  *Owner `json:"owner,omitempty"`
}

// Use says how a job uses an Object.
type Use string

// Values of Use.
const (
	Library Use = "library" // a file that it cannot write through its mappings; the saved pages can replace it
	Shared  Use = "shared"  // a file that it writes through a mapping
	Memory  Use = "memory"  // shared memory, or a file without a name
)

// Object is what areas map, or an open file without a name.
type Object struct {
	Dev   uint64 `json:"dev"` // Dev and Inode are an image.Object
	Inode uint64 `json:"inode"`
	Use   Use    `json:"use"`
	Path  Text   `json:"path"`
	Size  int64  `json:"size"`
	Pages Runs   `json:"pages,omitempty"`   // by offset; the other pages are zeros, or not mapped
	Seals *int   `json:"seals,omitempty"`   // of an open memfd
	Born  int64  `json:"born_ns,omitempty"` // see File; known only if a mapping is shared
}

// IsMemfd reports whether memfd_create has made o.
func (o *Object) IsMemfd() bool { return strings.HasPrefix(string(o.Path), "/memfd:") }

// ID returns the name of o in the areas of an image.
func (o *Object) ID() image.Object { return image.Object{Dev: o.Dev, Inode: o.Inode} }

// Text is a string of any bytes. JSON has it with the escapes of Go, because a path need not be UTF-8.
type Text string

// MarshalText implements encoding.TextMarshaler.
func (t Text) MarshalText() ([]byte, error) {
	q := strconv.Quote(string(t))
	return []byte(q[1 : len(q)-1]), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *Text) UnmarshalText(b []byte) error {
	s, err := strconv.Unquote(`"` + string(b) + `"`)
	*t = Text(s)
	return err
}

// Instance names a process for as long as its machine runs.
type Instance struct {
	Boot  string `json:"boot_id"`
	PID   int    `json:"pid"`
	Start uint64 `json:"start"`
}

// InstanceOf returns the Instance of process pid, or the zero Instance if it has ended.
func InstanceOf(pid int) Instance {
	st, err := procfs.Default.Stat(pid)
	if err != nil { // execve by another thread may just have replaced the first one
		st, err = procfs.Default.Stat(pid)
	}
	if err != nil || st.State == 'Z' && st.Threads <= 1 {
		return Instance{}
	}
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without it, PID and start time must do
	return Instance{strings.TrimSpace(string(boot)), pid, st.Start}
}

// Runs reports whether the process runs on this machine.
func (i Instance) Runs() bool { return i.PID > 0 && InstanceOf(i.PID) == i }
