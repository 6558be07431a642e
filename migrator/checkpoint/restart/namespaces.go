package restart

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
)

// Agent does the steps that need root.
type Agent interface {
	// NextPID makes pid the number of the next process in the PID namespace of process in. If in is 0, that is
	// the agent's, and the result is the number that would have been next.
	NextPID(in int, pid id.HomePID) (id.HomePID, error)
	// Opener returns the path of a keeper.Opener.
	Opener(ownPIDs bool) (string, error)
	// ShiftClocks sets the offsets of the new time namespace of process pid, in ns.
	ShiftClocks(pid int, monotonic, boottime int64) error
}

var errNoNamespace = errors.New("the job needs namespaces, because its PIDs are taken or this machine's clock is behind its own; see mosixctl restart --help")

// MayShiftClocks reports whether this user can give a job the namespaces that it needs after a reboot.
func MayShiftClocks(agent Agent) bool {
	try := func(byOpener bool) bool {
		return !errors.Is(tracer.Run(func() error {
			t := &tree{files: &files{Options: Options{Agent: agent}, grant: &grant{own: checkpoint.Rights{UID: allOf(uint32(os.Geteuid()))}}},
				job: &checkpoint.Job{Monotonic: kern.Now(kern.ClockMonotonic) + int64(time.Hour)}, byOpener: byOpener}
			defer t.close(true)
			return t.startParent()
		}), errNoNamespace)
	}
	return os.Geteuid() == 0 || try(false) || try(true)
}

// startByOpener starts the parent in the namespaces of a keeper.Opener, and returns its PID.
func (t *tree) startByOpener(fds []uintptr, monotonic, boottime int64) (pid int, err error) {
	path, err := t.Agent.Opener(t.ownPIDs)
	if err != nil {
		return 0, err
	}
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, os.NewSyscallError("socketpair", err)
	}
	conn := os.NewFile(uintptr(ends[0]), path)
	defer conn.Close()
	fds[0], fds[1] = uintptr(ends[1]), fds[t.base+programFD]
	first, err := syscall.ForkExec(path, []string{parentName}, &syscall.ProcAttr{Files: fds, Sys: &syscall.SysProcAttr{Setsid: t.Detach}})
	if syscall.Close(ends[1]); err != nil {
		return 0, fmt.Errorf("%s: %w", path, err)
	}
	var status syscall.WaitStatus
	var results [2]int32 // of clone, in any order
	if _, err := syscall.Wait4(first, &status, 0, nil); err != nil || status != 0 {
		return 0, fmt.Errorf("%s: %w", path, errors.Join(err, syscall.Errno(status.ExitStatus())))
	} else if binary.Read(conn, binary.LittleEndian, &results) != nil {
		return 0, fmt.Errorf("%s cannot mount /proc, or make a time namespace", path)
	}
	pid = int(results[0] + results[1])
	if err = t.Agent.ShiftClocks(pid, monotonic, boottime); err == nil {
		_, err = conn.Write([]byte{1})
	}
	if err != nil {
		return 0, errors.Join(err, syscall.Kill(pid, syscall.SIGKILL))
	}
	_, err = io.ReadAll(conn) // until its execve
	return pid, err
}
