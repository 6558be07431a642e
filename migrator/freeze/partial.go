package freeze

import (
	"errors"
	"os"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// Repair lets the calls that a stop has interrupted continue in a process at home. It gives the kernel
// the repaired registers at once, because this agent may die. offset is as for Deadlines.
func Repair(p *tracer.Process, waits Waits, offset int64) error {
	held := p.Held()
	before := make([]abi.Regs, len(held))
	for i, t := range held {
		before[i] = t.Regs
	}
	Mend(p, waits)
	err := errors.Join(CarryOn(p), Deadlines(p, waits, offset))
	for i, t := range held {
		if t.Regs != before[i] {
			err = errors.Join(err, t.SetRegs(t.Regs))
		}
	}
	return err
}

// CarryOn lets the stopped threads of a process at home complete the transfers that the stop has
// cut short, whether the process moves or stays.
func CarryOn(p *tracer.Process) (err error) {
	for _, t := range p.Held() {
		if r := &t.Regs; r.OrigRAX == abi.SysRecvmmsg && Shortened(int64(r.RAX), r.Args()) {
			_, _ = Forgive(p.Pidfd, int(int32(r.RDI))) // Forgive fails only if the socket is closed
		}
		err = errors.Join(err, t.CarryOn(&t.Regs, false))
	}
	return err
}

// Shortened reports whether a stop may have ended a recvmmsg with the result ret: it has fewer messages than
// args requested, and would have waited for the others.
func Shortened(ret int64, args [6]uint64) bool {
	const dontWait, waitForOne = 0x40, 0x10000
	return ret > 0 && uint64(ret) < args[2] && args[3]&(dontWait|waitForOne) == 0
}

// Forgive clears the pending error of socket fd in the process of pidfd. If a stop ends recvmmsg
// after its first message, the kernel stores the restart code as that error. The next call on the
// socket would return it (net/socket.c, do_recvmmsg). Forgive returns the pending error unless it
// was a restart code.
func Forgive(pidfd *os.File, fd int) (errno kern.Errno, err error) {
	f, err := kern.PidfdGetfd(pidfd, fd, "socket")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if waits, err := kern.Blocks(f); err != nil || !waits { // the error is the program's own
		return 0, err
	}
	if errno, err = kern.PendingError(f); err != nil || abi.IsRestart(-int64(errno)) {
		return 0, err
	}
	return errno, nil
}
