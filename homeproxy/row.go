package homeproxy

import "slices"

// Class says where a call runs.
type Class uint8

// The classes. The zero value is the safe one: an unclassified call brings the process home.
const (
	ComeHome Class = iota // the process moves home, and makes the call there
	Home                  // the shadow executes the call, and the result travels back
	Guest                 // the host's kernel runs it: it uses only the guest's memory and threads
	Both                  // the host's agent answers, or both sides take part (see Row.Note)
	Refuse                // the call fails with Row.Errno, as it would at home
)

func (c Class) String() string {
	return [...]string{ComeHome: "ComeHome", Home: "Home", Guest: "Guest", Both: "Both", Refuse: "Refuse"}[c]
}

// Kind says what an argument is, and so how it is copied.
type Kind uint8

// The kinds of arguments. Reading and writing are seen from the kernel's side.
const (
	None        Kind = iota // not an argument of this call: 0 is passed
	Val                     // a value of 64 bits
	Int                     // a value of which the kernel uses 32 bits
	FD                      // a descriptor of the shadow
	Ptr                     // an address whose data is not copied; valid only in the program itself
	Path                    // a string that the kernel reads, up to Max bytes with its NUL
	StructIn                // Size bytes that the kernel reads
	StructOut               // Size bytes that the kernel writes
	StructInOut             // Size bytes that the kernel reads and writes
	InArr                   // as StructIn, for args[Len] elements of Size bytes
	OutArr                  // as StructOut, for args[Len] elements of Size bytes
	InOutArr                // as StructInOut, for args[Len] elements of Size bytes
	DataIn                  // args[Len] bytes that the kernel reads; may be split (write)
	DataOut                 // args[Len] bytes that the kernel writes; may be split (read)
	IOVecIn                 // args[Len] struct iovec whose buffers the kernel reads (writev)
	IOVecOut                // args[Len] struct iovec whose buffers the kernel writes (readv)
	MsgIn                   // struct msghdr with name, control messages and iovecs (sendmsg)
	MsgOut                  // struct msghdr whose buffers the kernel writes (recvmsg)
	MMsgIn                  // args[Len] struct mmsghdr (sendmmsg)
	MMsgOut                 // args[Len] struct mmsghdr whose buffers the kernel writes (recvmmsg)
	SockIn                  // a socket address of args[Len] bytes
	SockOut                 // a buffer for a socket address; args[Len] points to its length
	LenPtr                  // the in/out length pointer of the preceding SockOut or OptOut
	OptIn                   // the value of a socket option, args[Len] bytes
	OptOut                  // a buffer for a socket option; args[Len] points to its length
	FDSet                   // an fd_set of args[Len] bits that the kernel reads and writes
	SigmaskArg              // the pair (pointer to a signal mask, its size) of pselect6
	Sigset                  // a signal mask of args[Len] bytes
	MsgBufIn                // struct msgbuf: a type of 8 bytes and args[Len] bytes of text
	MsgBufOut               // struct msgbuf that the kernel writes
	CapHeader               // the header of capget and capset
	CapData                 // the data of capget; its size depends on the header's version
	CapDataIn               // the data of capset
	HandleIn                // struct file_handle: a size, a type, and that many bytes
	HandleOut               // struct file_handle that the kernel writes
	SizedIn                 // a structure that begins with its own size, as a 32-bit number
	MqEvent                 // struct sigevent of mq_notify, with a cookie for SIGEV_THREAD
	XattrIn                 // struct xattr_args of args[Len] bytes, whose value the kernel reads
	XattrOut                // struct xattr_args whose value the kernel writes
	IfConf                  // struct ifconf: the size of an array and a pointer to it
)

// Arg is one argument of a call.
type Arg struct {
	Name string
	Kind Kind
	Len  uint8  // index of the argument with the length or count, for the kinds that have one
	Size uint32 // size of the structure or of each element, in bytes
	Max  uint32 // maximum bytes, or elements of an array; 0: as many as fit into a slot

	// Cap and Over say what happens if the length exceeds Max. With Cap the length is lowered, for
	// calls that may return less. Otherwise the call fails with the errno Over, as it would in the
	// kernel. If neither is set, the process comes home.
	Cap  bool
	Over int

	When    When   // the results for which an output is copied back
	Min     int64  // a successful call has this output only if it returns at least Min
	Elem    uint32 // size of an element in bytes, for RetElems
	InPlace bool   // the data must be at the program's own address during the call
	Nodes   bool   // the array is a mask of args[Len]-1 NUMA nodes
	Opt     bool   // an unreadable pointer is passed as NULL: the kernel does not always use it
}

// TimeoutForm says how a call encodes its timeout.
type TimeoutForm uint8

// The forms of timeouts.
const (
	NoTimeout       TimeoutForm = iota
	TimeoutMillis               // the argument is in milliseconds; negative means no limit
	TimeoutTimespec             // the argument points to a relative struct timespec
	TimeoutTimeval              // the argument points to a relative struct timeval
	TimeoutAbs                  // the argument points to an absolute struct timespec
)

// Transfer says when a call continues with the next piece, if its data does not fit into a slot.
type Transfer uint8

// The conditions for continuing.
const (
	NoTransfer   Transfer = iota
	TransferRead          // continue if the descriptor is a regular file (Result.Regular)
	TransferSend          // continue if the whole piece was written
	TransferRecv          // continue if args[FlagArg] has MSG_WAITALL
	TransferOnce          // never continue: a short result is correct (getdents)
)

// Cond is a condition on one argument that classic BPF can check: args[Arg] & Mask is one of Vals.
type Cond struct {
	Arg  uint8
	Mask uint64
	Vals []uint64 // all values must have the same upper 32 bits
}

// Holds reports whether c holds for args.
func (c Cond) Holds(args [6]uint64) bool {
	return slices.Contains(c.Vals, args[c.Arg]&c.Mask)
}

// Rule overrides the class of a row for calls that meet all its conditions.
type Rule struct {
	Class Class
	Conds []Cond
}

// Sub describes a call for one value of its selecting argument: an ioctl's request, an fcntl's
// command, a clock.
type Sub struct {
	Sel   uint32
	Name  string
	Class Class
	Args  []Arg // the arguments that follow the selector; nil: the row's own
	Quiet bool  // the call never waits and raises no signal; overrides Row.Mask
	Blind bool  // the call cannot affect whether the process may stay away; overrides Row.Looks
	Note  string
}

// Row describes one system call.
type Row struct {
	Nr    uint32
	Name  string
	Args  []Arg
	Class Class
	Errno int // errno for class Refuse

	// Rules are tried in order, and the first match decides the class. If no rule matches and By >=
	// 0, the Sub whose Sel equals the lower 32 bits of args[By] decides. Without such a Sub, Class
	// applies.
	Rules []Rule
	By    int8
	Subs  []Sub

	Blocks  bool // the call can wait indefinitely for an event outside the process
	Mask    bool // home needs the signal mask: the call can block, signal or use a terminal
	Pending bool // the call uses pending signals, some of which are in the guest
	// Restart is the kernel restart code behind an -EINTR that the stub sees: 512, 514 or 516. 0
	// means that the program gets EINTR, too.
	Restart int

	Timeout     TimeoutForm
	TimeoutArg  uint8
	Transfer    Transfer
	PosArg      uint8 // index of the argument with the file position; 0: none
	FlagArg     uint8 // index of the argument with the MSG_ flags; 0: none
	ByHand      bool  // packages guest and shadow have special code for this call
	Looks       bool  // after the call, home checks whether the process may stay away
	TouchesProc bool  // the call's path may be a /proc file that shows memory (ShowsMemory)
	Note        string
}

// Sub returns the Sub of r that args selects, or nil.
func (r *Row) Sub(args [6]uint64) *Sub {
	if r.By < 0 {
		return nil
	}
	sel := uint32(args[r.By])
	for i := range r.Subs {
		if r.Subs[i].Sel == sel {
			return &r.Subs[i]
		}
	}
	return nil
}

// Classify returns the class of a call with these arguments. It uses only the registers, because
// the seccomp filter must give the same answer and cannot read memory. Call.Gather may still return
// ComeHome after it has read the guest's memory.
func (r *Row) Classify(args [6]uint64) Class {
	for _, rule := range r.Rules {
		all := true
		for _, c := range rule.Conds {
			all = all && c.Holds(args)
		}
		if all {
			return rule.Class
		}
	}
	if s := r.Sub(args); s != nil {
		return s.Class
	}
	return r.Class
}

// NeedsMask reports whether home needs the thread's signal mask for a call with these arguments.
func (r *Row) NeedsMask(args [6]uint64) bool {
	s := r.Sub(args)
	return r.Mask && (s == nil || !s.Quiet)
}

// LooksAfter reports whether a call with these arguments may make the process unfit to stay away.
// Home must check that after the call.
func (r *Row) LooksAfter(args [6]uint64) bool {
	s := r.Sub(args)
	return r.Looks && (s == nil || !s.Blind)
}

// RestartCode returns the negative kernel restart code of a call that a mosix signal handler has
// interrupted. The stub sees only -EINTR for such a call. RestartCode returns -EINTR if the program
// would get EINTR, too.
func (r *Row) RestartCode(args [6]uint64) int64 {
	if r.Nr == nrClockNanosleep && args[1]&timerAbstime != 0 {
		return -514
	}
	if r.Restart == 0 {
		return -eintr
	}
	return -int64(r.Restart)
}

// argsOf returns the descriptions of a call's arguments. If args selects a Sub, the Sub's Args
// replace the row's after the selector.
func (r *Row) argsOf(args [6]uint64) [6]Arg {
	var out [6]Arg
	copy(out[:], r.Args)
	if s := r.Sub(args); s != nil && s.Args != nil {
		for i := int(r.By) + 1; i < len(out); i++ {
			out[i] = Arg{}
		}
		copy(out[r.By+1:], s.Args)
	}
	return out
}

// table has all rows, sorted by call number. index maps a call number to its position in table.
var (
	table   = buildTable()
	index   = buildIndex(table)
	unknown = Row{Name: "unknown", By: -1, Note: "an unknown number: home's kernel decides"}
)

func buildIndex(rows []Row) [512]int16 {
	var ix [512]int16
	for i := range ix {
		ix[i] = -1
	}
	for i := range rows {
		ix[rows[i].Nr] = int16(i)
	}
	return ix
}

// Lookup returns the row of nr, never nil. An unknown number gets a row of class ComeHome.
func Lookup(nr uint32) *Row {
	if nr < uint32(len(index)) && index[nr] >= 0 {
		return &table[index[nr]]
	}
	return &unknown
}

// Rows returns every row in ascending order of numbers. The caller must not change them.
func Rows() []Row { return table }

// Reshapes reports whether the call may change the memory behind a descriptor without a read or
// write, or may pass on the descriptor.
func (r *Row) Reshapes() bool {
	switch r.Name {
	case "ftruncate", "fallocate", "fcntl", "sendmsg", "sendmmsg", "linkat", "fsync", "fdatasync", "fadvise64":
		return true
	}
	return false
}

// WritesFile reports whether the call may change the content of a file through a descriptor.
func (r *Row) WritesFile() bool {
	switch r.Name {
	case "write", "pwrite64", "writev", "pwritev", "pwritev2", "sendfile", "splice", "copy_file_range", "ftruncate", "fallocate":
		return true
	}
	return false
}

// MovesData reports whether the call reads or writes the content of a file through a descriptor.
func (r *Row) MovesData() bool {
	switch r.Name {
	case "read", "pread64", "readv", "preadv", "preadv2", "write", "pwrite64", "writev", "pwritev", "pwritev2",
		"sendfile", "splice", "copy_file_range":
		return true
	}
	return false
}
