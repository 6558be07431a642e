package tracer

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/stub"
	"mosix/test/wait"
)

// A SIGSTOP that arrives while a process is held stops it when it is released. A SIGCONT after it
// has its effect too.
func TestStopWhileHeld(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	for _, x := range []struct {
		name, program string
		continued     bool
	}{
		{"a handler, continued while held", `trap "echo continued; exit" CONT; echo ready; while :; do :; done`, true},
		{"a handler, continued afterwards", `trap "echo continued; exit" CONT; echo ready; while :; do :; done`, false},
		{"no handler, continued while held", `echo ready; read line; echo continued`, true},
		{"no handler, continued afterwards", `echo ready; read line; echo continued`, false},
	} {
		continued := x.continued
		t.Run(x.name, func(t *testing.T) {
			cmd := exec.Command("sh", "-c", x.program)
			in, err := cmd.StdinPipe()
			if err != nil {
				t.Fatal(err)
			}
			r := ready(t, cmd)
			err = Run(func() error {
				p, err := Open(cmd.Process.Pid, stub.Load())
				if err != nil {
					return err
				}
				defer p.Close()
				if err := p.SeizeAll(); err != nil {
					return err
				}
				l := p.Leader()
				if err := p.Plant(l, stub.Base, 1); err != nil {
					return err
				}
				if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
					return err
				}
				for range 3 {
					if _, err := l.MustCall("getpid", abi.SysGetpid); err != nil {
						return err
					}
				}
				if continued {
					if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
						return err
					}
				}
				if err := p.Uproot(l); err != nil {
					return err
				}
				return p.ReleaseAll()
			})
			if err != nil {
				t.Fatal(err)
			}
			if !continued {
				if err := awaitState(cmd.Process.Pid, 'T'); err != nil {
					t.Fatal(err)
				}
				if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
					t.Fatal(err)
				}
			}
			in.Close()
			said := make(chan string, 1)
			go func() {
				s, _ := r.ReadString('\n')
				said <- s
			}()
			select {
			case s := <-said:
				if s != "continued\n" {
					t.Errorf("it said %q", s)
				}
			case <-time.After(wait.Patience):
				t.Error("it does not go on")
			}
		})
	}
}
