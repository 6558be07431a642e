package bench

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/internal/probe"
)

// Parameters of bench call.
const (
	callFileBytes = 4 << 20
	callOften     = 100 // repetitions in a round
	callRare      = 20  // repetitions in a round if callPause precedes each call
	callPause     = 5 * time.Millisecond
)

func (a *app) benchCallCommand() *cobra.Command {
	return a.pairCommand(&cobra.Command{
		Use:   "call",
		Short: "Measure system calls of a program that is away",
		Long:  `Measure how long system calls take that concern the home of a program.`,
	}, 10, func() error { return nil }, planCalls)
}

// randomFile writes size bytes that depend only on seed.
func randomFile(path string, size uint64, seed uint64) error {
	rng := rand.NewPCG(seed, size)
	b := make([]byte, size)
	for i := 0; i+8 <= len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], rng.Uint64())
	}
	return os.WriteFile(path, b, 0o600)
}

// planCalls returns the measurements of bench call. They read a large and a small file of random
// data, and write to a third file.
func planCalls(b *benchPair) ([]*benchItem, error) {
	// Descriptors 3 and 4 are the pipes from and to the mate (see benchPair.mated). Each open then
	// returns the lowest free descriptor.
	const fromMate, toMate, data, out, next = 3, 4, 5, 6, 7
	b.mated = true
	in, atHome, written := filepath.Join(b.dir, "data"), filepath.Join(b.dir, "written-at-home"), filepath.Join(b.dir, "written-away")
	small := filepath.Join(b.dir, "small")
	block := bytes.Repeat([]byte("mosix\n.."), 1024/8)
	err := errors.Join(randomFile(in, callFileBytes, 1), randomFile(small, fileSmall, 2), os.WriteFile(atHome, nil, 0o600), os.WriteFile(written, nil, 0o600))
	if err != nil {
		return nil, err
	}
	p := b.program
	buf, stat := p.Room(64<<10), p.Room(4096)
	path, missing, content := p.Text(in), p.Text(filepath.Join(b.dir, "missing")), p.Data(block, 8)

	open := func(path uint64, fd int64) probe.Call {
		return probe.Call{Nr: syscall.SYS_OPEN, Args: [6]uint64{path}, Low: fd, High: fd}
	}
	closing := probe.Call{Nr: syscall.SYS_CLOSE, Args: [6]uint64{next}}
	read := func(size, stride uint64) probe.Call {
		return probe.Call{
			Nr: syscall.SYS_PREAD64, Args: [6]uint64{data, buf, size}, Low: int64(size), High: int64(size),
			Sum: probe.Sum{At: buf, Stride: stride}, Vary: probe.Vary{Arg: 3, Add: size, Mask: callFileBytes - 1},
		}
	}
	first := probe.Call{Nr: syscall.SYS_READ, Args: [6]uint64{next, buf, fileSmall}, Low: fileSmall, High: fileSmall, Sum: probe.Sum{At: buf, Stride: 4088}}
	getppid := probe.Call{Nr: syscall.SYS_GETPPID, Low: int64(os.Getpid()), High: int64(os.Getpid())}
	files := func(written string) probe.Calls {
		return p.Calls(open(path, data), probe.Call{Nr: syscall.SYS_OPEN, Args: [6]uint64{p.Text(written), syscall.O_WRONLY}, Low: out, High: out})
	}
	filesHome, filesAway := files(atHome), files(written)
	b.setup = func(home, away *probe.Process) error {
		_, err := home.Do(filesHome, 1, 0)
		_, err2 := away.Do(filesAway, 1, 0)
		return errors.Join(err, err2)
	}
	b.after = func() error {
		got, err := os.ReadFile(written)
		if want := b.repeat * callOften * len(block); err == nil && !bytes.Equal(got, bytes.Repeat(block, min(want, callFileBytes)/len(block))) {
			err = fmt.Errorf("the output file of the measured program has the wrong content (%d bytes)", len(got))
		}
		return err
	}
	often := func(what string, calls ...probe.Call) *benchItem {
		return repeated(what, p.Calls(calls...), callOften, 0)
	}
	return []*benchItem{
		repeated("getppid, one every 5 ms", p.Calls(getppid), callRare, callPause),
		often("getppid", getppid),
		often("clock_gettime, CPU time", probe.Call{Nr: syscall.SYS_CLOCK_GETTIME, Args: [6]uint64{2, stat}}),
		often("pread 1 KiB", read(1<<10, 8)),
		often("pread 64 KiB", read(64<<10, 4088)),
		often("stat", probe.Call{Nr: syscall.SYS_STAT, Args: [6]uint64{path, stat}, Sum: probe.Sum{At: stat, Size: 56}}), // the checksum ends after st_size
		often("open that fails", probe.Call{Nr: syscall.SYS_OPEN, Args: [6]uint64{missing}, Low: -int64(syscall.ENOENT), High: -int64(syscall.ENOENT)}),
		often("open + close", open(path, next), closing),
		often("open + read 4 KiB + close", open(path, next), first, closing),
		often("open + read + close, file of 4 KiB", open(p.Text(small), next), first, closing),
		often("pwrite 1 KiB", probe.Call{
			Nr: syscall.SYS_PWRITE64, Args: [6]uint64{out, content, uint64(len(block))}, Low: int64(len(block)), High: int64(len(block)),
			Vary: probe.Vary{Arg: 3, Add: uint64(len(block)), Mask: callFileBytes - 1},
		}),
		b.pipes(fromMate, toMate),
	}, nil
}

// pipes measures the round trip of a 64-byte message to the mate. The program and its mate run on
// the same node.
func (b *benchPair) pipes(fromMate, toMate uint64) *benchItem {
	const size = 64
	buf := b.program.Room(size)
	read := probe.Call{Nr: syscall.SYS_READ, Args: [6]uint64{fromMate, buf, size}, Low: size, High: size}
	write := probe.Call{Nr: syscall.SYS_WRITE, Args: [6]uint64{toMate, buf, size}, Low: size, High: size}
	asks, answers := b.program.Calls(write, read), b.program.Calls(read, write)
	return &benchItem{what: "pipe to a neighbour + back", do: func(p *probe.Process, _ int) ([]time.Duration, uint64, error) {
		mate := make(chan error, 1)
		go func() {
			_, err := b.mates[p].Do(answers, callOften, 0)
			mate <- err
		}()
		a, err := p.Do(asks, callOften, 0)
		if err != nil {
			return nil, 0, err // the mate waits until it is killed
		}
		return a.Times, a.Sum, <-mate
	}}
}

func (a *app) benchExecCommand() *cobra.Command {
	return a.pairCommand(&cobra.Command{
		Use:   "exec",
		Short: "Measure how long a program that is away needs to start others",
		Long: `Measure how long a program needs to create a process, and to start the program "true" in it.
A program that is away comes home to do that. The times include this move, but not the way back.`,
	}, 10, func() error { return nil }, planExec)
}

// execsOnce is the number of processes in each round of bench exec.
const execsOnce = 10

func planExec(b *benchPair) ([]*benchItem, error) {
	path, err := exec.LookPath("true")
	if err != nil {
		return nil, fmt.Errorf("bench exec needs the program true in PATH: %w", err)
	}
	p := b.program
	status, name := p.Room(8), p.Text(path)
	argv, env := p.Words(name, 0), p.Words(0)
	low, high := probe.AnyResult()
	child := func(calls ...probe.Call) []probe.Call {
		return append(calls, probe.Call{Nr: syscall.SYS_EXIT_GROUP, Args: [6]uint64{0}, Low: low, High: high})
	}
	run := func(what string, does []probe.Call) *benchItem {
		return comingHome(what, p.Calls(
			probe.Call{Nr: syscall.SYS_FORK, Low: 1, High: math.MaxInt32, Child: does},
			probe.Call{Nr: syscall.SYS_WAIT4, Args: [6]uint64{^uint64(0), status}, Low: 1, High: math.MaxInt32, Sum: probe.Sum{At: status, Size: 8}},
		), execsOnce)
	}
	failed := probe.Call{Nr: syscall.SYS_EXIT_GROUP, Args: [6]uint64{127}, Low: low, High: high}
	return []*benchItem{
		run("fork + wait", child()),
		run("fork + exec + wait", child(probe.Call{Nr: syscall.SYS_EXECVE, Args: [6]uint64{name, argv, env}, Low: low, High: high}, failed)),
	}, nil
}
