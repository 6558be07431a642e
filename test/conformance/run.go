package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

// Mode is where a case runs.
type Mode string

// The modes, in the order in which a case runs in them.
const (
	Native    Mode = "native"    // on this machine, as an ordinary user
	AtHome    Mode = "home"      // on a node, without a move
	Forwarded Mode = "forwarded" // moved to another node before the case begins
	Moving    Mode = "moving"    // moved again and again until the case ends
)

const (
	between = 100 * time.Millisecond
	// patience ends a run that hangs. It adds to the planned time. A case with thousands of calls at home
	// needs half a minute on a busy machine.
	patience = 2 * time.Minute
)

// Outcome is the result of a run.
type Outcome struct {
	Wrong  string // empty: the case passes
	Rounds int
	Moved  int
	PID    int
	// WhyHome is the reason for which the case came home in mode Forwarded. It is "" if the case stayed away.
	WhyHome string
}

// Runner runs cases and counts the moves.
type Runner struct {
	Suite   *Suite
	Cluster *cluster.Cluster // nil: only for mode Native
	Home    id.Node
	Others  []id.Node
	Seconds float64 // duration of a case in mode Moving
	// Launcher is a command that starts each program on its node, in a sandbox. It may be nil.
	Launcher []string

	mu    sync.Mutex
	count Count
}

// Count has the totals of all cases.
type Count struct {
	Runs, Rounds, Moved int
	Failed              []string       // errors of moves
	Refused             map[string]int // by reason
	FreezeMS            []float64
}

// Counted returns a copy of the present count.
func (r *Runner) Counted() Count {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.count
	c.Refused = map[string]int{}
	for what, n := range r.count.Refused {
		c.Refused[what] = n
	}
	c.Failed = append([]string(nil), r.count.Failed...)
	c.FreezeMS = append([]float64(nil), r.count.FreezeMS...)
	return c
}

// process is a started program, on a node or on this machine.
type process struct {
	wait     func() error
	launched int // the PID of Runner.Launcher on its node
	complain said
	out      said
	begin    io.WriteCloser // the program begins its case when it reads a byte
	ended    chan struct{}
	err      error // result of Wait
}

// Run runs a case in one mode. The outcome says what is wrong with the case. An error means that
// the test setup has failed.
func (r *Runner) Run(ctx context.Context, c Case, mode Mode) (Outcome, error) {
	if mode != Forwarded {
		return r.run(ctx, c, mode)
	}
	readLogs, err := r.followLogs()
	if err != nil {
		return Outcome{}, err
	}
	o, err := r.run(ctx, c, mode)
	if err != nil {
		return o, err
	}
	log, err := readLogs()
	o.WhyHome = whyHome(log, id.Process{Home: r.Home, PID: id.HomePID(o.PID)})
	return o, err
}

func (r *Runner) run(ctx context.Context, c Case, mode Mode) (Outcome, error) {
	seconds := 0.0
	args := []string{"run", c.Name}
	switch mode {
	case Native:
		seconds = 0.05
	case Moving:
		seconds = r.Seconds
	}
	args = append(args, fmt.Sprint(seconds))
	if mode == Forwarded || mode == Moving {
		args = append(args, "wait")
	}
	ctx, cancel := context.WithTimeout(ctx, patience+time.Duration(seconds*float64(time.Second)))
	defer cancel()
	p, err := r.start(ctx, c.Program, mode, args)
	if err != nil {
		return Outcome{}, fmt.Errorf("start %s: %w", c, err)
	}
	defer p.close()
	var o Outcome
	if mode == Forwarded || mode == Moving {
		o.PID, o.Moved, err = r.moveAbout(ctx, p, mode)
	}
	<-p.ended
	if err == nil {
		o.judge(ctx, c, p)
	} else {
		o.Wrong = err.Error()
	}
	if said := own.ReplaceAllString(p.complain.String(), ""); o.Wrong != "" && strings.TrimSpace(said) != "" {
		o.Wrong += "\nstderr: " + strings.TrimSpace(said)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count.Runs++
	r.count.Rounds += o.Rounds
	return o, nil
}

var (
	pidLine    = regexp.MustCompile(`(?m)^pid (\d+)$`)
	roundsLine = regexp.MustCompile(`(?m)^(\d+) rounds$`)
	own        = regexp.MustCompile(`(?m)^(pid \d+|\d+ rounds)\n`) // lines that every program prints
)

// judge sets o.Wrong unless the program has printed exactly the line of a case that passes.
func (o *Outcome) judge(ctx context.Context, c Case, p *process) {
	if m := roundsLine.FindStringSubmatch(p.complain.String()); m != nil {
		o.Rounds, _ = strconv.Atoi(m[1])
	}
	text := strings.TrimSpace(p.out.String())
	switch {
	case ctx.Err() != nil:
		o.Wrong = fmt.Sprintf("the case did not end in time (%v); output: %s", p.err, text)
	case strings.Contains(text, "not ok "):
		o.Wrong = text[strings.Index(text, "not ok "):]
	case p.err != nil:
		o.Wrong = fmt.Sprintf("the case ended with %v; output: %s", p.err, text)
	case text != "ok "+c.Name:
		o.Wrong = fmt.Sprintf("the case ended with status 0, but printed %q", text)
	}
}

// moveAbout moves p away and lets it begin its case. In mode Moving it moves p until it has ended.
// It kills no process: if a case hangs, the context of its run ends it.
func (r *Runner) moveAbout(ctx context.Context, p *process, mode Mode) (pid, moved int, err error) {
	for pid == 0 {
		if m := pidLine.FindStringSubmatch(p.complain.String()); m != nil {
			pid, _ = strconv.Atoi(m[1])
		} else if p.hasEnded(time.Millisecond) {
			return 0, 0, fmt.Errorf("the program ended before its case began: %v", p.err)
		}
	}
	if r.Launcher != nil { // the program may see another PID
		if pid, err = r.Cluster.InSandbox(r.Home, p.launched, pid); err != nil {
			return 0, 0, err
		}
	}
	stop := func(err error) (int, int, error) {
		p.begin.Close() // the program ends when it reads the end of the file
		return pid, moved, err
	}
	if done, why, err := r.move(pid, r.Others[0]); err != nil {
		return stop(err)
	} else if !done {
		return stop(fmt.Errorf("the program could not be moved before its case began: %s", why))
	}
	if _, err := p.begin.Write([]byte("g")); err != nil {
		return stop(fmt.Errorf("start the case: %w", err))
	}
	if mode != Moving {
		return pid, 1, nil
	}
	stations := append(append([]id.Node{}, r.Others[1:]...), r.Home, r.Others[0])
	for i := 0; !p.hasEnded(between); i++ {
		done, _, err := r.move(pid, stations[i%len(stations)])
		if done {
			moved++
		}
		if err != nil {
			return pid, moved, err
		}
		if ctx.Err() != nil {
			break
		}
	}
	return pid, moved, nil
}

// move asks for one move. If it is refused, done is false and why has the reasons. A failed move is
// counted and is no error, because the process continues where it was.
func (r *Runner) move(pid int, to id.Node) (done bool, why string, err error) {
	target := string(to)
	if to == r.Home {
		target = api.ToHome
	}
	m, err := r.migrate(pid, target)
	if err != nil {
		return false, "", err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch m.Result {
	case api.ResultMoved:
		r.count.Moved++
		r.count.FreezeMS = append(r.count.FreezeMS, m.FreezeMS)
		return true, "", nil
	case api.ResultRefused:
		var reasons []string
		if r.count.Refused == nil {
			r.count.Refused = map[string]int{}
		}
		for _, x := range m.Refusals {
			r.count.Refused[x.What]++
			reasons = append(reasons, fmt.Sprint(x))
		}
		return false, strings.Join(reasons, "; "), nil
	}
	if !strings.Contains(m.Error, "has ended") && !strings.Contains(m.Error, "no such process") {
		r.count.Failed = append(r.count.Failed, m.Error)
	}
	return false, m.Error, nil
}

// migrate asks home's agent for a move, as the user of the case.
func (r *Runner) migrate(pid int, to string) (m api.MigrateResult, err error) {
	out, err := r.Cluster.Command(r.Home, cluster.User1, migrator, fmt.Sprintf(`{"pid":%d,"to":%q}`, pid, to)).Output()
	if _, body, _ := strings.Cut(string(out), "\r\n\r\n"); err == nil {
		err = json.Unmarshal([]byte(body), &m)
	}
	if err != nil {
		return m, fmt.Errorf("move process %d to %s: %w; the answer was %q", pid, to, err, out)
	}
	return m, nil
}

// hasEnded waits at most for d, and reports whether p has ended.
func (p *process) hasEnded(d time.Duration) bool {
	select {
	case <-p.ended:
		return true
	case <-time.After(d):
		return false
	}
}

func (r *Runner) start(ctx context.Context, prog Program, mode Mode, args []string) (*process, error) {
	in, begin, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer in.Close()
	p := &process{begin: begin, ended: make(chan struct{})}
	for _, s := range []*said{&p.complain, &p.out} {
		if s.File, err = os.CreateTemp(r.Suite.Dir, "said-"); err != nil {
			p.close()
			return nil, err
		}
	}
	if mode == Native {
		c := exec.CommandContext(ctx, filepath.Join(r.Suite.Dir, prog.file()), args...)
		c.Stdin, c.Stdout, c.Stderr = in, p.out.File, p.complain.File
		c.Dir = "/tmp"
		c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if os.Getuid() == 0 {
			c.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		}
		c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
		p.wait = c.Wait
		err = c.Start()
	} else {
		words := slices.Concat(r.Launcher, []string{prog.file()}, args)
		c := r.Cluster.CommandContext(ctx, r.Home, lab.As{User: lab.DefaultUser, Dir: "/tmp"}, words[0], words[1:]...)
		c.Stdin, c.Stdout, c.Stderr = in, p.out.File, p.complain.File
		p.wait = c.Wait
		if err = c.Start(); err == nil {
			p.launched = c.PID()
		}
	}
	if err != nil {
		p.close()
		return nil, err
	}
	go func() {
		p.err = p.wait()
		close(p.ended)
	}()
	return p, nil
}

// nobody is the uid of the user nobody. Cases in mode Native run under it if the test runs as root.
const nobody = 65534

// said collects the output of a program, and can be read while the program runs. It is a file and
// not a pipe, because a failed case may leave a child behind that would keep a pipe open.
type said struct{ *os.File }

func (s said) String() string {
	b, err := os.ReadFile(s.Name())
	if err != nil {
		return err.Error()
	}
	return string(b)
}

func (p *process) close() {
	p.begin.Close()
	for _, s := range []said{p.complain, p.out} {
		if s.File != nil {
			s.Close()
			os.Remove(s.Name())
		}
	}
}
