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

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"mosix/cli/console"
	"mosix/internal/id"
	"mosix/queue"
)

const queueHelp = `With --queue, or another flag of the queue, COMMAND runs once for each input. As many jobs run at
once as the cluster has room for, and their output appears in the order of the inputs. The inputs
are the words after :::, the lines of the files after :::: or -a, or the lines of standard input.
Several lists give all combinations. Without COMMAND, each input is a command for the shell.

In COMMAND, {} is the input; {.} drops its extension, {/} its directory, and {/.} both; {//} is its
directory. {1} and {2} take it from one list, and {#} is the number of the job. Without any of
these, the input is appended. The first word of COMMAND may be a whole line for the shell. Other
words are plain arguments, except operators such as '|' and '>'.

Exit status of a queue: the number of failed jobs, at most 101; 125 if mosixctl failed; 130 if it
was interrupted.`

// queueOptions has the flags with which mosixctl run starts a queue.
type queueOptions struct {
	flags *pflag.FlagSet

	jobs                                         uint
	files                                        []string
	list, joblog                                 string
	null, resume, resumeFailed, dryRun, progress bool
}

func (q *queueOptions) addFlags(c *cobra.Command) {
	f := pflag.NewFlagSet("queue", pflag.ContinueOnError)
	f.Bool("queue", false, "run COMMAND once for each input")
	f.UintVarP(&q.jobs, "jobs", "j", 0, "queue: run `N` jobs at once (default, or 0: as many as the cluster has room for)")
	f.UintVarP(&q.jobs, "max-procs", "P", 0, "queue: the same as -j `N`, as in xargs")
	f.StringArrayVarP(&q.files, "arg-file", "a", nil, "queue: take the inputs from this `FILE`; - is standard input")
	f.StringVar(&q.list, "file", "", "queue: run the commands in this `FILE`, one in each line")
	f.BoolVarP(&q.null, "null", "0", false, "queue: inputs end with a zero byte, as from find -print0")
	f.StringVar(&q.joblog, "joblog", "", "queue: list finished jobs in this `FILE`, as GNU parallel does")
	f.BoolVar(&q.resume, "resume", false, "queue: skip the jobs that are in the job log")
	f.BoolVar(&q.resumeFailed, "resume-failed", false, "queue: skip only the jobs that have succeeded")
	f.BoolVar(&q.dryRun, "dry-run", false, "queue: only print the commands")
	f.BoolVar(&q.progress, "progress", false, "queue: show the progress also if standard error is not a terminal")
	f.BoolP("keep-order", "k", false, "queue: accepted as in GNU parallel; the order is always kept")
	c.Flags().AddFlagSet(f)
	q.flags = f
}

func (q queueOptions) wanted() (yes bool) {
	q.flags.VisitAll(func(f *pflag.Flag) { yes = yes || f.Changed && f.Value.String() != "false" })
	return yes
}

func (q queueOptions) check(w wish, s savingOptions, args []string) error {
	switch {
	case slices.Contains(q.files, ""), q.flags.Changed("file") && q.list == "", q.flags.Changed("joblog") && q.joblog == "":
		return errors.New("the name of a file is empty")
	case w != wish{portable: w.portable}:
		return errors.New("the balancer places the jobs of a queue, so --on, --select, --order and --allow-privileged do not apply; rules for commands do")
	case (q.resume || q.resumeFailed) && q.joblog == "":
		return errors.New("to resume, name the log of the earlier run with --joblog")
	case s.dir != "" && q.joblog == "":
		return errors.New("a queue with --checkpoint needs --joblog, because only --resume continues its jobs")
	case q.list != "" && len(args)+len(q.files) > 0:
		return errors.New("--file has whole commands; for the arguments of one command, use -a")
	case q.jobs > queue.MaxRunning:
		return fmt.Errorf("--jobs %d: want at most %d", q.jobs, queue.MaxRunning)
	}
	return nil
}

func (a *app) runQueue(ctx context.Context, q queueOptions, w wish, s savingOptions, args []string) error {
	if err := q.check(w, s, args); err != nil {
		return console.ExitWith(console.ExitNotStarted, err) // not ExitUsage: for a queue, status 2 means two failed jobs
	}
	jobs, err := a.readJobs(q, args)
	if err != nil {
		return console.ExitWith(console.ExitNotStarted, err)
	}
	o := queue.Options{Log: q.joblog, Resume: q.resume, ResumeFailed: q.resumeFailed, Checkpoints: s.dir, Saved: a.forJob(s)}
	if q.dryRun {
		if err := queue.List(a.Out, jobs, o); err != nil {
			return console.ExitWith(console.ExitNotStarted, err)
		}
		return nil
	}
	ctx, stop := signal.NotifyContext(ctx, queueSignals()...)
	defer stop()
	// Catch SIGPIPE: a write to a closed pipe then returns EPIPE, and the queue can end its jobs.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	defer signal.Reset(syscall.SIGPIPE)
	line := &progressLine{to: a.Err, width: widthOf(a.Err), always: q.progress}
	if isPipe(a.Out) { // no progress line: the reader of the pipe may write to the same terminal
		line.width = 0
	}
	_, o.Env, _ = prepared("/bin/sh", []string{"sh"}, os.Environ(), w.portable)
	o.Stdout, o.Stderr, o.Progress = line.before(a.Out), line.before(a.Err), line.show
	if o.Room = func([]int) int { return int(q.jobs) }; q.jobs == 0 {
		o.Room = a.clusterRoom(ctx, o.Stderr)
	}
	failed, err := queue.Run(ctx, jobs, o)
	line.erase()
	for _, f := range failed {
		fmt.Fprintf(a.Err, "mosixctl: job %d failed with %s: %s\n", f.Seq, f.Outcome(), console.Printable(f.Command))
	}
	switch {
	case errors.Is(err, context.Canceled) && q.joblog != "":
		return console.ExitWith(128+int(syscall.SIGINT), errors.New("interrupted; --resume runs the remaining jobs, and prints only the remaining output (append it with >>)"))
	case errors.Is(err, context.Canceled):
		return console.ExitWith(128+int(syscall.SIGINT), errors.New("interrupted; output that waited for earlier jobs is lost, because there is no --joblog"))
	case errors.Is(err, syscall.EPIPE):
		return console.ExitWith(128+int(syscall.SIGPIPE), nil)
	case err != nil:
		return console.ExitWith(console.ExitNotStarted, err)
	}
	return console.ExitWith(min(len(failed), 101), nil)
}

// queueSignals returns the signals that end a queue. Under nohup, SIGHUP is not one of them.
func queueSignals() []os.Signal {
	return slices.DeleteFunc([]os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}, signal.Ignored)
}

// readJobs reads all inputs of a queue.
func (a *app) readJobs(q queueOptions, args []string) (*queue.Jobs, error) {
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
		if lists[i], err = s.Read(a.In, q.null); err != nil {
			return nil, err
		}
	}
	return queue.NewJobs(command, lists)
}

// clusterRoom returns a function for queue.Options.Room that asks the agent at most twice a second.
func (a *app) clusterRoom(ctx context.Context, warnings io.Writer) func(groups []int) int {
	var room queue.Room
	var asked time.Time
	limit, warned := runtime.NumCPU(), false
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
			limit, warned = min(limit, runtime.NumCPU()), true
			return limit
		}
		hosts := map[int]id.Node{} // host of each process group that is away
		for _, p := range ps.Processes {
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
