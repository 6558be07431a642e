package tracer

import (
	"errors"
	"io"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
)

// TestSignalOutlivesTracer: a signal arrives between PTRACE_SEIZE and PTRACE_INTERRUPT, and the tracer ends
// without a release.
func TestSignalOutlivesTracer(t *testing.T) {
	cmd := exec.Command("sh", "-c", `trap "echo got" USR1; echo ready; read x; read x; echo end`)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, pid := ready(t, cmd), cmd.Process.Pid
	p, err := Open(pid, stub.Load())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Mem.Close()
	defer p.Pidfd.Close()
	err = Run(func() error {
		if err := errors.Join(p.seize(pid), kern.Kill(pid, int(syscall.SIGUSR1))); err != nil {
			return err
		}
		for st := (procfs.Stat{}); st.State != 't' && !ended(pid); st, _ = procfs.Default.Stat(pid) {
			time.Sleep(time.Millisecond)
		}
		p.unstopped[pid] = true
		_, err := p.Seize(pid)
		return err
	})
	in.Close()
	if got, _ := io.ReadAll(out); err != nil || string(got) != "got\nend\n" {
		t.Errorf("the shell has printed %q: %v", got, err)
	}
}
