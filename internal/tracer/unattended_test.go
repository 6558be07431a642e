package tracer

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/arch/x86/x86asm"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/test/wait"
)

// counts is a program that counts twice until the file $0 exists, with many system calls and many
// instructions between them. It catches none of the signals that may end an injected call.
const counts = `echo ready; i=0; j=0; until [ $((i % 100)) -eq 0 ] && [ -e "$0" ]; do i=$((i+1)); j=$((j+3)); done; echo done $((j-3*i)) $((i % 100))`

// dieInjecting plays an agent that is killed during an injected call: it injects a long call and
// waits for that.
func dieInjecting(how string) error {
	pid, err := strconv.Atoi(os.Getenv("TRACER_PID"))
	if err != nil {
		return err
	}
	return Run(func() error {
		p, err := Open(pid, stub.Load())
		if err != nil {
			return err
		}
		p.Unattended = true
		if how == "step" {
			return dieStepping(p)
		}
		l, err := p.Seize(pid)
		if err != nil {
			return err
		}
		if err := p.Plant(l, stub.Base, 1); err != nil {
			return err
		}
		if how == "rest" || how == "wake" {
			return dieWithOpenMask(l, how == "wake")
		}
		g := p.Region
		le.PutUint64(g.Scratch(), 0) // 300 ms
		le.PutUint64(g.Scratch()[8:], 3e8)
		at := uint64(g.Addr(stub.ScratchOff))
		if rest, ok := strings.CutPrefix(how, "resting "); ok {
			how, p.Unattended, g.Header().State = rest, false, stub.StateResting
			if err := l.Rest(); err != nil {
				return err
			}
		}
		fmt.Println("injecting")
		const nanosleep = 35
		switch how {
		case "call":
			_, err = l.Call(nanosleep, at, 0)
		case "batch":
			_, err = l.Batch([]stub.Call{NewCall(abi.SysGettid), NewCall(nanosleep, at, 0), NewCall(abi.SysGettid)})
		default: // the last ones
			err = p.Uproot(l, NewCall(nanosleep, at, 0))
		}
		return fmt.Errorf("it outlived its call: %v", err)
	})
}

// dieWithOpenMask ends the agent while t has the registers of a resting thread, and the mask of its program.
func dieWithOpenMask(t *Thread, wakes bool) error {
	request := 2 // Rest makes two, and Wake three
	if wakes {
		request = 5
	}
	faults := os.Getenv("TRACER_FAULTS")
	err := os.WriteFile(faults, fmt.Appendf(nil, "%s crash at %d\n", kern.BeforeChange, request), 0o600)
	if err := errors.Join(err, fault.Arm(faults)); err != nil {
		return err
	}
	own, mask := t.Regs, t.Mask
	return errors.Join(t.Rest(), t.Wake(own, mask), errors.New("it has outlived its fault"))
}

// TestRestingThreadBlocksSignals: the next agent finds no thread in a handler that would return into the region.
func TestRestingThreadBlocksSignals(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	for _, how := range []string{"rest", "wake"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command("/bin/sh", "-c", `trap : USR1; echo ready; while :; do :; done`)
			ready(t, cmd)
			pid := cmd.Process.Pid
			agent := exec.Command("/proc/self/exe")
			agent.Env = append(os.Environ(), "TRACER_AGENT="+how, fmt.Sprint("TRACER_PID=", pid), "TRACER_FAULTS="+t.TempDir()+"/faults")
			said, err := agent.CombinedOutput()
			if err == nil || len(said) > 0 {
				t.Fatalf("the agent said %q, %v", said, err)
			}
			wait.For(t, "the process pauses", func() bool {
				c, _, _ := InCall(pid, pid)
				return c.NR == syscall.SYS_PAUSE
			})
			st, err := procfs.Default.Status(pid)
			if err != nil || uint64(st.SigBlk)&abi.SigBit(int(syscall.SIGUSR1)) == 0 {
				t.Errorf("it blocks the signals %x: %v", st.SigBlk, err)
			}
		})
	}
}

// killInjecting runs dieInjecting for process pid, and kills that agent during its call.
func killInjecting(t *testing.T, how string, pid int) {
	t.Helper()
	agent := exec.Command("/proc/self/exe")
	agent.Env = append(os.Environ(), "TRACER_AGENT="+how, fmt.Sprintf("TRACER_PID=%d", pid))
	said, err := agent.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	if s, err := bufio.NewReader(said).ReadString('\n'); s != "injecting\n" {
		_ = agent.Process.Kill()
		t.Fatalf("the agent said %q, %v", s, err)
	}
	wait.For(t, "the process sleeps in the injected call", func() bool {
		call, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", pid))
		return strings.HasPrefix(string(call), "35 ") || ended(agent.Process.Pid)
	})
	_ = agent.Process.Kill()
	_ = agent.Wait()
}

// TestAgentDiesInjecting: a process whose agent is killed during an injected call runs on and does
// not notice.
func TestAgentDiesInjecting(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	for _, how := range []string{"call", "batch", "uproot"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			for range 3 {
				enough := filepath.Join(t.TempDir(), "enough")
				cmd := exec.Command("/bin/sh", "-c", counts, enough)
				pipe, err := cmd.StdoutPipe()
				if err != nil {
					t.Fatal(err)
				}
				if err := cmd.Start(); err != nil {
					t.Fatal(err)
				}
				defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
				out := bufio.NewReader(pipe)
				if s, err := out.ReadString('\n'); s != "ready\n" {
					t.Fatalf("the program said %q, %v", s, err)
				}
				killInjecting(t, how, cmd.Process.Pid)
				if err := os.WriteFile(enough, nil, 0o600); err != nil {
					t.Fatal(err)
				}
				if s, err := out.ReadString('\n'); s != "done 0 0\n" {
					t.Fatalf("the program said %q, %v; %v", s, err, cmd.Wait())
				}
				if err := cmd.Wait(); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// TestRestingWithoutTraps: a resting thread of a program that ignores SIGTRAP rests again if its agent is
// killed during an injected call.
func TestRestingWithoutTraps(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	for _, how := range []string{"resting call", "resting batch"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command("/bin/sh", "-c", `trap "" TRAP; echo ready; while :; do :; done`)
			ready(t, cmd)
			pid := cmd.Process.Pid
			killInjecting(t, how, pid)
			wait.For(t, "the process pauses", func() bool {
				if ended(pid) {
					t.Fatalf("the program has ended: %v", cmd.Wait())
				}
				c, _, _ := InCall(pid, pid)
				return c.NR == syscall.SYS_PAUSE
			})
		})
	}
}

// TestEpilogue disassembles the epilogue: all of it decodes, no instruction changes the flags after
// they are restored, and each register gets its own value again.
func TestEpilogue(t *testing.T) {
	r := abi.Regs{RAX: 1, RCX: 2, RDX: 3, RSI: 4, RDI: 5, R8: 6, R9: 7, R10: 8, R11: 9, R12: 14, R13: 10, R14: 11, R15: 12, RSP: 13, RIP: 0x1000,
		EFlags: 0x246, OrigRAX: abi.NoCall}
	code, stop := epilogue(&r, 0x55, abi.SIGURG, true)
	if len(code) > endBytes {
		t.Fatalf("%d bytes, there is room for %d", len(code), endBytes)
	}
	got, restored := map[x86asm.Reg]uint64{}, false
	for pc := 0; pc < len(code)-24; {
		in, err := x86asm.Decode(code[pc:], 64)
		if err != nil {
			t.Fatalf("offset %d: %v", pc, err)
		}
		pc += in.Len
		if pc == stop && in.Op != x86asm.SYSCALL {
			t.Errorf("%v before the stop", in)
		}
		switch in.Op {
		case x86asm.POPFQ:
			restored = true
		case x86asm.MOV:
			if imm, ok := in.Args[1].(x86asm.Imm); ok {
				got[in.Args[0].(x86asm.Reg)] = uint64(imm)
			}
		case x86asm.SYSCALL, x86asm.LEA:
		case x86asm.JMP:
			m := in.Args[0].(x86asm.Mem)
			if to := le.Uint64(code[pc+int(m.Disp):]); m.Base != x86asm.RIP || to != r.RIP {
				t.Errorf("it goes to %#x", to)
			}
		default:
			t.Errorf("offset %d: %v is not expected", pc, in)
		}
	}
	if !restored {
		t.Error("the flags are not restored")
	}
	for reg, want := range map[x86asm.Reg]uint64{x86asm.RAX: 1, x86asm.RCX: 2, x86asm.RDX: 3, x86asm.RSI: 4, x86asm.RDI: 5, x86asm.R8: 6,
		x86asm.R9: 7, x86asm.R10: 8, x86asm.R11: 9, x86asm.R12: 14, x86asm.R13: 10, x86asm.R14: 11, x86asm.R15: 12, x86asm.RSP: 13} {
		if got[reg] != want {
			t.Errorf("%v is %#x at the end, want %#x", reg, got[reg], want)
		}
	}
	restart := r
	neg := int64(-abi.ERestartBlock)
	restart.OrigRAX, restart.RAX = 7, uint64(neg)
	code, _ = epilogue(&restart, 0, abi.SIGURG, false)
	if to := le.Uint64(code[len(code)-8:]); to != r.RIP-2 {
		t.Errorf("a call that is to go on is continued at %#x", to)
	}
}
