// Package demo is "mosixctl demo": programs that spread over a lab. Its one invariant: it
// removes the lab that it has made.
package demo

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
)

type app struct{ *console.App }

// Commands returns "demo" and its hidden helpers.
func Commands(c *console.App) []*cobra.Command {
	a := &app{c}
	return []*cobra.Command{a.demoCommand(), a.demoNodeCommand(), a.demoLoadCommand()}
}

// Constants of the demonstration. The report has a remark if fewer than demoMinMoved processes
// moved, if the speed-up is below demoMinGain, or if the estimated saving is off by more than
// the share demoGainError.
const (
	demoNodes     = 3
	demoCPUs      = 0.5
	demoMinMoved  = 6
	demoMinGain   = 1.5
	demoGainError = 0.2
	demoLabName   = "demo"
	demoHome      = id.Node("n1")
	demoPollEvery = time.Second
	demoPatience  = 10 * time.Minute // time limit of the whole demonstration
)

func (a *app) demoCommand() *cobra.Command {
	feed := demoFeedTime
	var onlyCheck bool
	c := a.JSONFlag(&cobra.Command{
		Use:   "demo",
		Short: "Show how the balancer spreads nine real programs over three small nodes",
		Long: `Make a lab of three nodes with half a CPU each, and start nine real programs on the first. Show where
they run while the balancer moves them. Then repeat the same work on a single node, and compare the
outputs byte by byte. Print the moves, the speed-up, and the saving that mosixctl gains has estimated.
This takes less than two minutes on two free processors. It needs root, and a container must be
privileged. mosixctl sim shows the balancer without these rights.

Exit status: 0 if all outputs are equal. On a busy machine fewer programs move, and the speed-up is
lower; the report says so.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, stop := console.Interruptible(c.Context())
			defer stop()
			ctx, cancel := context.WithTimeoutCause(ctx, demoPatience, fmt.Errorf("the demonstration did not end within %s", demoPatience))
			defer cancel()
			return a.demo(ctx, feed, onlyCheck)
		},
	})
	c.Flags().DurationVar(&feed, "feed", feed, "how long the programs get new work in the first run")
	c.Flags().BoolVar(&onlyCheck, "check", false, "only check the rights and the kernel; print what is missing, and then exit with status 1")
	return c
}

// demoRun has the results of one run of the nine programs.
type demoRun struct {
	jobs    []demoJob
	pids    map[string]id.HomePID
	done    map[string]demoEvent
	outputs map[string]string // path of each program's output file, outside the lab
	share   float64           // part of the work that is done, 0 to 1
	seconds float64
	moves   []api.Move
	gain    api.Gain // as mosixctl gains shows it after the run
}

func (a *app) demo(ctx context.Context, feed time.Duration, onlyCheck bool) error {
	if feed < time.Second || feed > 5*time.Minute {
		return console.Usagef("--feed %v: want 1s to 5m", feed)
	}
	if err := demoPossible(); err != nil {
		return err
	}
	unlock, err := demoLock()
	if onlyCheck && errors.Is(err, errDemoRuns) {
		return nil // the other demonstration shows that labs work here
	}
	if err != nil {
		return err
	}
	defer unlock()
	if err := tryLab(); err != nil {
		return err
	}
	if onlyCheck {
		return nil
	}
	dir, err := os.MkdirTemp("", "mosix-demo")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	load := filepath.Join(dir, demoLoad)
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := os.Symlink(self, load); err != nil {
		return err
	}

	begin := time.Now()
	fmt.Fprintf(a.Err, "This takes about a minute and a half on two free processors, and longer on a busy machine.\nLooking for programs …\n")
	jobs, err := a.demoChoose(ctx, load)
	if err != nil {
		return fmt.Errorf("choose the programs: %w", err)
	}
	fmt.Fprintf(a.Err, "1 of 2: %s start on %s, one of three nodes of %s CPU. The balancer spreads them.\n", console.Count(len(jobs), "program"), demoHome, console.Number(demoCPUs))
	moved, err := a.demoRun(ctx, demoNodes, feed, load, jobs, filepath.Join(dir, "mosix"))
	if err != nil {
		return fmt.Errorf("run with balancing: %w", err)
	}
	for i, j := range jobs {
		jobs[i].Rounds = moved.done[j.Name].Rounds
	}
	fmt.Fprintf(a.Err, "All done after %.1f s.\n2 of 2: the same work on %s alone, to compare the outputs.\n", moved.seconds, demoHome)
	none, err := a.demoRun(ctx, 1, feed, load, jobs, filepath.Join(dir, "none"))
	if err != nil {
		return fmt.Errorf("run on one node: %w", err)
	}
	report, err := judge(none, moved)
	if err != nil {
		return err
	}
	report.TotalSeconds = time.Since(begin).Seconds()
	if a.JSON {
		err = a.PrintJSON(report)
	} else {
		err = a.printDemo(report)
	}
	if err == nil && !report.OK {
		err = console.ExitWith(console.ExitFailed, errors.New("the demonstration failed: "+strings.Join(report.Missing, "; ")))
	}
	return err
}

var errDemoRuns = errors.New("another demonstration is running on this machine; wait until it ends")

// demoLock takes a lock that prevents a second demonstration. It also removes the lab that a killed
// demonstration has left behind.
func demoLock() (unlock func(), err error) {
	f, err := os.OpenFile("/run/mosix-demo.lock", os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("the demonstration needs root: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return nil, errDemoRuns
	}
	unlock = func() {
		os.Remove(f.Name())
		f.Close()
	}
	if l, err := lab.Open(demoLabName); err == nil {
		if err := l.Down(); err != nil {
			unlock()
			return nil, fmt.Errorf("remove the lab of an earlier demonstration that was killed: %w", err)
		}
	}
	return unlock, nil
}

// demoChoose starts a lab node without CPU limit, and returns the programs that its users can run.
func (a *app) demoChoose(ctx context.Context, load string) (jobs []demoJob, err error) {
	l, err := lab.Up(lab.Options{Name: demoLabName, Nodes: 1, NoAgents: true, Bind: []string{load}, Cancel: ctx.Done()})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.Down()) }()
	cmd := l.CommandContext(ctx, demoHome, lab.As{}, "mosixctl", "demo-node")
	cmd.Stderr = a.Err
	out, err := cmd.Output()
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	var e demoEvent
	if err := json.Unmarshal(out, &e); err != nil || len(e.Jobs) == 0 {
		return nil, fmt.Errorf("demo-node printed %q instead of its programs: %w", out, err)
	}
	return e.Jobs, nil
}

// demoRun makes a lab with the given number of nodes, runs the programs in it and removes it. It
// writes their outputs to dir.
func (a *app) demoRun(ctx context.Context, nodes int, feed time.Duration, load string, jobs []demoJob, dir string) (r *demoRun, err error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	l, err := lab.Up(lab.Options{Name: demoLabName, Nodes: nodes, CPUs: []float64{demoCPUs}, Bind: []string{load}, Cancel: ctx.Done()})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, l.Down()) }()

	plan, err := json.Marshal(jobs)
	if err != nil {
		return nil, err
	}
	cmd := l.CommandContext(ctx, demoHome, lab.As{}, "mosixctl", "demo-node", "--feed", feed.String(), "--plan", string(plan))
	cmd.Stderr = a.Err
	events, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	defer events.Close()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	r = &demoRun{jobs: jobs, pids: map[string]id.HomePID{}, done: map[string]demoEvent{}, outputs: map[string]string{}}
	read := make(chan demoEvent)
	failed := make(chan error, 1)
	go func() {
		failed <- readDemoEvents(events, dir, func(e demoEvent) { read <- e })
		close(read)
	}()
	live := liveTable{app: a, run: r, nodes: nodes, begin: time.Now()}
	tick := time.NewTicker(demoPollEvery)
	defer tick.Stop()
	for open := true; open; {
		select {
		case e, ok := <-read:
			if open = ok; ok {
				r.note(e, dir)
			}
			if e.Event == "started" && len(r.pids) == len(jobs) {
				live.begin = time.Now()
				fmt.Fprintf(a.Err, "%s started: %s.\n", console.Count(len(jobs), "program"), jobNames(jobs))
			}
		case <-tick.C:
			var ps api.Processes
			if err := l.Get(demoHome, "/v1/processes?all=1", &ps); err == nil { // after an error, the next tick shows the table
				live.show(ps)
			}
		}
	}
	live.clear()
	if err := errors.Join(<-failed, cmd.Wait()); err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	if len(r.outputs) != len(jobs) || r.seconds == 0 {
		return nil, fmt.Errorf("the run on %s ended early, with %d of %d outputs", demoHome, len(r.outputs), len(r.jobs))
	}
	var ms api.Moves
	if err := l.Get(demoHome, "/v1/moves", &ms); err != nil {
		return nil, err
	}
	var gains api.Gains
	if err := l.Get(demoHome, "/v1/gains", &gains); err != nil {
		return nil, err
	}
	r.moves, r.gain = ms.Moves, gains.All.Gain
	return r, nil
}

func jobNames(jobs []demoJob) string {
	names := make([]string, len(jobs))
	for i, j := range jobs {
		names[i] = j.Name
	}
	return strings.Join(names, ", ")
}

func (r *demoRun) note(e demoEvent, dir string) {
	switch e.Event {
	case "started":
		r.pids[e.Name] = id.HomePID(e.PID)
	case "progress":
		r.share = e.Share
	case "done":
		r.done[e.Name] = e
	case "output":
		r.outputs[e.Name] = outputFile(dir, e.Name)
	case "end":
		r.seconds = e.Seconds
	}
}

func outputFile(dir, name string) string { return filepath.Join(dir, filepath.Base(name)+".out") }

// readDemoEvents reads the events of demo-node from r, and writes the outputs of programs to dir.
func readDemoEvents(r io.Reader, dir string, each func(demoEvent)) error {
	br := bufio.NewReaderSize(r, 1<<16)
	for {
		line, err := br.ReadBytes('\n')
		if err == io.EOF && len(line) == 0 {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the events of demo-node: %w", err)
		}
		var e demoEvent
		if err := json.Unmarshal(line, &e); err != nil {
			return fmt.Errorf("read the events of demo-node: %w in %q", err, line)
		}
		if e.Event == "output" {
			f, err := os.Create(outputFile(dir, e.Name))
			if err != nil {
				return err
			}
			_, err = io.CopyN(f, br, e.Bytes)
			if err := errors.Join(err, f.Close()); err != nil {
				return fmt.Errorf("save the output of %s: %w", e.Name, err)
			}
		}
		each(e)
	}
}

// liveTable shows on which node each program runs. On a terminal it redraws a table. Otherwise it
// prints a line after each change, and at least every ten seconds.
type liveTable struct {
	*app
	run    *demoRun
	nodes  int
	begin  time.Time
	lines  int       // lines of the table on the terminal
	last   string    // line that was printed last
	lastAt time.Time // when that line was printed
}

const demoLineEvery = 10 * time.Second

func (l *liveTable) show(ps api.Processes) {
	byPID := map[id.HomePID]api.Process{}
	for _, p := range ps.Processes {
		if p.Home == demoHome {
			byPID[p.PID] = p
		}
	}
	t := console.Table{Columns: []console.Column{{Title: "PROGRAM"}, {Title: "PID", Right: true}, {Title: "WHERE"}, {Title: "STATE"}, {Title: "CPU", Right: true}, {Title: "MOVES", Right: true}}}
	on := map[id.Node][]string{}
	for _, j := range l.run.jobs {
		pid, started := l.run.pids[j.Name]
		if !started {
			return
		}
		if d, ok := l.run.done[j.Name]; ok {
			t.Add(j.Name, fmt.Sprint(pid), "-", fmt.Sprintf("done after %.0f s", d.Seconds), "-", "-")
			continue
		}
		p, ok := byPID[pid]
		if !ok {
			continue // the process is ending
		}
		on[p.Where] = append(on[p.Where], j.Name)
		t.Add(j.Name, fmt.Sprint(pid), string(p.Where), p.State, console.HumanCPU(p.CPUSeconds), fmt.Sprint(p.Moves))
	}
	if len(t.Rows) == 0 {
		return
	}
	if l.Width > 0 && !l.JSON {
		l.clear()
		var b bytes.Buffer
		fmt.Fprintf(&b, "%4.0f s  %.0f %% of the work is done\n", time.Since(l.begin).Seconds(), 100*l.run.share)
		_ = t.Print(&b, l.Width-1) // writing to a buffer cannot fail
		l.lines = bytes.Count(b.Bytes(), []byte{'\n'})
		_, _ = l.Out.Write(b.Bytes()) // a write error will recur in the final report
		return
	}
	var where []string
	for i := range l.nodes {
		n := id.Node(fmt.Sprintf("n%d", i+1))
		slices.Sort(on[n])
		where = append(where, fmt.Sprintf("%s: %s", n, cmp.Or(strings.Join(on[n], " "), "-")))
	}
	if line := strings.Join(where, "   "); line != l.last || time.Since(l.lastAt) >= demoLineEvery {
		l.last, l.lastAt = line, time.Now()
		fmt.Fprintf(l.Err, "%4.0f s  %3.0f %%  %s\n", time.Since(l.begin).Seconds(), 100*l.run.share, line)
	}
}

// clear removes the table from the terminal.
func (l *liveTable) clear() {
	if l.lines > 0 {
		fmt.Fprintf(l.Out, "\x1b[%dA\x1b[J", l.lines)
		l.lines = 0
	}
}
