package procfs

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"mosix/internal/proctext"
)

// Types of entries in the auxiliary vector.
const (
	AtPhent       = 4
	AtHWCap2      = 26
	AtSysinfoEhdr = 33 // start address of the vDSO
)

// Auxv is the auxiliary vector that the kernel gave to a program at its start.
type Auxv struct {
	Entries []AuxEntry
	Class32 bool // the program is a 32-bit program (i386 or x32)
}

// AuxEntry is an entry of the auxiliary vector.
type AuxEntry struct{ Type, Value uint64 }

// Get returns the value of the entry with type t.
func (a Auxv) Get(t uint64) (uint64, bool) {
	for _, e := range a.Entries {
		if e.Type == t {
			return e.Value, true
		}
	}
	return 0, false
}

// ParseAuxv parses /proc/PID/auxv. The size of a program header (AT_PHENT) shows whether it is a
// 32-bit program. A kernel thread has an empty vector.
func ParseAuxv(b []byte) (Auxv, error) {
	if len(b) == 0 {
		return Auxv{}, nil
	}
	for _, word := range []int{8, 4} {
		a := Auxv{Class32: word == 4}
		ended := false
		for i := 0; i+2*word <= len(b); i += 2 * word {
			var e AuxEntry
			if word == 8 {
				e = AuxEntry{binary.LittleEndian.Uint64(b[i:]), binary.LittleEndian.Uint64(b[i+8:])}
			} else {
				e = AuxEntry{uint64(binary.LittleEndian.Uint32(b[i:])), uint64(binary.LittleEndian.Uint32(b[i+4:]))}
			}
			if e.Type == 0 {
				ended = true
				break
			}
			a.Entries = append(a.Entries, e)
		}
		size, ok := a.Get(AtPhent)
		if !ended || !ok {
			continue
		}
		switch {
		case size == 56 && word == 8:
			return a, nil
		case size == 32:
			a.Class32 = true
			return a, nil
		}
	}
	return Auxv{}, fmt.Errorf("auxiliary vector of %d bytes is neither of a 64-bit nor of a 32-bit program", len(b))
}

// ParseCmdline splits /proc/PID/cmdline into arguments.
func ParseCmdline(b []byte) ([]string, error) {
	b = bytes.TrimRight(b, "\x00")
	if len(b) == 0 {
		return nil, nil
	}
	return strings.Split(string(b), "\x00"), nil
}

// ParseComm parses /proc/PID/comm.
func ParseComm(b []byte) (string, error) { return string(bytes.TrimSuffix(b, []byte("\n"))), nil }

// FD is a descriptor and the target of its link: a path, "pipe:[4711]", "anon_inode:[eventfd]".
type FD struct {
	N    int
	Link string
}

// IO is /proc/PID/io: the I/O counters of all threads of a process, including threads that have
// exited.
type IO struct {
	Calls   uint64 // number of read and write calls
	Bytes   uint64 // bytes transferred by read and write calls
	Writes  uint64 // the write calls among Calls
	Written uint64 // their bytes
}

// ParseIO parses /proc/PID/io.
func ParseIO(b []byte) (io IO, err error) {
	err = eachKey(b, func(key []byte, s *scanner) {
		switch n := s.uint(); string(key) {
		case "rchar":
			io.Bytes += n
		case "wchar":
			io.Bytes, io.Written = io.Bytes+n, n
		case "syscr":
			io.Calls += n
		case "syscw":
			io.Calls, io.Writes = io.Calls+n, n
		}
	})
	return io, err
}

// ClockOffsets is /proc/PID/timens_offsets: the clock offsets of a time namespace.
type ClockOffsets struct{ Monotonic, Boottime time.Duration }

// ParseClockOffsets parses /proc/PID/timens_offsets.
func ParseClockOffsets(b []byte) (o ClockOffsets, err error) {
	for len(b) > 0 {
		var line []byte
		line, b = cutLine(b)
		s := scanner{b: line}
		clock := s.token()
		d := time.Duration(s.int())*time.Second + time.Duration(s.int())
		if err := s.end(); err != nil {
			return o, fmt.Errorf("%q: %w", line, err)
		}
		switch string(clock) {
		case "monotonic":
			o.Monotonic = d
		case "boottime":
			o.Boottime = d
		}
	}
	return o, nil
}

// Memory has MemTotal and MemAvailable of /proc/meminfo, in bytes.
type Memory struct{ Total, Available uint64 }

// ParseMemory parses /proc/meminfo.
func ParseMemory(b []byte) (m Memory, err error) {
	seen := 0
	err = eachKey(b, func(key []byte, s *scanner) {
		switch string(key) {
		case "MemTotal":
			m.Total, seen = s.kb(), seen+1
		case "MemAvailable":
			m.Available, seen = s.kb(), seen+1
		}
	})
	if err == nil && seen != 2 {
		err = errors.New("meminfo: want MemTotal and MemAvailable")
	}
	return m, err
}

// ParseUptime returns the first number of /proc/uptime, the time since boot.
func ParseUptime(b []byte) (time.Duration, error) {
	s := scanner{b: b}
	up := time.Duration(s.uint()) * time.Second
	s.want('.')
	return up + time.Duration(s.uint())*10*time.Millisecond, s.err
}

// Namespaces are the inode numbers of the namespaces that a process is in.
type Namespaces struct {
	User, PID, Mount, Net, IPC, UTS, Time, Cgroup uint64

	// PIDChildren and TimeChildren are the namespaces that future children will be in. PIDChildren
	// is NoNamespace if that namespace is new and has no process yet.
	PIDChildren, TimeChildren uint64
}

// NoNamespace stands for a namespace that no process has entered yet. The link to such a namespace
// has no target.
const NoNamespace = ^uint64(0)

// ParseNSLink parses the target of /proc/PID/ns/KIND: "time:[4026531834]".
func ParseNSLink(link string) (kind string, inode uint64, err error) {
	i := strings.Index(link, ":[")
	if i <= 0 || !strings.HasSuffix(link, "]") {
		return "", 0, fmt.Errorf("%q is not the link of a namespace", link)
	}
	s := scanner{b: []byte(link[i+2 : len(link)-1])}
	inode = s.uint()
	return link[:i], inode, s.end()
}

// The types of the files that internal/proctext parses.
type (
	Dev    = proctext.Dev
	Mount  = proctext.Mount
	Cgroup = proctext.Cgroup
	Limits = proctext.Limits
)

// Unlimited is the value of a limit that is "unlimited".
const Unlimited = proctext.Unlimited

// Timer is a POSIX timer of a process.
type Timer struct {
	ID     int
	Notify string // "signal", "none" or "thread", with "/pid.N" or "/tid.N"
	Clock  int    // clock ID; negative for the CPU clock of a process or thread
	Signal int
	Value  uint64 // sigev_value
}

// ParseTimers parses /proc/PID/timers.
func ParseTimers(b []byte) (out []Timer, err error) {
	err = eachKey(b, func(key []byte, s *scanner) {
		if string(key) == "ID" {
			out = append(out, Timer{ID: int(s.uint())})
			return
		}
		if len(out) == 0 {
			s.err = errors.New("the line precedes the first ID line")
			return
		}
		switch t := &out[len(out)-1]; string(key) {
		case "signal":
			t.Signal = int(s.uint())
			s.want('/')
			t.Value = s.hex()
		case "notify":
			t.Notify = string(s.rest())
		case "ClockID":
			t.Clock = int(s.int())
		}
	})
	return out, err
}

// IDRange is a line of uid_map or gid_map. It maps Count IDs of a user namespace, starting at
// Inside, to IDs of the reader's namespace, starting at Outside.
type IDRange struct{ Inside, Outside, Count uint32 }

// ParseIDMap parses /proc/PID/uid_map and gid_map.
func ParseIDMap(b []byte) ([]IDRange, error) {
	var out []IDRange
	for len(b) > 0 {
		var line []byte
		line, b = cutLine(b)
		s := scanner{b: line}
		r := IDRange{uint32(s.uint()), uint32(s.uint()), uint32(s.uint())}
		if err := s.end(); err != nil {
			return out, fmt.Errorf("%q: %w", line, err)
		}
		out = append(out, r)
	}
	return out, nil
}

// Mapped reports whether an ID of the reader's namespace is mapped by one of the ranges.
func Mapped(ranges []IDRange, outside uint32) bool {
	for _, r := range ranges {
		// The kernel shows 2^32-1 for an ID that is not mapped in the reader's namespace.
		if r.Outside != 1<<32-1 && outside >= r.Outside && outside-r.Outside < r.Count {
			return true
		}
	}
	return false
}

// Inside returns the ID that the ranges give to an ID of the reader's namespace, or that ID if they do not map it.
func Inside(ranges []IDRange, outside uint32) uint32 {
	for i, r := range ranges {
		if Mapped(ranges[i:i+1], outside) {
			return r.Inside + outside - r.Outside
		}
	}
	return outside
}

// Confinement returns a label of /proc/PID/attr/current, or "" if that label forbids nothing.
func Confinement(label string) string {
	label = strings.TrimRight(label, "\n\x00")
	if label == "unconfined" || label == "kernel" || strings.HasSuffix(label, " (unconfined)") || strings.Contains(label, ":unconfined_") {
		return ""
	}
	return label
}

// Bits of a personality that change how memory is laid out.
const (
	PersonalityMmapPageZero    = 0x0100000
	PersonalityReadImpliesExec = 0x0400000
	PersonalityLimit32Bit      = 0x0800000
	PersonalityLimit3GB        = 0x8000000
)

// ParsePersonality parses /proc/PID/personality.
func ParsePersonality(b []byte) (uint32, error) {
	s := scanner{b: bytes.TrimRight(b, "\n")}
	v := s.hex()
	return uint32(v), s.end()
}

// ShmSegment is a System V shared memory segment.
type ShmSegment struct {
	ID        int // also the inode number in maps
	Mode      uint32
	SizeBytes uint64
	Attached  int
}

// Doomed reports whether the segment is marked for removal (IPC_RMID). Its key no longer finds it,
// and it is freed when the last process detaches it.
func (s ShmSegment) Doomed() bool { return s.Mode&0o1000 != 0 }

// ParseSysVShm parses /proc/sysvipc/shm.
func ParseSysVShm(b []byte) ([]ShmSegment, error) {
	var out []ShmSegment
	for n := 1; len(b) > 0; n++ {
		var line []byte
		line, b = cutLine(b)
		if n == 1 {
			continue // the heading
		}
		s := scanner{b: line}
		_ = s.int() // key
		g := ShmSegment{ID: int(s.int()), Mode: uint32(s.octal()), SizeBytes: s.uint()}
		_, _ = s.int(), s.int() // PIDs of the creator and of the last user
		g.Attached = int(s.uint())
		if s.err != nil {
			return out, fmt.Errorf("line %d: %w", n, s.err)
		}
		out = append(out, g)
	}
	return out, nil
}
