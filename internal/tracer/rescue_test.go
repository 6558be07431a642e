package tracer

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// dieStepping plays an agent that stops its process in the vDSO, and steps it. It is killed before the
// ptrace request that TRACER_REQUEST counts. It says "released" if it makes fewer requests.
func dieStepping(p *Process) error {
	var vdso mem.Range
	if _, err := fmt.Sscan(os.Getenv("TRACER_VDSO"), &vdso.Start, &vdso.End); err != nil {
		return err
	}
	for {
		l, err := p.Seize(p.PID)
		if err != nil {
			return err
		}
		if l.Regs.OrigRAX == abi.NoCall && vdso.Contains(mem.Addr(l.Regs.RIP)) {
			break
		}
		if err := l.Release(); err != nil {
			return err
		}
		kern.Nap(time.Millisecond)
	}
	faults := os.Getenv("TRACER_FAULTS")
	err := os.WriteFile(faults, fmt.Appendf(nil, "%s crash at %s\n", kern.BeforeChange, os.Getenv("TRACER_REQUEST")), 0o600)
	if err := errors.Join(err, fault.Arm(faults)); err != nil {
		return err
	}
	l := p.Leader()
	from := l.Regs.RIP
	if err := l.Leave(vdso, 3); err != nil {
		return err
	}
	if l.Regs.RIP == from {
		return errors.New("the thread has made no step")
	}
	if err := l.Release(); err != nil {
		return err
	}
	fmt.Print("released")
	return nil
}

// TestAgentDiesStepping: a program notices nothing, before whichever request its agent is killed.
func TestAgentDiesStepping(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	feature.NeedPrograms(t, "cc")
	program := filepath.Join(t.TempDir(), "clocks")
	if out, err := exec.Command("cc", "-O2", "-o", program, "testdata/clocks.c").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, action := range []string{"default", "ignore", "catch"} {
		t.Run(action, func(t *testing.T) {
			request := 1
			for stepsUntilKilled(t, program, action, request) {
				request++
			}
			if request == 1 {
				t.Error("the agent was never killed")
			}
		})
	}
}

// stepsUntilKilled runs dieStepping for a new process, and judges that. It reports whether the agent was killed.
func stepsUntilKilled(t *testing.T, program, action string, request int) bool {
	dir := t.TempDir()
	cmd := exec.Command(program, action, dir+"/enough")
	out := ready(t, cmd)
	pid := cmd.Process.Pid
	vdso := vdsoOf(t, pid)
	agent := exec.Command("/proc/self/exe")
	agent.Env = append(os.Environ(), "TRACER_AGENT=step", fmt.Sprint("TRACER_PID=", pid), "TRACER_FAULTS="+dir+"/faults",
		fmt.Sprint("TRACER_REQUEST=", request), fmt.Sprintf("TRACER_VDSO=%d %d", vdso.Start, vdso.End))
	said, err := agent.CombinedOutput()
	killed := err != nil && len(said) == 0
	if !killed && string(said) != "released" {
		t.Fatalf("request %d: the agent said %q, %v", request, said, err)
	}
	if err := os.WriteFile(dir+"/enough", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	verdict, _ := out.ReadString('\n') // empty if the program has died
	if err := cmd.Wait(); verdict != "same\n" || err != nil {
		t.Errorf("request %d: the program said %q, %v", request, verdict, err)
	}
	return killed
}
