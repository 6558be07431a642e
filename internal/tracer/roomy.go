package tracer

import (
	"encoding/binary"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Roomy raises the process's soft RLIMIT_AS, RLIMIT_DATA, RLIMIT_MEMLOCK and RLIMIT_SIGPENDING to the
// hard limits, so that the agent can map memory and queue signals in it. While the program does not
// run, it also lifts the hard limits but RLIMIT_MEMLOCK if it may. done restores the limits. If the
// agent dies before it calls done, they stay raised.
func (t *Thread) Roomy() (done func()) {
	limits, err := procfs.Default.Limits(t.Proc.PID)
	if err != nil {
		return func() {} // the process is ending, which the caller will notice
	}
	set := func(what int, soft, hard uint64) bool {
		var b [16]byte
		binary.LittleEndian.PutUint64(b[:], soft)
		binary.LittleEndian.PutUint64(b[8:], hard)
		ret := int64(-1)
		err := t.withBytes(b[:], func(at mem.Addr) (err error) {
			ret, err = t.Call(abi.SysPrlimit, 0, uint64(what), uint64(at), 0)
			return err
		})
		return err == nil && ret == 0
	}
	var undo []func()
	for _, what := range []int{kern.LimitAS, kern.LimitData, kern.LimitMemlock, kern.LimitSigpending} {
		l := limits[what]
		if l.Hard != procfs.Unlimited && what != kern.LimitMemlock && kern.MayLiftLimits() && t.Proc.Region != nil {
			undo = append(undo, kern.LiftLimit(t.Proc.PID, what))
		} else if l.Soft < l.Hard && set(what, l.Hard, l.Hard) {
			undo = append(undo, func() { set(what, l.Soft, l.Hard) })
		}
	}
	return func() {
		for _, f := range undo {
			f()
		}
	}
}
