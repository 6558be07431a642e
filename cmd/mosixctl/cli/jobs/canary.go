package jobs

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"syscall"

	"mosix/internal/procfs"
)

// canary is a process beside the job that dies of each signal that mayEnd. It shows whether SIGTERM was for the supervisor
// alone, or for its whole process group or unit. In a group of the job, it shows a Ctrl-C that the supervisor does not get.
type canary struct {
	cat *os.Process
	in  io.WriteCloser
	out io.Reader
}

var errSignalled = errors.New("the job may have got the signal too")

// newCanary starts a canary in a process group; 0 is that of this process, with which it ends. One that cannot be
// started counts as signalled.
func newCanary(group int) (c canary) {
	cat := exec.Command("sh", "-c", `trap "" USR1 USR2; exec cat`)
	cat.SysProcAttr = &syscall.SysProcAttr{Setpgid: group != 0, Pgid: group}
	in, err := cat.StdinPipe()
	out, err2 := cat.StdoutPipe()
	inherited, err3 := procfs.Default.FDNumbers(os.Getpid())
	cat.Dir, cat.ExtraFiles = "/", make([]*os.File, slices.Max(append(inherited, 2))-2) // it must not count as a writer of the job's files
	if errors.Join(err, err2, err3, cat.Start()) != nil {
		return c
	}
	go func() { _ = cat.Wait() }() // only reaps it
	return canary{cat.Process, in, out}
}

// check returns errSignalled unless the canary answers.
func (c canary) check() error {
	if b := []byte{'\n'}; c.in != nil {
		_ = c.cat.Signal(syscall.SIGCONT)  // it may have ended
		_, _ = c.in.Write(b)               // if this fails, so does the read
		if n, _ := c.out.Read(b); n == 1 { // an error means that it has ended
			return nil
		}
	}
	return errSignalled
}
