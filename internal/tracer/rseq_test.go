package tracer

import (
	"errors"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/test/wait"
)

func TestInjectedCallAbortsSequence(t *testing.T) {
	feature.Need(t, feature.Unfiltered, feature.PtraceRseq)
	feature.NeedPrograms(t, "cc")
	program := filepath.Join(t.TempDir(), "sequence")
	if out, err := exec.Command("cc", "-o", program, "testdata/sequence.c").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cmd := exec.Command(program)
	cmd.Env = []string{"GLIBC_TUNABLES=glibc.pthread.rseq=0"}
	ready(t, cmd)
	pid := cmd.Process.Pid
	for range 10 {
		before, _ := kern.UsedTime(pid)
		wait.For(t, "the program spins", func() bool {
			used, _ := kern.UsedTime(pid)
			return used > before+time.Millisecond || ended(pid)
		})
		err := With(pid, stub.Load(), func(p *Process) error {
			thread, err := p.Seize(pid)
			if err == nil {
				_, err = thread.Call(abi.SysGetpid)
			}
			return err
		})
		if err != nil {
			t.Error(err)
			break
		}
	}
	if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
		t.Errorf("a sequence has continued after a stop: %v", err)
	}
}
