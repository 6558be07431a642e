package kern

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Priority says how far a thread stands back behind others. The zero value is that of an ordinary thread.
type Priority struct {
	Nice   int32
	Policy uint32 // SCHED_BATCH or SCHED_IDLE, else 0
	IO     uint32 // as in ioprio_set(2)
}

const ioprioThread = 1

// lowered returns p without the parts that would put a thread before ordinary ones.
func (p Priority) lowered() Priority {
	const ordinaryIO, lastIO = 2<<13 | 4, 3<<13 | 7 // best effort at level 4; idle
	if p.Nice = min(max(p.Nice, 0), 19); p.Policy != unix.SCHED_BATCH && p.Policy != unix.SCHED_IDLE {
		p.Policy = 0
	}
	if p.IO <= ordinaryIO || p.IO > lastIO {
		p.IO = 0
	}
	return p
}

// PriorityOf returns the priority of a thread, as far as it is below the ordinary one.
func PriorityOf(tid int) Priority {
	a, err := unix.SchedGetAttr(tid, 0)
	if err != nil {
		return Priority{}
	}
	io, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, ioprioThread, uintptr(tid), 0)
	return Priority{a.Nice, a.Policy, uint32(io)}.lowered()
}

// SetPriority gives a thread the priority p, but no more than the ordinary one.
func SetPriority(tid int, p Priority) error {
	p = p.lowered()
	err := unix.SchedSetAttr(tid, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: p.Policy, Nice: p.Nice}, 0)
	if _, _, e := unix.Syscall(unix.SYS_IOPRIO_SET, ioprioThread, uintptr(tid), uintptr(p.IO)); e != 0 {
		err = errors.Join(err, e)
	}
	return err
}
