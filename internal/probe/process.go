package probe

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// watchMost is the longest time that a watch may take. Without this limit, a program whose parent
// was killed would run forever.
const watchMost = 10 * time.Minute

// MaxCount is the maximum number of repetitions for Do.
const MaxCount = maxSamples

// Process is a running program. Its methods must not be called concurrently, except Stop.
type Process struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out io.ReadCloser
}

// Answer is the result of a measurement.
type Answer struct {
	Times []time.Duration // duration of each repetition
	Sum   uint64          // checksum of the data that the calls returned; see type Sum
}

// Gap is a time in which a program did not run.
type Gap struct {
	At     time.Duration // start of the gap, measured from the start of the watch
	Length time.Duration
}

// Start starts the program at path. The program is killed when ctx ends. It inherits the given
// files as descriptors 3, 4 and so on.
func Start(ctx context.Context, path string, files ...*os.File) (*Process, error) {
	p := &Process{cmd: exec.CommandContext(ctx, path)}
	p.cmd.Stderr, p.cmd.ExtraFiles = os.Stderr, files
	var err error
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if p.out, err = p.cmd.StdoutPipe(); err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); errors.Is(err, os.ErrPermission) {
		return nil, fmt.Errorf("start a program to measure: %w; TMPDIR must name a directory in which programs can be executed", err)
	} else if err != nil {
		return nil, fmt.Errorf("start a program to measure: %w", err)
	}
	return p, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// End kills the process and waits for its end.
func (p *Process) End() {
	_ = p.cmd.Process.Kill() // fails if the process has ended
	_ = p.cmd.Wait()         // always an error: the process was killed
}

// Do repeats the calls in c. count is the number of repetitions, at most MaxCount. Before each
// repetition the process spins for the duration of pause.
func (p *Process) Do(c Calls, count int, pause time.Duration) (Answer, error) {
	if count < 1 || count > MaxCount {
		return Answer{}, fmt.Errorf("repeat calls %d times: want 1 to %d", count, MaxCount)
	}
	a, samples, err := p.ask(request{Op: opCalls, First: c.first, End: c.end, Count: int64(count), Pause: int64(pause)})
	if err != nil {
		return Answer{}, err
	}
	if a.Bad != 0 {
		err := fmt.Errorf("system call %d of the measured program returned %d", (a.Bad-c.first)/uint64(stepSize)+1, a.Result)
		if a.Result < 0 && a.Result > -4096 {
			err = fmt.Errorf("%w (%w)", err, syscall.Errno(-a.Result))
		}
		return Answer{}, err
	}
	out := Answer{Times: make([]time.Duration, len(samples)), Sum: a.Sum}
	for i, s := range samples {
		out.Times[i] = time.Duration(s)
	}
	return out, nil
}

// Fill fills the first size bytes at MemoryAddr with random numbers: no two pages are equal, and
// none can be compressed.
func (p *Process) Fill(size uint64) error {
	_, _, err := p.ask(request{Op: opFill, First: MemoryAddr, End: MemoryAddr + size&^7})
	return err
}

// Watch makes the process poll the clock until Stop is called. It returns the gaps; least is the
// minimum length of a gap. During the watch, the process writes in turn to the pages in the first
// size bytes at MemoryAddr. The argument pages is the number of pages that it writes per second.
func (p *Process) Watch(least time.Duration, size uint64, pages float64) ([]Gap, error) {
	q := request{Op: opWatch, First: MemoryAddr, End: MemoryAddr + size, Pause: int64(least), Until: int64(watchMost)}
	if pages > 0 {
		q.Count = max(int64(1e9/pages), 1)
	}
	a, samples, err := p.ask(q)
	if err != nil {
		return nil, err
	}
	if a.Bad == tooLong {
		return nil, fmt.Errorf("the measured program got no signal for %v", watchMost)
	}
	if len(samples) >= maxSamples-2 {
		return nil, fmt.Errorf("the measured program stood still more than %d times: the machine is too busy", len(samples)/2)
	}
	gaps := make([]Gap, 0, len(samples)/2)
	for i := 0; i+1 < len(samples); i += 2 {
		gaps = append(gaps, Gap{time.Duration(samples[i]), time.Duration(samples[i+1])})
	}
	return gaps, nil
}

// Stop ends Watch.
func (p *Process) Stop() error { return p.cmd.Process.Signal(syscall.SIGUSR1) }

// ask sends a request and reads the answer with its samples.
func (p *Process) ask(q request) (answer, []int64, error) {
	var a answer
	if err := binary.Write(p.in, binary.LittleEndian, q); err != nil {
		return a, nil, fmt.Errorf("the measured program has ended: %w", err)
	}
	if err := binary.Read(p.out, binary.LittleEndian, &a); err != nil {
		return a, nil, fmt.Errorf("the measured program has ended: %w", err)
	}
	if a.Samples < 0 || a.Samples > maxSamples {
		return a, nil, fmt.Errorf("the measured program reports an invalid number of samples, %d", a.Samples)
	}
	samples := make([]int64, a.Samples)
	if err := binary.Read(p.out, binary.LittleEndian, samples); err != nil {
		return a, nil, fmt.Errorf("the measured program has ended: %w", err)
	}
	return a, samples, nil
}
