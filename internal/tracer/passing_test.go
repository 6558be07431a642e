package tracer

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/test/wait"
)

// TestSignalOutlivesTracer: a signal arrives between PTRACE_SEIZE and PTRACE_INTERRUPT, and the tracer ends
// without a release.
func TestSignalOutlivesTracer(t *testing.T) {
	for sig, stops := range map[syscall.Signal]bool{syscall.SIGUSR1: false, syscall.SIGTTOU: false, syscall.SIGSTOP: true, syscall.SIGTSTP: true} {
		t.Run(sig.String(), func(t *testing.T) { outlivesTracer(t, sig, stops) })
	}
}

func outlivesTracer(t *testing.T, sig syscall.Signal, stops bool) {
	// A child inherits ignored signals, but gets the default action for caught ones.
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, sig)
	defer signal.Stop(caught)
	cmd := exec.Command("sh", "-c", `trap "echo got" USR1 TTOU CONT; echo ready; read x; read x; echo end`)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // SIGTSTP does not stop an orphaned group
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
		if err := errors.Join(p.seize(pid), kern.Kill(pid, int(sig))); err != nil {
			return err
		}
		if err := awaitState(pid, 't'); err != nil {
			return err
		}
		p.unstopped[pid] = true
		_, err := p.Seize(pid)
		return err
	})
	in.Close()
	if stops {
		err = errors.Join(err, awaitState(pid, 'T'))
		err = errors.Join(err, cmd.Process.Signal(syscall.SIGCONT))
	}
	if got, _ := io.ReadAll(out); err != nil || string(got) != "got\nend\n" {
		t.Errorf("the shell has printed %q: %v", got, err)
	}
}

// TestStopOutlivesTracer: the tracer ends when it has seen a thread stop for SIGSTOP, which no mask holds back.
// That happens during an injected call, and at the first stop of a guest.
func TestStopOutlivesTracer(t *testing.T) {
	for name, open := range map[string]func(int, *stub.Code) (*Process, error){"home": Open, "guest": OpenGuest} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.Command("sh", "-c", "echo ready; read x")
			in, err := cmd.StdinPipe()
			if err != nil {
				t.Fatal(err)
			}
			ready(t, cmd)
			pid := cmd.Process.Pid
			p, err := open(pid, stub.Load())
			if err != nil {
				t.Fatal(err)
			}
			defer p.Mem.Close()
			defer p.Pidfd.Close()
			var s Stop
			err = Run(func() error {
				l, err := p.Seize(pid)
				if err != nil {
					return err
				}
				if err := errors.Join(kern.Kill(pid, int(syscall.SIGSTOP)), kern.Cont(pid, 0)); err != nil {
					return err
				}
				s, err = l.wait(nil)
				return err
			})
			if in.Close(); err != nil || s.Kind != SignalStop || s.Signal != int(syscall.SIGSTOP) {
				t.Fatalf("the tracer has seen %v: %v", s, err)
			}
			if err := awaitState(pid, 'T'); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// TestShadowStaysStopped: /proc shows a stopped shadow as stopped as soon as its tracer has let it go.
func TestShadowStaysStopped(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	cmd := exec.Command("sh", "-c", "echo ready; kill -STOP $$")
	ready(t, cmd)
	pid := cmd.Process.Pid
	if err := awaitState(pid, 'T'); err != nil {
		t.Fatal(err)
	}
	p, err := Open(pid, stub.Load())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	err = Run(func() error {
		for i := range 200 {
			l, err := p.Seize(pid)
			if err == nil {
				err = p.Plant(l, stub.Base, 0)
			}
			if err != nil {
				return err
			}
			if err := []func() error{l.Release, l.Abandon}[i%2](); err != nil {
				return err
			}
			if st, err := procfs.Default.Stat(pid); err != nil || st.State != 'T' {
				return fmt.Errorf("the state is %c after release %d: %v", st.State, i, err)
			}
		}
		p.Region.Close()
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// awaitState waits until a process is in this state of /proc. It fails if the process ends first.
func awaitState(pid int, state byte) error {
	reached := false
	err := wait.Err(fmt.Sprintf("the state %c", state), func() bool {
		st, err := procfs.Default.Stat(pid)
		reached = err == nil && st.State == state
		return reached || ended(pid)
	})
	if err == nil && !reached {
		return fmt.Errorf("the process has ended before the state %c", state)
	}
	return err
}
