package cli

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/queue/record"
)

// parsed is a flag whose text a function turns into a value.
type parsed[T any] struct {
	to    *T
	parse func(string) (T, error)
}

func (p parsed[T]) String() string { return "" }
func (p parsed[T]) Type() string   { return "string" }
func (p parsed[T]) Set(s string) (err error) {
	*p.to, err = p.parse(s)
	return err
}

// queueOptions has the flags with which mosixctl run starts a queue.
type queueOptions struct {
	flags *pflag.FlagSet

	width                                        queue.Width
	halt                                         queue.Halt
	timeout                                      queue.Timeout
	form                                         queue.Form
	retries, perJob                              uint
	tag, bar                                     bool
	files                                        []string
	list, joblog                                 string
	null, resume, resumeFailed, dryRun, progress bool

	detach bool
	record string   // the directory of the detached queue that this process runs
	line   []string // the arguments of mosixctl before the command
}

func (q *queueOptions) addFlags(c *cobra.Command) {
	f := pflag.NewFlagSet("queue", pflag.ContinueOnError)
	f.Bool("queue", false, "run COMMAND once for each input")
	f.BoolVar(&q.detach, "detach", false, "queue: run in the background, also after the logout; see mosixctl jobs")
	f.StringVar(&q.record, record.Flag, "", "run the queue in this directory (used by --detach)")
	f.Lookup(record.Flag).Hidden = true
	f.VarP(parsed[queue.Width]{&q.width, queue.ParseWidth}, "jobs", "j", "queue: run `N` jobs at once (default, or 0: as many as the cluster has room for; 50% and -1 count from that)")
	f.VarP(parsed[queue.Width]{&q.width, queue.ParseWidth}, "max-procs", "P", "queue: the same as -j `N`, as in xargs")
	f.StringArrayVarP(&q.files, "arg-file", "a", nil, "queue: take the inputs from this `FILE`; - is standard input")
	f.StringVar(&q.list, "file", "", "queue: run the commands in this `FILE`, one in each line")
	f.BoolVarP(&q.null, "null", "0", false, "queue: inputs end with a zero byte, as from find -print0")
	f.StringVar(&q.joblog, "joblog", "", "queue: list finished jobs in this `FILE`, as GNU parallel does")
	f.BoolVar(&q.resume, "resume", false, "queue: skip the jobs that are in the job log")
	f.BoolVar(&q.resumeFailed, "resume-failed", false, "queue: skip only the jobs that have succeeded")
	f.BoolVar(&q.dryRun, "dry-run", false, "queue: only print the commands")
	f.BoolVar(&q.progress, "progress", false, "queue: show the progress also if standard error is not a terminal")
	f.BoolVar(&q.bar, "bar", false, "queue: like --progress, with a bar")
	f.BoolVar(&q.tag, "tag", false, "queue: begin each line of output with the inputs of its job and a tab")
	f.UintVar(&q.retries, "retries", 0, "queue: run a job that fails up to `N` times in all")
	f.Var(parsed[queue.Halt]{&q.halt, queue.ParseHalt}, "halt", "queue: end early on this `CONDITION`, such as now,fail=1 or soon,fail=20%")
	f.Var(parsed[queue.Timeout]{&q.timeout, queue.ParseTimeout}, "timeout", "queue: end a job after this `TIME`: seconds, 1h30m, or 200% of the median")
	f.VarP(parsed[*regexp.Regexp]{&q.form.Columns, regexp.Compile}, "colsep", "C", "queue: split each input at this `REGEXP` into {1}, {2} and so on")
	f.UintVarP(&q.perJob, "max-args", "n", 1, "queue: give each job `N` inputs")
	f.StringVarP(&q.form.Replace, "replace", "I", "", "queue: this `TEXT` stands for the input, in place of {}")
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
	case q.joblog == "-", strings.HasPrefix(q.joblog, "+"):
		return fmt.Errorf("the queue lacks --joblog %s of GNU parallel: name a plain file, and continue it with --resume; for a file of this name, write ./%[1]s", q.joblog)
	case w != wish{portable: w.portable}:
		return errors.New("the balancer places the jobs of a queue, so --on, --select, --order and --allow-privileged do not apply; rules for commands do")
	case (q.resume || q.resumeFailed) && q.joblog == "" && q.record == "":
		return errors.New("to resume, name the log of the earlier run with --joblog")
	case s.dir != "" && q.joblog == "":
		return errors.New("a queue with --checkpoint needs --joblog, because only --resume continues its jobs")
	case s.with != "":
		return errors.New("a queue lacks --with, because the restart of one job would take back the files of the others")
	case q.list != "" && len(args)+len(q.files) > 0:
		return errors.New("--file has whole commands; for the arguments of one command, use -a")
	case q.flags.Changed("replace") && q.form.Replace == "", strings.ContainsAny(q.form.Replace, "' \t\n"):
		return fmt.Errorf("-I %q: want a text without spaces and single quotes, such as @@", q.form.Replace)
	case q.form.Columns != nil && q.form.Columns.MatchString(""):
		return fmt.Errorf("--colsep '%s' would split between all letters: it is a regular expression, so write '\\|' for |", q.form.Columns)
	case q.perJob > queue.MaxJobs, q.retries > queue.MaxJobs:
		return fmt.Errorf("-n and --retries can be at most %d", queue.MaxJobs)
	}
	return nil
}

// flagsOf returns the words of line that precede args, without the "--" that ends the flags.
func flagsOf(c *cobra.Command, line, args []string) []string {
	n := len(line) - len(args)
	if c.ArgsLenAtDash() == 0 {
		n--
	}
	return line[:n]
}

// isQueueLine reports whether the words of a command line that cannot be parsed ask for a queue.
func (q queueOptions) isQueueLine(c *cobra.Command, line []string) bool {
	words := line[slices.Index(line, c.Name())+1:]
	for i := 0; i < len(words) && len(words[i]) > 1 && words[i][0] == '-' && words[i] != "--"; i++ {
		name, _, hasValue := strings.Cut(words[i][2:], "=")
		f := c.Flags().Lookup(name)
		if words[i][1] != '-' {
			f = c.Flags().ShorthandLookup(words[i][1:2])
		}
		switch {
		case f == nil:
		case q.flags.Lookup(f.Name) != nil:
			return true
		case f.NoOptDefVal == "" && !hasValue:
			i++
		}
	}
	i := slices.IndexFunc(words, queue.IsMark)
	return i >= 0 && !slices.ContainsFunc(words[:i], readsMarks)
}

// queueUsage returns an error about the command line of a queue. Its status is not ExitUsage: for a
// queue, status 2 means two failed jobs.
func queueUsage(err error) error {
	if err == nil {
		return nil
	}
	return console.ExitWith(console.ExitNotStarted, err)
}
