package tracer

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/test/wait"
)

// TestMain is also the victim: a Go program of several threads that sleeps, counts and says when it gets a signal.
func TestMain(m *testing.M) {
	if os.Getenv("TRACER_VICTIM") != "" {
		fmt.Println("ready")
		sum := 0
		if os.Getenv("TRACER_VICTIM") == "vfork" {
			waitInVfork()
		}
		if os.Getenv("TRACER_VICTIM") == "clock" {
			readClocks()
			return
		}
		for i := 0; ; i++ {
			sum += i
			time.Sleep(time.Millisecond)
			if i == 400 {
				fmt.Println("done", sum)
				_, _ = io.Copy(io.Discard, os.Stdin) // a slow test may still need its victim
				return
			}
		}
	}
	if how := os.Getenv("TRACER_AGENT"); how != "" {
		if err := dieInjecting(how); err != nil {
			fmt.Println(err)
		}
		return
	}
	StopTime = time.Second
	os.Exit(m.Run())
}

// victim starts the counting victim. It lives at least until the test closes its input.
func victim(t *testing.T) (*exec.Cmd, io.Closer, *bufio.Reader) {
	t.Helper()
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), "TRACER_VICTIM=1")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	return cmd, in, ready(t, cmd)
}

// ready starts a program and waits until it says that it is ready. It returns a reader for the rest
// of its output. The program ends with the test.
func ready(t *testing.T, cmd *exec.Cmd) *bufio.Reader {
	t.Helper()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	r := bufio.NewReader(out)
	if s, err := r.ReadString('\n'); s != "ready\n" {
		t.Fatalf("victim said %q, %v", s, err)
	}
	return r
}

// TestInjectAndLetGo injects calls into a Go program and plants and uproots a region, ten times.
// The program must not notice.
func TestInjectAndLetGo(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	cmd, in, out := victim(t)
	code := stub.Load()
	for range 10 {
		err := Run(func() error {
			p, err := Open(cmd.Process.Pid, code)
			if err != nil {
				return err
			}
			defer p.Close()
			if err := p.SeizeAll(); err != nil {
				return err
			}
			l := p.Leader()
			if pid, err := l.Call(abi.SysGetpid); err != nil || int(pid) != cmd.Process.Pid {
				return fmt.Errorf("getpid by one step: %d, %v", pid, err)
			}
			if err := p.Plant(l, stub.Base, len(p.Held())); err != nil {
				return err
			}
			calls := make([]stub.Call, 100)
			for i := range calls {
				calls[i] = NewCall(abi.SysGettid)
			}
			for _, th := range p.Held() {
				out, err := th.MustBatch("gettid", calls)
				if err != nil {
					return err
				}
				for _, v := range out {
					if int(v) != th.TID {
						return fmt.Errorf("gettid in %d returned %d", th.TID, v)
					}
				}
			}
			if err := p.Uproot(l); err != nil {
				return err
			}
			m, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", cmd.Process.Pid))
			if err != nil || strings.Contains(string(m), stub.Name) {
				return fmt.Errorf("the region is still mapped, or maps cannot be read: %v", err)
			}
			return p.ReleaseAll()
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Millisecond)
	}
	in.Close()
	rest, _ := io.ReadAll(out)
	if string(rest) != "done 80200\n" {
		t.Errorf("the victim printed %q", rest)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("the victim ended with %v", err)
	}
}

// TestDeathOfTheVictimIsOneError kills the victim while it is held.
func TestDeathOfTheVictimIsOneError(t *testing.T) {
	cmd, _, _ := victim(t)
	err := Run(func() error {
		p, err := Open(cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		if err := p.SeizeAll(); err != nil {
			return err
		}
		_ = cmd.Process.Signal(syscall.SIGKILL)
		_, err = p.Leader().Call(abi.SysGetpid)
		for err == nil {
			_, err = p.Leader().Call(abi.SysGetpid)
		}
		return err
	})
	if err == nil || !strings.Contains(err.Error(), ErrGone.Error()) {
		t.Errorf("got %v, want %v", err, ErrGone)
	}
}

// readClocks reads clocks and nothing else, until standard input ends.
func readClocks() {
	ended := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(ended)
	}()
	for last := time.Now(); ; {
		for range 1000 {
			now := time.Now()
			if d := now.Sub(last); d < 0 || d > time.Minute {
				fmt.Println("the clock went by", d)
				return
			}
			last = now
		}
		select {
		case <-ended:
			fmt.Println("done")
			return
		default:
		}
	}
}

// TestSeizeOfAZombie: the error for a zombie is ErrGone, not EPERM.
func TestSeizeOfAZombie(t *testing.T) {
	cmd, _, _ := victim(t)
	err := Run(func() error {
		p, err := Open(cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		if err := cmd.Process.Kill(); err != nil {
			return err
		}
		if err := wait.Err("the process ends", func() bool { return ended(cmd.Process.Pid) }); err != nil {
			return err
		}
		_, err = p.Seize(cmd.Process.Pid)
		return err
	})
	if !errors.Is(err, ErrGone) {
		t.Errorf("%v, want %v", err, ErrGone)
	}
}

// TestLeave stops a program again and again while it reads a clock in the vDSO, and lets it leave the
// vDSO.
func TestLeave(t *testing.T) {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), "TRACER_VICTIM=clock")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	out := bufio.NewReader(pipe)
	if s, err := out.ReadString('\n'); s != "ready\n" {
		t.Fatalf("victim said %q, %v", s, err)
	}
	vdso := vdsoOf(t, cmd.Process.Pid)
	code, within := stub.Load(), 0
	for range 200 {
		err := Run(func() error {
			p, err := Open(cmd.Process.Pid, code)
			if err != nil {
				return err
			}
			defer p.Close()
			if err := p.SeizeAll(); err != nil {
				return err
			}
			for _, th := range p.Held() {
				if !vdso.Contains(mem.Addr(th.Regs.RIP)) || th.Regs.OrigRAX != abi.NoCall {
					continue
				}
				within++
				at := mem.Addr(th.Regs.RIP)
				here := mem.Range{Start: at, End: at + 12}
				if err := th.Leave(here, 12); err != nil {
					return err
				}
				if r, err := kern.GetRegs(th.TID); err != nil || here.Contains(mem.Addr(r.RIP)) || r.RIP != th.Regs.RIP {
					return fmt.Errorf("thread %d was at %#x, is at %#x, and is taken to be at %#x (%v)", th.TID, uint64(at), r.RIP, th.Regs.RIP, err)
				}
			}
			return p.ReleaseAll()
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if within == 0 {
		t.Error("it was never found to read a clock")
	}
	in.Close()
	if s, err := out.ReadString('\n'); s != "done\n" {
		t.Errorf("after it was held %d times while it read a clock it said %q, %v", within, s, err)
	}
}

func vdsoOf(t *testing.T, pid int) (r mem.Range) {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if strings.Contains(line, "[vdso]") {
			if _, err := fmt.Sscanf(line, "%x-%x", &r.Start, &r.End); err != nil {
				t.Fatal(err)
			}
			return r
		}
	}
	feature.Unless(t, errors.New("a vDSO"))
	return r
}
