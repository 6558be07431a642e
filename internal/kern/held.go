package kern

import (
	"cmp"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// StartHeld starts a program in the PID namespace of process beside, with these IDs and without capabilities.
// The new process executes no instruction. It lasts until end is called, or until this program ends.
func StartHeld(program *os.File, beside int, uid, gid uint32) (pid int, end func(), err error) {
	const noRoot = 1 // SECBIT_NOROOT: execve gives UID 0 no capabilities
	started, ended, done := make(chan int), make(chan struct{}), make(chan error, 1)
	go func() {
		done <- beNear(beside, func() error {
			if err := unix.Prctl(unix.PR_SET_SECUREBITS, noRoot, 0, 0, 0); err != nil {
				return os.NewSyscallError("PR_SET_SECUREBITS", err)
			}
			child, err := syscall.ForkExec(fmt.Sprint("/proc/self/fd/", program.Fd()), []string{"mosix-witness"},
				&syscall.ProcAttr{Sys: &syscall.SysProcAttr{Ptrace: true, Credential: &syscall.Credential{Uid: uid, Gid: gid}}})
			if err != nil {
				return err
			}
			status, err := awaitChild(child)
			if err != nil || !status.Stopped() {
				return fmt.Errorf("process %d has ended at its start: %w", child, cmp.Or(err, error(unix.ESRCH)))
			}
			if err = SetOptions(child, OptExitKill); err == nil {
				started <- child
				<-ended
			}
			_ = unix.Kill(child, unix.SIGKILL) // a child that is not reaped exists
			_, _ = awaitChild(child)           // only reaps it
			return err
		})
	}()
	select {
	case pid = <-started:
		return pid, func() { close(ended); <-done }, nil // no error follows a start
	case err = <-done:
		return 0, nil, err
	}
}

// beNear is like InPIDNamespace, but needs no CAP_SYS_ADMIN for the namespace of this program.
func beNear(pid int, f func() error) (err error) {
	own, err := os.Readlink("/proc/self/ns/pid")
	its, err2 := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	if err := cmp.Or(err, err2); err != nil {
		return err
	} else if own != its {
		return InPIDNamespace(pid, f)
	}
	OnDyingThread(func() { err = f() })
	return err
}

func awaitChild(pid int) (status unix.WaitStatus, err error) {
	for err = unix.EINTR; err == unix.EINTR; {
		_, err = unix.Wait4(pid, &status, 0, nil)
	}
	return status, err
}
