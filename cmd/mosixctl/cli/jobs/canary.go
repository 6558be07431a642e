package jobs

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"

	"mosix/internal/procfs"
)

// canary is a process beside the job that any signal ends. SIGTERM does not show whether it was for the supervisor
// alone, or for its whole process group or unit. In that case the job is already ending, and must not be saved.
type canary struct {
	in  io.WriteCloser
	out io.Reader
}

var errSignalled = errors.New("the job may have got the signal too")

// newCanary starts a canary, which ends with this process. One that cannot be started counts as signalled.
func newCanary() (c canary) {
	cat := exec.Command("cat")
	in, err := cat.StdinPipe()
	out, err2 := cat.StdoutPipe()
	inherited, err3 := procfs.Default.FDNumbers(os.Getpid())
	cat.Dir, cat.ExtraFiles = "/", make([]*os.File, slices.Max(append(inherited, 2))-2) // it must not count as a writer of the job's files
	if errors.Join(err, err2, err3, cat.Start()) != nil {
		return c
	}
	go func() { _ = cat.Wait() }() // only reaps it
	return canary{in, out}
}

// check returns errSignalled unless the canary answers.
func (c canary) check() error {
	if b := []byte{'\n'}; c.in != nil {
		_, _ = c.in.Write(b)               // if this fails, so does the read
		if n, _ := c.out.Read(b); n == 1 { // an error means that it has ended
			return nil
		}
	}
	return errSignalled
}
