package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/cli/queues"
	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/internal/id"
	"mosix/migrator/eligible"
	"mosix/node/api"
)

const queueHelp = `With --queue, or another flag of the queue, COMMAND runs once for each input. As many jobs run at
once as the cluster has room for, and their output appears in the order of the inputs. The inputs
are the words after :::, the lines of the files after :::: or -a, or the lines of standard input.
Several lists give all combinations. Without COMMAND, each input is a command for the shell.

In COMMAND, {} is the input; {.} drops its extension, {/} its directory, and {/.} both; {//} is its
directory. {1} and {2} take it from one list or column, and {#} is the number of the job. Without
any of these, the input is appended. The first word of COMMAND may be a whole line for the shell.
Other words are plain arguments, except operators such as '|' and '>'.

--halt counts the jobs that fail, succeed or are done: fail=3, success=1, done=50%. With now, it
then ends the running jobs; with soon, it waits for them. A job that mosix has lost with its host
runs again, up to three times.

With --detach, the queue runs in the background and outlives the logout. mosixctl prints its name, and
returns at once. mosixctl jobs shows its progress and its output.

Exit status of a queue: the number of failed jobs, at most 101; 125 if mosixctl failed or the
command line is wrong; 130 if it was interrupted. After --halt: 0 for success; the status of the
last job for fail=1 and done=1; the percentage of failed jobs for a condition in percent.`

func (a *app) runQueue(ctx context.Context, q queueOptions, w wish, s savingOptions, args []string) error {
	plan, err := a.readPlan(q, args)
	if err != nil {
		return console.ExitWith(console.ExitNotStarted, err)
	}
	jobs, err := a.jobsOf(plan, q)
	if err != nil {
		return console.ExitWith(console.ExitNotStarted, err)
	}
	o := queue.Options{Log: q.joblog, Resume: q.resume, ResumeFailed: q.resumeFailed, Checkpoints: s.dir, Saved: a.forJob(s),
		Tries: int(q.retries), Halt: q.halt, Timeout: q.timeout, Tag: q.tag}
	if q.dryRun {
		if err := queue.List(a.Out, jobs, o); err != nil {
			return console.ExitWith(console.ExitNotStarted, err)
		}
		return nil
	}
	if q.detach && q.record == "" {
		return queueUsage(queues.Detach(ctx, a.App, plan, jobs.Len()))
	}
	ctx, stop := signal.NotifyContext(ctx, queueSignals()...)
	defer stop()
	// Catch SIGPIPE: a write to a closed pipe then returns EPIPE, and the queue can end its jobs.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	defer signal.Reset(syscall.SIGPIPE)
	line := &progressLine{to: a.Err, width: widthOf(a.Err), always: q.progress || q.bar, bar: q.bar}
	if isPipe(a.Out) && !q.bar { // no progress line: the reader of the pipe may write to the same terminal
		line.width = 0
	}
	_, o.Env, _ = prepared("/bin/sh", []string{"sh"}, os.Environ(), w.portable)
	o.Stdout, o.Stderr, o.Progress = line.before(a.Out), line.before(a.Err), line.show
	o.Hosts = &queue.Hosts{Home: a.homeName(ctx), Moves: a.Client().Moves}
	o.Room = func([]int) int { return q.width.Fixed }
	if q.width.Fixed == 0 {
		a.followCluster(ctx, &o, q.width)
	}
	o.Rerun = func(r queue.Result) { reportJob(o.Stderr, r, r.Outcome(o.Hosts.Home)+", and runs again") }
	runner, err := queues.NewRunner(a.App, plan, plan.NewState(o.Hosts.Home, jobs.Len()), q.record)
	if err != nil {
		return console.ExitWith(console.ExitNotStarted, err)
	}
	failed, err := runner.Run(ctx, jobs, o)
	line.erase()
	for _, f := range failed {
		reportJob(a.Err, f, f.Outcome(o.Hosts.Home))
	}
	return runner.End(len(failed), err)
}

func reportJob(w io.Writer, r queue.Result, outcome string) {
	fmt.Fprintf(w, "mosixctl: job %d %s: %s\n", r.Seq, console.Printable(outcome), console.Printable(r.Command))
	if doubt := queue.Doubt(r.Command); doubt != "" && r.Exit == console.ExitNotFound {
		fmt.Fprintln(w, "  the command", doubt)
	}
}

// homeName returns the name of this node. Without an agent, that is the name of the machine.
func (a *app) homeName(ctx context.Context) id.Node {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	st, _ := a.Client().Status(ctx) // a queue also works without an agent
	for _, n := range st.Nodes {
		if n.Self {
			return n.Name
		}
	}
	name, _ := os.Hostname()
	return id.Node(cmp.Or(name, ":"))
}

// queueSignals returns the signals that end a queue. Under nohup, SIGHUP is not one of them.
func queueSignals() []os.Signal {
	return slices.DeleteFunc([]os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}, signal.Ignored)
}

// readPlan reads all inputs of a queue.
func (a *app) readPlan(q queueOptions, args []string) (*record.Plan, error) {
	if q.record != "" {
		return record.Record{Dir: q.record}.Plan()
	}
	command, sources, err := queue.Split(args)
	if err != nil {
		return nil, err
	}
	if q.list != "" {
		q.files = []string{q.list}
	}
	if len(q.files)+len(sources) == 0 {
		if widthOf(a.In) > 0 {
			return nil, errors.New("the queue has no inputs: give them after :::, with -a FILE, or through a pipe")
		}
		q.files = []string{"-"}
	}
	for i, file := range q.files {
		sources = slices.Insert(sources, i, queue.Source{File: file})
	}
	lists := make([][]string, len(sources))
	for i, s := range sources {
		if len(command) == 0 {
			s.Warn = a.warnOfInput
		}
		if lists[i], err = s.Read(a.In, q.null); err != nil {
			return nil, err
		}
	}
	return record.NewPlan(q.line, command, lists, q.joblog)
}

func (a *app) warnOfInput(text string) {
	fmt.Fprintln(a.Err, "mosixctl: warning:", console.Printable(text))
}

// jobsOf combines the command of a plan with its inputs.
func (a *app) jobsOf(plan *record.Plan, q queueOptions) (*queue.Jobs, error) {
	q.form.PerJob = cmp.Or(int(q.perJob), queue.NoInputs)
	jobs, err := queue.NewJobs(plan.Command, plan.Inputs(), q.form)
	if err != nil || q.record != "" { // the first start has warned
		return jobs, err
	}
	for _, doubt := range jobs.Doubts() {
		a.warnOfInput(doubt)
	}
	return jobs, nil
}

// followCluster lets a queue run as many jobs as the cluster has room for.
func (a *app) followCluster(ctx context.Context, o *queue.Options, width queue.Width) {
	room := &queue.Room{Width: width, Portable: eligible.StartsPortable(o.Env), AtOnce: width.Of(runtime.NumCPU())}
	limit := a.clusterRoom(ctx, room, o.Stderr)
	var pace queue.Pace
	o.Room = func(groups []int) int {
		most := limit(groups)
		return pace.Limit(max(room.AtOnce, len(groups)), most, o.Hosts.Gap(), time.Now())
	}
	o.Rises = func() <-chan time.Time { return pace.Rises(o.Hosts.Gap()) }
}

// clusterRoom returns a function for room.Limit that asks the agent at most twice a second.
func (a *app) clusterRoom(ctx context.Context, room *queue.Room, warnings io.Writer) func(groups []int) int {
	local := room.Width.Of(runtime.NumCPU())
	var asked time.Time
	limit, warned := local, false
	return func(groups []int) int {
		if time.Since(asked) < time.Second/2 {
			return limit
		}
		defer func() { asked = time.Now() }()
		brief, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		st, statusErr := a.Client().Status(brief)
		ps, err := a.Client().Processes(brief, false)
		if err = cmp.Or(statusErr, err); err != nil {
			if !warned && ctx.Err() == nil {
				fmt.Fprintf(warnings, "mosixctl: jobs run only on this machine: %v\n", err)
			}
			limit, warned = min(limit, local), true
			return limit
		}
		hosts := map[int]id.Node{} // host of each process group that is away
		room.Leaving = 0
		for _, p := range ps.Processes {
			if p.State == api.ProcessMoving && p.Where == p.Home {
				room.Leaving++
			}
			if group, err := syscall.Getpgid(int(p.PID)); err == nil && !p.Guest && p.Where != p.Home {
				hosts[group] = p.Where
			}
		}
		jobs := map[id.Node]int{}
		for _, group := range groups {
			jobs[hosts[group]]++
		}
		limit = room.Limit(st.Nodes, jobs, time.Now())
		return limit
	}
}

// widthOf returns the number of columns if stream is a terminal, otherwise 0.
func widthOf(stream any) int {
	if f, ok := stream.(*os.File); ok {
		return console.TerminalWidth(f)
	}
	return 0
}

func isPipe(w io.Writer) bool {
	f, _ := w.(*os.File)
	st, err := f.Stat() // fails if f is nil
	return err == nil && st.Mode()&os.ModeNamedPipe != 0
}
