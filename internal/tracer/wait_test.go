package tracer

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/test/wait"
)

// TestEndOfTheLeader ends the leading thread of a victim while its other threads are held and the tracer waits for it: the whole victim is
// killed, or that thread alone ends. Then the wait ends, and the parent can collect the victim.
func TestEndOfTheLeader(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	for how, end := range map[string]func(l *Thread) error{
		"killed": func(l *Thread) error {
			if err := kern.Cont(l.TID, 0); err != nil {
				return err
			}
			if err := kern.Kill(l.TID, abi.SIGKILL); err != nil {
				return err
			}
			_, err := l.wait(nil)
			return err
		},
		"exits": func(l *Thread) error {
			_, err := l.Call(abi.SysExit, 0)
			return err
		},
	} {
		t.Run(how, func(t *testing.T) {
			cmd, _, _ := victim(t)
			ended := make(chan error, 1)
			go func() {
				ended <- Run(func() error {
					p, err := Open(cmd.Process.Pid, stub.Load())
					if err != nil {
						return err
					}
					defer p.Close()
					if err := p.SeizeAll(); err != nil {
						return err
					}
					if n := len(p.Held()); n < 2 {
						return fmt.Errorf("the victim has %d threads", n)
					}
					return end(p.Leader())
				})
			}()
			select {
			case err := <-ended:
				if !errors.Is(err, ErrGone) {
					t.Errorf("got %v, want %v", err, ErrGone)
				}
			case <-time.After(30 * time.Second):
				t.Fatal("the tracer waits for ever")
			}
			_ = cmd.Process.Signal(syscall.SIGKILL)
			collected := make(chan struct{})
			go func() { _ = cmd.Wait(); close(collected) }()
			select {
			case <-collected:
			case <-time.After(30 * time.Second):
				t.Fatal("the parent cannot collect the victim")
			}
		})
	}
}

// TestKilledWithNewThread stops a process while it has one thread, and again when it has two. It is
// killed during the second stop. The wait must end.
func TestKilledWithNewThread(t *testing.T) {
	cmd := exec.Command("/usr/bin/python3", "-uc", "import _thread, time; print(); input(); _thread.start_new_thread(time.sleep, (99,)); print(); input()")
	in, err := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	feature.Unless(t, errors.Join(err, err2, cmd.Start()))
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	ready := func() error { _, err := out.Read(make([]byte, 1)); return err }
	if err := ready(); err != nil {
		t.Fatal(err)
	}
	err = With(cmd.Process.Pid, stub.Load(), func(p *Process) error {
		if err := p.SeizeAll(); err != nil {
			return err
		}
		_, err := fmt.Fprintln(in)
		if err := errors.Join(err, p.Leader().Release(), ready()); err != nil {
			return err
		}
		late := time.Now().Add(10 * time.Second)
		p.Quit = func() bool { return time.Now().After(late) }
		return p.SeizeAllWith(cmd.Process.Kill)
	})
	if !errors.Is(err, ErrGone) {
		t.Errorf("got %v, want %v", err, ErrGone)
	}
}

// TestExecBesideHeldThreads lets a thread call execve while the others are held. That waits until the
// tracer has reaped them, and PTRACE_SEIZE waits for the execve. The new program must run unharmed.
func TestExecBesideHeldThreads(t *testing.T) {
	const program = `import os, threading, time
def become(): print("ready"); print(threading.get_native_id()); input(); os.execlp("cat", "cat")
threading.Thread(target=time.sleep, args=(99,)).start()
`
	for who, last := range map[string]string{"leader": "become()", "other": "threading.Thread(target=become).start()"} {
		t.Run(who, func(t *testing.T) {
			_, err := exec.LookPath("/usr/bin/python3")
			feature.Unless(t, err)
			cmd, caller := exec.Command("/usr/bin/python3", "-uc", program+last), 0
			in, err := cmd.StdinPipe()
			out := ready(t, cmd)
			if _, err2 := fmt.Fscanln(out, &caller); err != nil || err2 != nil {
				t.Fatal(err, err2)
			}
			defer time.AfterFunc(20*time.Second, func() { _ = cmd.Process.Kill() }).Stop()
			err = With(cmd.Process.Pid, stub.Load(), func(p *Process) error {
				for awake := true; awake; time.Sleep(time.Millisecond) { // no held thread may have Python's lock
					call, _ := procfs.Default.Syscall(p.PID, caller)
					tids, _ := p.TIDs()
					awake = call.NR != abi.SysRead || slices.ContainsFunc(tids, func(tid int) bool { return !sleeps(tid) })
				}
				p.Spared = map[int]bool{caller: true}
				if err := p.SeizeAll(); err != nil {
					return err
				}
				fmt.Fprintln(in)
				if err := wait.Err("the held thread ends", func() bool { return ended(p.Held()[0].TID) }); err != nil {
					return err
				}
				p.Spared = nil
				if err := p.SeizeAll(); err != nil {
					return err
				}
				if regs, err := kern.GetRegs(p.PID); err != nil || regs != p.Leader().Regs {
					return fmt.Errorf("the leader is not held with the registers of the new program (%v)", err)
				}
				return nil
			})
			fmt.Fprintln(in, "new")
			if said, err2 := out.ReadString('\n'); err != nil || said != "new\n" {
				t.Errorf("%v; the program says %q, %v", err, said, err2)
			}
		})
	}
}

// TestRelayOfThreads: each thread creates the next one and ends. SeizeAll holds the one that is left.
func TestRelayOfThreads(t *testing.T) {
	_, err := exec.LookPath("/usr/bin/python3")
	feature.Unless(t, err)
	cmd := exec.Command("/usr/bin/python3", "-uc", `import _thread, time
def relay(): _thread.start_new_thread(relay, ())
relay(); print("ready"); time.sleep(999)`)
	ready(t, cmd)
	for round := range 1000 {
		err := With(cmd.Process.Pid, stub.Load(), func(p *Process) error {
			err := p.SeizeAll()
			if tids, _ := p.TIDs(); err == nil && (len(p.Held()) < 2 || slices.ContainsFunc(tids, func(tid int) bool { return p.Thread(tid) == nil && !ended(tid) })) {
				err = fmt.Errorf("%d of the threads %v are held", len(p.Held()), tids)
			}
			return err
		})
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
}

// TestTimespecAt: no two threads of a process share the place of their shortened timeouts.
func TestTimespecAt(t *testing.T) {
	cmd, _, _ := victim(t)
	p, err := Open(cmd.Process.Pid, stub.Load())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	seen := map[mem.Addr]int{}
	for tid := 16; tid <= 16*16; tid += 16 {
		at, err := p.timespecAt(tid)
		if other, taken := seen[at]; err != nil || taken {
			t.Fatalf("thread %d has %v as thread %d has, %v", tid, at, other, err)
		}
		if again, err := p.timespecAt(tid); err != nil || again != at {
			t.Fatalf("thread %d has %v and then %v, %v", tid, at, again, err)
		}
		seen[at] = tid
	}
	if at, err := p.timespecAt(1); err == nil {
		t.Errorf("a seventeenth thread has %v", at)
	}
}
