package procfs

import (
	"bytes"
	"fmt"
	"slices"
)

// IDs are the user IDs, or the group IDs, of a task.
type IDs struct{ Real, Effective, Saved, FS uint32 }

// Same reports whether all four IDs equal v.
func (i IDs) Same(v uint32) bool {
	return i.Real == v && i.Effective == v && i.Saved == v && i.FS == v
}

// All returns the four IDs.
func (i IDs) All() [4]uint32 { return [4]uint32{i.Real, i.Effective, i.Saved, i.FS} }

func (i IDs) String() string {
	return fmt.Sprintf("%d %d %d %d", i.Real, i.Effective, i.Saved, i.FS)
}

// Caps are the five capability sets of a task, bit n for capability n.
type Caps struct{ Inheritable, Permitted, Effective, Bounding, Ambient uint64 }

// Status is /proc/PID/status. Sizes are in bytes. A field that this kernel does not have is zero.
type Status struct {
	State     byte
	TGID, PID int
	TracerPID int
	UID, GID  IDs
	Groups    []uint32
	NSPID     []int // the task's ID in each PID namespace, from the reader's to the innermost
	NSPGID    []int // likewise for its process group; 0 where the group has no ID
	Kthread   bool  // always false before Linux 6.8: see FlagKthread

	HasVM bool // the task has an address space; false for kernel threads and zombies
	// HugetlbBytes is memory in huge pages of hugetlbfs.
	VMPeakBytes, VMHWMBytes, VMRSSBytes, RSSFileBytes, RSSAnonBytes, VMSwapBytes, VMPTEBytes, HugetlbBytes uint64

	VMLockedBytes uint64
	VMLibBytes    uint64 // the code of its libraries
	CoreDumping   bool

	SigPnd, ShdPnd uint64 // pending signals of the thread and of the process; bit n-1 is signal n
	SigBlk         uint64
	SigIgn, SigCgt uint64
	Caps           Caps
	Seccomp        int // 0 none, 1 strict, 2 filter
	Filters        int // number of seccomp filters
	ThreadFeatures string
	Umask          uint32
	NoNewPrivs     bool
	Yields         uint64 // how often the thread has gone to sleep or stopped
}

// OwnBytes returns the private memory of the process, also that in swap space.
func (s *Status) OwnBytes() uint64 { return s.RSSAnonBytes + s.VMSwapBytes }

// InnerPID returns the ID of the task in its own PID namespace.
func (s *Status) InnerPID() int {
	if n := len(s.NSPID); n > 0 {
		return s.NSPID[n-1]
	}
	return s.PID
}

// ParseStatus parses /proc/PID/status.
func ParseStatus(b []byte) (Status, error) {
	var st Status
	var seenPID, seenState bool
	err := eachKey(b, func(key []byte, s *scanner) {
		whole := true // the value must be consumed to its end
		switch string(key) {
		case "State":
			if t := s.token(); len(t) == 1 {
				st.State, seenState = t[0], true
			}
			whole = false
		case "Umask":
			st.Umask = uint32(s.octal())
		case "NoNewPrivs":
			st.NoNewPrivs = s.uint() != 0
		case "voluntary_ctxt_switches":
			st.Yields = s.uint()
		case "Tgid":
			st.TGID = int(s.uint())
		case "Pid":
			st.PID, seenPID = int(s.uint()), true
		case "TracerPid":
			st.TracerPID = int(s.uint())
		case "Uid":
			st.UID = s.ids()
		case "Gid":
			st.GID = s.ids()
		case "Groups":
			for _, g := range s.ints() {
				st.Groups = append(st.Groups, uint32(g))
			}
		case "NSpid":
			st.NSPID = s.ints()
		case "NSpgid":
			st.NSPGID = s.ints()
		case "Kthread":
			st.Kthread = s.uint() != 0
		case "VmPeak":
			st.VMPeakBytes = s.kb()
		case "VmSize":
			st.HasVM, whole = true, false
		case "VmHWM":
			st.VMHWMBytes = s.kb()
		case "RssFile":
			st.RSSFileBytes = s.kb()
		case "RssAnon":
			st.RSSAnonBytes = s.kb()
		case "VmLib":
			st.VMLibBytes = s.kb()
		case "VmSwap":
			st.VMSwapBytes = s.kb()
		case "Seccomp_filters":
			st.Filters = int(s.uint())
		case "VmLck":
			st.VMLockedBytes = s.kb()
		case "VmRSS":
			st.VMRSSBytes = s.kb()
		case "VmPTE":
			st.VMPTEBytes = s.kb()
		case "HugetlbPages":
			st.HugetlbBytes = s.kb()
		case "CoreDumping":
			st.CoreDumping = s.uint() != 0
		case "SigPnd":
			st.SigPnd = s.mask()
		case "ShdPnd":
			st.ShdPnd = s.mask()
		case "SigBlk":
			st.SigBlk = s.mask()
		case "SigIgn":
			st.SigIgn = s.mask()
		case "SigCgt":
			st.SigCgt = s.mask()
		case "CapInh":
			st.Caps.Inheritable = s.mask()
		case "CapPrm":
			st.Caps.Permitted = s.mask()
		case "CapEff":
			st.Caps.Effective = s.mask()
		case "CapBnd":
			st.Caps.Bounding = s.mask()
		case "CapAmb":
			st.Caps.Ambient = s.mask()
		case "Seccomp":
			st.Seccomp = int(s.uint())
		case "x86_Thread_features":
			st.ThreadFeatures, whole = string(bytes.TrimRight(s.rest(), " ")), false
		default:
			return
		}
		if whole {
			s.err = s.end()
		}
	})
	if err != nil {
		return st, err
	}
	if !seenPID || !seenState {
		return st, fmt.Errorf("no Pid or no State: %w", errShort)
	}
	return st, nil
}

func (s *scanner) ids() IDs {
	return IDs{uint32(s.uint()), uint32(s.uint()), uint32(s.uint()), uint32(s.uint())}
}

func (s *scanner) ints() []int {
	var out []int
	for s.err == nil && len(s.rest()) > 0 {
		out = append(out, int(s.uint()))
	}
	return out
}

func (s *scanner) mask() uint64 { s.spaces(); return s.hex() }

// kb reads a number of KiB and returns bytes.
func (s *scanner) kb() uint64 {
	v := s.uint()
	if s.err == nil && v > 1<<53 {
		s.err = errNumber
	}
	if t := s.token(); s.err == nil && string(t) != "kB" {
		s.err = fmt.Errorf("unit %q is not kB", t)
	}
	return v << 10
}

// Privileged reports whether the process has a user ID of 0, or any permitted, effective or ambient
// capability.
func (s *Status) Privileged() bool {
	ids := s.UID.All()
	return slices.Contains(ids[:], 0) || s.Caps.Permitted|s.Caps.Effective|s.Caps.Ambient != 0
}
