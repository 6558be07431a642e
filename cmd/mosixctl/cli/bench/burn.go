package bench

import (
	"bytes"
	"context"
	"debug/elf"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
)

// burnPlan has the jobs that bench-jobs runs.
type burnPlan struct {
	Speed  float64   `json:"speed"`  // loops per CPU second
	Memory uint64    `json:"memory"` // memory of each job, in bytes
	At     []float64 `json:"at"`     // when each job starts, in seconds from now
	Work   []float64 `json:"work"`   // work of each job, in CPU seconds
	Stay   bool      `json:"stay"`   // no job may move
}

// burnt is a job that has ended.
type burnt struct {
	PID     int     `json:"pid"`
	Seconds float64 `json:"seconds"` // time from the job's start to its end
}

func (a *app) benchJobsCommand() *cobra.Command {
	var words string
	c := &cobra.Command{
		Use:    "bench-jobs --plan PLAN",
		Short:  "Run jobs that compute, and print how long each took (used by bench balance)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			var plan burnPlan
			if err := json.Unmarshal([]byte(words), &plan); err != nil || len(plan.At) != len(plan.Work) || !(plan.Speed > 0) {
				return console.Usagef("--plan %s: not a plan of bench balance (%v)", words, err)
			}
			out, err := plan.run()
			if err != nil {
				return err
			}
			return json.NewEncoder(a.Out).Encode(out)
		},
	}
	c.Flags().StringVar(&words, "plan", "", "the jobs")
	return c
}

// run starts the jobs at their times, and returns when all have ended.
func (plan burnPlan) run() ([]burnt, error) {
	dir, err := os.MkdirTemp("", "burn")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	cmds := make([]*exec.Cmd, len(plan.Work))
	for i, w := range plan.Work {
		if cmds[i], err = burner(dir, uint64(w*plan.Speed), plan.Memory); err != nil {
			return nil, err
		}
	}
	out := make([]burnt, len(cmds))
	errs := make([]error, len(cmds))
	began := time.Now()
	var wg sync.WaitGroup
	for i, c := range cmds {
		time.Sleep(time.Until(began.Add(time.Duration(plan.At[i] * 1e9))))
		start := time.Now()
		begin := (*exec.Cmd).Start
		if plan.Stay {
			begin = startUnmovable
		}
		if errs[i] = begin(c); errs[i] != nil {
			break
		}
		wg.Go(func() {
			errs[i] = c.Wait()
			out[i] = burnt{c.Process.Pid, time.Since(start).Seconds()}
		})
	}
	wg.Wait()
	return out, errors.Join(errs...)
}

// burner writes an ELF program of one page to dir, and returns a command that runs it. The program
// fills its memory, and then runs a xorshift generator (Marsaglia 2003) in a loop. turns is the
// number of iterations. The program uses no library, so nothing else is measured.
func burner(dir string, turns, memory uint64) (*exec.Cmd, error) {
	const (
		code, data = 0x400000, 0x10000000
		head       = 64 + 2*56
		page       = 4096
	)
	le := binary.LittleEndian
	var b bytes.Buffer
	move := func(register byte, v uint64) { b.Write(le.AppendUint64([]byte{0x48, 0xb8 + register}, v)) } // movabs
	const rax, rcx, rdi = 0, 1, 7
	if pages := memory / page; pages > 0 {
		move(rdi, data)
		move(rcx, pages)
		b.Write([]byte{0xc6, 0x07, 0x01, 0x48, 0x81, 0xc7, 0x00, 0x10, 0, 0, 0x48, 0xff, 0xc9, 0x75, 0xf1}) // 1: movb $1, (%rdi); add $4096, %rdi; dec %rcx; jnz 1b
	}
	move(rcx, max(turns, 1))
	move(rax, 88172645463325252)
	for _, shift := range [][]byte{{0xe2, 13}, {0xea, 7}, {0xe2, 17}} { // 1: mov %rax, %rdx; shift %rdx; xor %rdx, %rax
		b.Write([]byte{0x48, 0x89, 0xc2, 0x48, 0xc1, shift[0], shift[1], 0x48, 0x31, 0xd0})
	}
	b.Write([]byte{0x48, 0xff, 0xc9, 0x75, 0xdd})               // dec %rcx; jnz 1b
	b.Write([]byte{0x31, 0xff, 0xb8, 231, 0, 0, 0, 0x0f, 0x05}) // exit_group(0)
	size := uint64(head + b.Len())
	header := elf.Header64{
		Ident: [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
		Type:  uint16(elf.ET_EXEC), Machine: uint16(elf.EM_X86_64), Version: uint32(elf.EV_CURRENT),
		Entry: code + head, Phoff: 64, Ehsize: 64, Phentsize: 56, Phnum: 2, Shentsize: 64,
	}
	segments := [2]elf.Prog64{
		{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Vaddr: code, Paddr: code, Filesz: size, Memsz: size, Align: page},
		{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_W), Vaddr: data, Paddr: data, Memsz: max(memory, page), Align: page},
	}
	f, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf("burn-%d-%d", turns, memory)), os.O_CREATE|os.O_WRONLY, 0o700)
	if err != nil {
		return nil, err
	}
	err = errors.Join(binary.Write(f, le, header), binary.Write(f, le, segments))
	_, err2 := b.WriteTo(f)
	if err := errors.Join(err, err2, f.Close()); err != nil {
		return nil, err
	}
	c := exec.Command(f.Name())
	c.Stderr = os.Stderr
	return c, nil
}

// burnSpeed returns how many loops a job runs per CPU second. It takes the best of three attempts,
// because other programs can only slow a job down.
func burnSpeed(ctx context.Context) (best float64, err error) {
	dir, err := os.MkdirTemp("", "burn")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	const turns = 400_000_000
	for range 3 {
		c, err := burner(dir, turns, 0)
		if err == nil {
			err = c.Run()
		}
		if err != nil {
			return 0, err
		}
		used := c.ProcessState.SysUsage().(*syscall.Rusage)
		best = max(best, turns/time.Duration(used.Utime.Nano()+used.Stime.Nano()).Seconds())
		if err := ctx.Err(); err != nil {
			return 0, context.Cause(ctx)
		}
	}
	return best, nil
}
