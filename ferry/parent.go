package ferry

import (
	"errors"

	"mosix/internal/abi"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// ErrBusy means that a process is in a system call that a stop could cut short.
var ErrBusy = errors.New("the process is in a system call that a stop could cut short")

// CountChildren maps a page of counts (see package thaw) into process pid, which runs at home. With
// that page the process sees the CPU time that its children use on other nodes. CountChildren stops
// the process briefly. It does nothing if the process has such a page or cannot use one.
func CountChildren(pid int, code *stub.Code) error {
	return tracer.Run(func() error {
		p, err := tracer.Open(pid, code)
		if err != nil {
			return err
		}
		defer p.Close()
		if !thaw.LacksCounts(p) {
			return nil
		}
		tids, err := p.TIDs()
		if err != nil {
			return err
		}
		for _, tid := range tids {
			if c, in, err := tracer.InCall(pid, tid); err != nil || in && !waits[c.NR] {
				return errors.Join(err, ErrBusy)
			}
		}
		p.Unattended = true
		until := freeze.Waiting(p, tids)
		if err := p.SeizeAll(); err != nil {
			return err
		}
		freeze.Mend(p, until)
		err = thaw.CountChildren(p)
		return errors.Join(err, freeze.Again(p), p.ReleaseAll())
	})
}

// waits are the system calls that a stop does not cut short. 23 is select, 130 rt_sigsuspend, 247
// waitid, 270 pselect6 and 271 ppoll.
var waits = map[uint64]bool{
	abi.SysRead: true, abi.SysPoll: true, 23: true, abi.SysPause: true, abi.SysNanosleep: true, abi.SysWait4: true, abi.SysRtSigtimedwait: true,
	130: true, abi.SysFutex: true, abi.SysRestartSyscall: true, abi.SysClockNanosleep: true, abi.SysEpollWait: true, 247: true, 270: true, 271: true,
	abi.SysEpollPwait: true, abi.SysEpollPwait2: true,
}
