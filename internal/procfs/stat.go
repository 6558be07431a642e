package procfs

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"
	"time"
)

// Times in Stat are in ticks. USER_HZ is 100 on every Linux/amd64.
const (
	TicksPerSecond = 100
	Tick           = time.Second / TicksPerSecond
)

// Bits of Stat.Flags for tasks that run only kernel code.
const (
	FlagIOWorker   = 0x10     // a worker of io_uring inside the process
	FlagUserWorker = 0x4000   // another worker that the kernel keeps inside the process (vhost, io_uring)
	FlagKthread    = 0x200000 // a kernel thread
)

// FlagForkNoExec is the bit of Stat.Flags for a process that has executed no program since its fork.
const FlagForkNoExec = 0x40

// Scheduling policies in Stat.Policy.
const (
	SchedFIFO     = 1
	SchedRR       = 2
	SchedBatch    = 3
	SchedDeadline = 6
)

// Stat is /proc/PID/stat. Times are in ticks. Addresses are 0 for a reader that may not trace the
// process.
type Stat struct {
	PID     int
	Comm    string // at most 15 arbitrary bytes
	State   byte   // R S D T t Z X I …
	PPID    int
	Group   int // process group
	Session int
	TTY     uint32 // device number of the controlling terminal, 0 without one
	Flags   uint32

	Foreground int // the process group in the foreground of that terminal

	MinFlt, MajFlt uint64
	ChildMinFlt    uint64 // of the children that it has waited for
	UTime, STime   uint64 // CPU time in ticks: of the process, or of one thread for TaskStat
	Threads        int
	Start          uint64 // start time in ticks after boot; with PID it identifies a process
	RSSPages       int64

	StartCode, EndCode, StartStack uint64
	Processor                      int // the CPU on which the task last ran
	Policy                         uint32
	OddExit                        bool // its end does not raise SIGCHLD
	StartData, EndData, StartBrk   uint64
	ArgStart, ArgEnd               uint64
	EnvStart, EnvEnd               uint64
	Nice, ExitStatus               int // ExitStatus is that of a zombie, as wait4 gives it
}

// TTYMajor returns the major device number of the controlling terminal.
func (s *Stat) TTYMajor() int { return int(s.TTY >> 8 & 0xfff) }

// TTYMinor returns the minor device number of the controlling terminal.
func (s *Stat) TTYMinor() int { return int(s.TTY&0xff | s.TTY>>12&0xfff00) }

// CPU returns the user and system time of the process, or of the thread.
func (s *Stat) CPU() time.Duration { return time.Duration(s.UTime+s.STime) * Tick }

// ParseStat parses /proc/PID/stat, of Linux 3.5 or later.
func ParseStat(b []byte) (Stat, error) {
	var st Stat
	// The name is in parentheses. It may contain parentheses, blanks and line breaks: the last
	// parenthesis ends it.
	open, shut := bytes.IndexByte(b, '('), bytes.LastIndexByte(b, ')')
	if open < 0 || shut < open {
		return st, errors.New("no name in parentheses")
	}
	head := scanner{b: b[:open]}
	st.PID = int(head.uint())
	if err := head.end(); err != nil {
		return st, fmt.Errorf("process number: %w", err)
	}
	st.Comm = string(b[open+1 : shut])

	line, _ := cutLine(b[shut+1:])
	s := scanner{b: line}
	if t := s.token(); len(t) == 1 {
		st.State = t[0]
	} else {
		return st, fmt.Errorf("state %q is not one letter", t)
	}
	// The comments name the fields that are skipped, as proc(5) does.
	st.PPID = int(s.int())
	st.Group = int(s.int())
	st.Session = int(s.int())
	st.TTY = uint32(s.int())
	st.Foreground = int(s.int())
	st.Flags = uint32(s.uint())
	st.MinFlt = s.uint()
	st.ChildMinFlt = s.uint()
	st.MajFlt = s.uint()
	s.skip(1) // cmajflt
	st.UTime, st.STime = s.uint(), s.uint()
	s.skip(3) // cutime, cstime, priority
	st.Nice = int(s.int())
	st.Threads = int(s.int())
	s.skip(1) // itrealvalue
	st.Start = s.uint()
	s.skip(1) // vsize
	st.RSSPages = s.int()
	s.skip(1) // rsslim
	st.StartCode, st.EndCode, st.StartStack = s.uint(), s.uint(), s.uint()
	s.skip(9) // kstkesp, kstkeip, four sets of signals, wchan, nswap, cnswap
	st.OddExit = s.int() != int64(syscall.SIGCHLD)
	st.Processor = int(s.int())
	s.skip(1) // rt_priority
	st.Policy = uint32(s.uint())
	s.skip(3) // delayacct_blkio_ticks, guest_time, cguest_time
	st.StartData, st.EndData, st.StartBrk = s.uint(), s.uint(), s.uint()
	st.ArgStart, st.ArgEnd, st.EnvStart, st.EnvEnd = s.uint(), s.uint(), s.uint(), s.uint()
	st.ExitStatus = int(s.int())
	st.addEmulated()
	return st, s.err
}

// Exits reports whether the thread has begun to exit (PF_EXITING).
func (s Stat) Exits() bool { return s.Flags&0x4 != 0 }
