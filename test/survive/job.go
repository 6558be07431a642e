package survive

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/wait"
)

// ErrLost is wrapped by the error of a job that SIGKILL has ended.
var ErrLost = errors.New("the process was killed")

// Mix has the options of job.c. Times are in µs for pause and busy, and in ms for signals and timer.
type Mix map[string]int

// Quiet returns a mix that only prints. So it forces no copy.
func Quiet() Mix { return Mix{"mib": 1, "threads": 2, "touches": 2, "pause": 10_000} }

// Full returns a mix with all chores but child, for which a protected guest comes home.
func Full() Mix {
	return Quiet().With(Mix{
		"input": 1, "areas": 1, "stream": 1, "redirect": 1, "append": 2, "log": 3, "reader": 5, "rewrite": 7, "thread": 11, "stdin": 23,
		"socket": 29, "reopen": 31, "relay": 37, "state": 41, "replace": 43, "signals": 40, "timer": 70,
	})
}

// Draw returns a random mix. Some have many calls that force a copy, and some have none.
func Draw(r *rand.Rand) Mix {
	m, full := Quiet(), Full().With(Mix{"child": 150})
	share := 0.2 + 0.8*r.Float64()
	for _, name := range slices.Sorted(maps.Keys(full)) {
		if m[name] == 0 && r.Float64() < share {
			m[name] = full[name] + r.IntN(2*full[name])
		}
	}
	if m["mib"], m["threads"] = 1+r.IntN(4), 1+r.IntN(3); m["threads"] == 1 {
		m["relay"], m["thread"] = 0, 0 // such a job also checks the order of its signals
	}
	return m
}

// With returns m with the options of more.
func (m Mix) With(more Mix) Mix {
	m = maps.Clone(m)
	maps.Copy(m, more)
	return m
}

func (m Mix) args() (args []string) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		args = append(args, fmt.Sprintf("%s=%d", name, m[name]))
	}
	return args
}

// Watch says how a job is observed.
type Watch struct {
	Terminal bool // it prints to a terminal, not to a pipe
}

// Job is a run of job.c.
type Job struct {
	PID  int
	Home id.Node

	site *Site
	mix  Mix
	dir  workDir
	cmd  *lab.Cmd
	ctx  context.Context // ends with the job's first error, or after its end was checked
	end  context.CancelCauseFunc
	gone chan struct{} // closed when the process has ended and was checked

	mu     sync.Mutex
	ledger ledger
	lines  int
}

var errEnded = errors.New("the job has ended")

// Start starts a job on home.
func (s *Site) Start(home id.Node, m Mix, w Watch) (*Job, error) {
	dir, err := s.newDir(home)
	if err != nil {
		return nil, err
	}
	if w.Terminal {
		m = m.With(Mix{"stdin": 0})
	}
	j := &Job{Home: home, site: s, mix: m, dir: dir, gone: make(chan struct{})}
	echo, err := net.Listen("unix", dir.file("echo"))
	if err != nil {
		return nil, err
	}
	j.cmd = s.Command(home, dir.as, testdata+"/job", m.args()...)
	in, out, err := j.launch(w.Terminal)
	if err != nil {
		return nil, errors.Join(err, echo.Close(), os.RemoveAll(dir.path))
	}
	j.PID = j.cmd.PID()
	j.ctx, j.end = context.WithCancelCause(context.Background())
	go j.feed(in)
	go j.watch(out, echo)
	return j, nil
}

func (j *Job) launch(terminal bool) (in io.WriteCloser, out io.ReadCloser, err error) {
	if err := os.Chmod(j.dir.file("echo"), 0o777); err != nil {
		return nil, nil, err
	}
	if j.cmd.TTY = terminal; terminal {
		err = j.cmd.Start()
		return nil, j.cmd.Terminal, err
	}
	if in, err = j.cmd.StdinPipe(); err != nil {
		return nil, nil, err
	}
	if out, err = j.cmd.StdoutPipe(); err != nil {
		return nil, nil, errors.Join(err, in.Close())
	}
	if err = j.cmd.Start(); err != nil {
		return nil, nil, errors.Join(err, in.Close(), out.Close())
	}
	return in, out, nil
}

// feed writes the job's standard input a little slower than the job wants it. So some reads wait.
func (j *Job) feed(in io.WriteCloser) {
	if in == nil {
		return
	}
	defer in.Close()
	every := time.Duration(j.mix["stdin"]*(j.mix["pause"]+j.mix["busy"])) * time.Microsecond * 5 / 4
	for n := uint64(0); every > 0 && Sleep(j.ctx, every); n++ {
		if binary.Write(in, binary.LittleEndian, word(n)) != nil {
			return // the job has ended
		}
	}
}

// watch checks everything that the job shows, until it has ended.
func (j *Job) watch(out io.ReadCloser, echo net.Listener) {
	defer close(j.gone)
	defer out.Close()
	var (
		observers sync.WaitGroup
		heard     bytes.Buffer
		tails     = map[string]*bytes.Buffer{}
	)
	running, ended := context.WithCancel(context.Background())
	observers.Go(func() {
		if c, err := echo.Accept(); err == nil {
			defer c.Close()
			_, _ = io.Copy(c, io.TeeReader(c, &heard)) // what is missing shows in heard
		}
	})
	for _, name := range growing {
		if seen := new(bytes.Buffer); j.mix[name] > 0 {
			tails[name] = seen
			observers.Go(func() { follow(running, j.dir.file(name), seen) })
		}
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		j.mu.Lock()
		err := j.ledger.add(lines.Text())
		j.lines++
		j.mu.Unlock()
		if err != nil {
			j.fail(err)
		}
	}
	err := j.cmd.Wait()
	ended()
	if u, ok := echo.(*net.UnixListener); ok { // a short job can end before its connection is accepted
		_ = u.SetDeadline(time.Now().Add(time.Second))
	}
	observers.Wait()
	echo.Close()
	switch code := lab.ExitCode(err); {
	case code == 128+int(syscall.SIGKILL):
		err = ErrLost
	case code != 0:
		err = wrongf("%v", err)
	default:
		err = j.audit(heard.String(), tails)
	}
	if err == nil {
		err = errEnded
	}
	j.end(err)
}

// growing lists the chores that append to a file with their name.
var growing = []string{"append", "log", "reopen"}

// follow reads a growing file as tail -f does, until ctx ends.
func follow(ctx context.Context, name string, seen *bytes.Buffer) {
	for Sleep(ctx, 30*time.Millisecond) {
		if f, err := os.Open(name); err == nil { // otherwise the job has not created it yet
			_, _ = seen.ReadFrom(io.NewSectionReader(f, int64(seen.Len()), 1<<40))
			f.Close()
		}
	}
}

// audit compares the files of a job that has ended, and what its socket has carried, with its lines.
func (j *Job) audit(heard string, tails map[string]*bytes.Buffer) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.ledger.ended {
		return wrongf("the output ends after %d steps without its last line", len(j.ledger.steps))
	}
	errs := []error{compare("the socket", heard, j.ledger.records(j.mix["socket"]))}
	for _, name := range append([]string{"rewrite", "replace"}, growing...) {
		got, err := os.ReadFile(j.dir.file(name))
		want := j.ledger.records(j.mix[name])
		if !slices.Contains(growing, name) {
			want = want[max(0, len(want)-1):]
		}
		errs = append(errs, err, compare("the file "+name, string(got), want))
		if seen := tails[name]; seen != nil && !bytes.HasPrefix(got, seen.Bytes()) {
			errs = append(errs, wrongf("a reader of the file %s has seen bytes that changed later", name))
		}
	}
	return errors.Join(errs...)
}

// fail records the job's error, if it is the first, and kills the job.
func (j *Job) fail(err error) {
	j.end(err)
	_ = j.cmd.Signal(syscall.SIGKILL) // fails if it has ended
}

// Done is closed when the job has ended or failed.
func (j *Job) Done() <-chan struct{} { return j.ctx.Done() }

// Lines returns how many lines the job has printed.
func (j *Job) Lines() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.lines
}

// await waits until ok returns true. It fails if the job ends before.
func (j *Job) await(what string, ok func() bool) error {
	if err := wait.Err(what, func() bool { return j.ctx.Err() != nil || ok() }); err != nil {
		j.fail(fmt.Errorf("%w\n%s", err, j.threads()))
	}
	return context.Cause(j.ctx)
}

// threads says what the threads at home wait for.
func (j *Job) threads() string {
	out, _ := j.site.Shell(j.Home, lab.As{User: "root"}, fmt.Sprintf("ps -L -o tid,stat,wchan:30 %d; timeout 5 mosixctl explain %[1]d", j.PID))
	return out
}

// advance waits for n more lines.
func (j *Job) advance(n int) error {
	n += j.Lines()
	return j.await("more output", func() bool { return j.Lines() >= n })
}

func (j *Job) awaitHome() error {
	return j.await("its return", func() bool { return j.site.where(j.PID) == j.Home })
}

func (j *Job) send(host id.Node) error {
	if err := j.site.send(j.ctx, j.PID, host); err != nil {
		j.fail(err)
	}
	return context.Cause(j.ctx)
}

// Finish tells the job to end, and returns the first error in its whole run.
func (j *Job) Finish() error {
	defer os.RemoveAll(j.dir.path)
	if err := j.dir.touch("stop"); err != nil && j.ctx.Err() == nil {
		j.fail(err)
	}
	_ = j.await("its end", func() bool { return false })
	select {
	case <-j.gone:
	case <-time.After(Patience):
		return fmt.Errorf("process %d survives SIGKILL; before that: %w", j.PID, context.Cause(j.ctx))
	}
	if err := context.Cause(j.ctx); err != errEnded {
		return fmt.Errorf("%d@%s: %w\njob %s\n%s", j.PID, j.Home, err, strings.Join(j.mix.args(), " "), j.site.says(j.Home, j.PID))
	}
	return nil
}

// says returns the last log lines of all agents about a process.
func (s *Site) says(home id.Node, pid int) string {
	var own []string
	for _, n := range s.Nodes() {
		text, _ := s.AgentLog(n.Name) // the other logs may help
		for line := range strings.Lines(text) {
			if strings.Contains(line, fmt.Sprintf("=%d@%s ", pid, home)) || strings.Contains(line, fmt.Sprintf("=%d@%s\n", pid, home)) {
				when, rest, _ := strings.Cut(line, " ")
				own = append(own, fmt.Sprintf("%s %s %s", when, n.Name, rest))
			}
		}
	}
	slices.Sort(own)
	return strings.Join(own[max(0, len(own)-20):], "")
}

// withJobs starts a job on n1 for each mix, calls do, and finishes the jobs. An error that a job has
// returned to do is reported once, with the logs.
func (s *Site) withJobs(w Watch, mixes []Mix, do func([]*Job) error) (err error) {
	var jobs []*Job
	defer func() {
		if failed := each(jobs, (*Job).Finish); failed != nil {
			err = failed
		}
	}()
	for _, m := range mixes {
		j, err := s.Start("n1", m, w)
		if err != nil {
			return err
		}
		jobs = append(jobs, j)
	}
	if err := each(jobs, func(j *Job) error { return j.advance(1) }); err != nil {
		return err
	}
	return do(jobs)
}
