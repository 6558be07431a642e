package kern

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Pin restricts thread tid to processor cpu; tid 0 is the calling thread. An agent should pin only
// a thread that exits soon.
func Pin(tid, cpu int) error {
	var set unix.CPUSet
	set.Set(cpu)
	return unix.SchedSetaffinity(tid, &set)
}

// Pinned returns the affinity mask of thread tid, in the form of sched_setaffinity. It returns nil
// if the thread may use all processors that this program may use.
func Pinned(tid int) (mask []byte) {
	var its, own unix.CPUSet
	if errors.Join(unix.SchedGetaffinity(tid, &its), unix.SchedGetaffinity(os.Getpid(), &own)) != nil {
		return nil
	}
	fewer := false
	for cpu := range 64 * len(its) {
		if fewer = fewer || own.IsSet(cpu) && !its.IsSet(cpu); its.IsSet(cpu) {
			mask = append(mask, make([]byte, cpu/8+1-len(mask))...)
			mask[cpu/8] |= 1 << (cpu % 8)
		}
	}
	if !fewer {
		return nil
	}
	return mask
}

// Confine restricts thread tid to the processors of mask that this program may use.
func Confine(tid int, mask []byte) error {
	var set unix.CPUSet
	if err := unix.SchedGetaffinity(os.Getpid(), &set); err != nil {
		return err
	}
	for cpu := range 64 * len(set) {
		if cpu/8 >= len(mask) || mask[cpu/8]&(1<<(cpu%8)) == 0 {
			set.Clear(cpu)
		}
	}
	if err := unix.SchedSetaffinity(tid, &set); err != nil {
		return fmt.Errorf("this node offers none of the processors in the thread's affinity mask: %w", err)
	}
	return nil
}

// Processors returns how many processors this program may use now. runtime.NumCPU has the number at its start.
func Processors() int {
	var own unix.CPUSet
	if err := unix.SchedGetaffinity(os.Getpid(), &own); err != nil {
		return runtime.NumCPU()
	}
	return own.Count()
}
