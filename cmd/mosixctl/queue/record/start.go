package record

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
)

// Flag is the hidden flag of mosixctl run with which Start names the record.
const Flag = "queue-record"

// The descriptors that a process from Start inherits.
const (
	lockFD  = 3
	readyFD = 4 // a pipe that gets one byte when the queue runs
)

// Detached returns s as the state of a detached queue in this record. An empty s.Log becomes the record's own.
func (r Record) Detached(s State) State {
	s.Name, s.Detached = r.Name(), true
	s.Output = checkpoint.Text(r.Path(Stdout))
	s.Log = cmp.Or(s.Log, checkpoint.Text(r.Path(Log)))
	return s
}

// Start runs the stored plan in a new session, and returns when the queue runs. socket is that of the agent.
// With resume, the queue continues its job log.
func (h *Held) Start(socket string, resume bool) error {
	plan, err := h.Plan()
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	args := slices.Concat(plan.Flags, Words{"--socket", socket, "--" + Flag, h.Dir})
	if resume {
		args = append(args, "--resume")
	}
	cmd := exec.Command(self, args...)
	cmd.Dir, cmd.Env = string(plan.Dir), plan.Env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	stdout, err := h.Append(Stdout)
	if err != nil {
		return err
	}
	defer stdout.Close()
	stderr, err := h.Append(Stderr)
	if err != nil {
		return err
	}
	defer stderr.Close()
	cmd.Stdout, cmd.Stderr = stdout, stderr
	messages := tail{path: stderr.Name()}
	messages.offset, err = stderr.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	err = h.launch(cmd, plan.Nice)
	if err == nil {
		return nil
	}
	var said strings.Builder
	_ = messages.copyTo(&said) // without a message, err must do
	reason := strings.TrimPrefix(strings.TrimSpace(said.String()), "mosixctl: ")
	return fmt.Errorf("the queue has not started in %s: %s", plan.Dir, cmp.Or(reason, err.Error()))
}

// launch starts cmd, and waits until it is ready or has ended.
func (h *Held) launch(cmd *exec.Cmd, nice int) error {
	fds, err := procfs.Default.FDNumbers(os.Getpid())
	if err != nil {
		return err
	}
	for _, fd := range fds {
		if fd > syscall.Stderr {
			syscall.CloseOnExec(fd) // ssh and the shell would wait for the end of an inherited pipe
		}
	}
	ready, writer, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	cmd.ExtraFiles = []*os.File{h.lock, writer}
	kern.OnDyingThread(func() {
		_ = syscall.Setpriority(syscall.PRIO_PROCESS, syscall.Gettid(), nice) // a user cannot lower the value
		err = cmd.Start()
	})
	writer.Close()
	if err != nil {
		return err
	}
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		return cmp.Or(cmd.Wait(), err)
	}
	return cmd.Process.Release()
}

// Inherit returns the record in dir to the process that Start has started. Start waits for the call of ready.
func Inherit(dir string) (h *Held, ready func()) {
	syscall.CloseOnExec(lockFD)
	syscall.CloseOnExec(readyFD)
	pipe := os.NewFile(readyFD, "ready")
	return &Held{Record{dir}, os.NewFile(lockFD, lockFile)}, func() {
		_, _ = pipe.Write([]byte{1}) // the queue also runs if its starter has ended
		pipe.Close()
	}
}
