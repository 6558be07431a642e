package shadow

import (
	"fmt"
	"slices"

	"mosix/homeproxy"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
)

// deviceOfLocked returns the device behind the descriptor of call j, if the host has asked for it.
// ret is the call's result. It returns NoDevice if other processes use the same descriptor table:
// the host would not notice if they closed the descriptor.
func (s *Shadow) deviceOfLocked(j *job, ret int64) homeproxy.Device {
	if !j.Device || ret < 0 {
		return homeproxy.NoDevice
	}
	f, err := kern.Cached(fmt.Sprintf("/proc/%d/fd/%d", s.PID, int32(j.Args[0])))
	if err != nil || f.Mode&modeType != modeChar {
		return homeproxy.NoDevice
	}
	is := homeproxy.DeviceOf(f.RdevMajor, f.RdevMinor)
	if is == homeproxy.NoDevice || !s.ownsDescriptorsLocked() {
		return homeproxy.NoDevice
	}
	return is
}

const (
	modeType = 0xf000
	modeChar = 0x2000
)

// Values of Shadow.fdTable and looks.shares. They say whether other processes share the descriptor
// table or the working directory.
const (
	unknown = iota
	isAlone
	isShared
)

// sharesNoDescriptors reports whether all threads use one descriptor table that no other process
// shares.
func (s *Shadow) sharesNoDescriptors() bool {
	return oneTable(s.PID) && s.ownsPart(kern.SameDescriptors)
}

// oneTable reports whether all threads of process pid use the same descriptor table.
func oneTable(pid int) bool {
	tids, err := procfs.Default.Tasks(pid)
	return err == nil && !slices.ContainsFunc(tids, func(tid int) bool {
		same, err := kern.SameDescriptors(pid, tid)
		return !same && !kern.IsGone(err)
	})
}

// ownsPart reports whether no other process shares the part of s that same compares.
func (s *Shadow) ownsPart(same func(a, b int) (bool, error)) bool {
	_, answer := sharers.Part(s.PID, same)
	return answer == sharers.Alone
}
