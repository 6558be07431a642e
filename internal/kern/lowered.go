package kern

import (
	"errors"

	"golang.org/x/sys/unix"
)

// Priority is the CPU and I/O priority of a thread, never higher than the default priority. The
// zero value is the default priority.
type Priority struct {
	Nice   int32
	Policy uint32 // SCHED_BATCH or SCHED_IDLE, else 0
	IO     uint32 // as in ioprio_set(2)
}

const ioprioThread = 1

// lowered resets each field of p that would give a thread more than the default priority.
func (p Priority) lowered() Priority {
	const ordinaryIO, lastIO = 2<<13 | 4, 3<<13 | 7 // best-effort class, level 4; idle class, level 7
	if p.Nice = min(max(p.Nice, 0), 19); p.Policy != unix.SCHED_BATCH && p.Policy != unix.SCHED_IDLE {
		p.Policy = 0
	}
	if p.IO <= ordinaryIO || p.IO > lastIO {
		p.IO = 0
	}
	return p
}

// PriorityOf returns the priority of thread tid. A raised priority is reported as the default.
func PriorityOf(tid int) Priority {
	a, err := unix.SchedGetAttr(tid, 0)
	if err != nil {
		return Priority{}
	}
	io, _, _ := unix.Syscall(unix.SYS_IOPRIO_GET, ioprioThread, uintptr(tid), 0)
	return Priority{a.Nice, a.Policy, uint32(io)}.lowered()
}

// SetPriority gives thread tid the priority p, but never more than the default priority.
func SetPriority(tid int, p Priority) error {
	p = p.lowered()
	err := unix.SchedSetAttr(tid, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: p.Policy, Nice: p.Nice}, 0)
	if _, _, e := unix.Syscall(unix.SYS_IOPRIO_SET, ioprioThread, uintptr(tid), uintptr(p.IO)); e != 0 {
		err = errors.Join(err, e)
	}
	return err
}
