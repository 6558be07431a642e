// Command everyday measures how much faster ordinary parallel work runs on several nodes than on one, with
// the defaults of mosixd. It prints a Markdown table. It exits with 1 if an output differs, and with 2 if a
// job cannot be tried.
//
// A job is a bash file in jobs. Its line "# needs:" names Debian packages. Its function prepare makes the
// input, work is timed, and result prints what must be equal. "scaled N" prints N times the scale.
package main

import (
	"context"
	"embed"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"mosix/lab/link"
	"mosix/test/cluster"
)

//go:embed jobs
var builtIn embed.FS

func main() {
	rows, err := measureAll()
	if len(rows) > 0 {
		printTable(os.Stdout, rows)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "everyday:", err)
	}
	switch {
	case slices.ContainsFunc(rows, row.wrong), errors.Is(err, errWrong):
		os.Exit(1)
	case err != nil:
		os.Exit(2)
	}
}

// measureAll measures what the command line selects. A job that cannot be tried does not stop the others.
func measureAll() (rows []row, err error) {
	var b bench
	dir := flag.String("jobs", "", "directory with other jobs")
	setups := flag.String("setups", "gige+"+pinned,
		"links to measure, on three nodes with quotas and free agents; with +"+pinned+", on two nodes with one real processor each, which the agent shares;\n"+
			"with +"+charged+", each agent is inside the quota of its node; with +"+bare+", the nodes are no desktops")
	picture := flag.String("picture", "", "SVG file for a chart of the table")
	seed := flag.Uint64("seed", 1, "seed for -kill and -restart")
	restart := flag.Bool("restart", false, "measure nothing, but save each job at random moments, and restart it")
	flag.StringVar(&b.restartFlags, "restart-flags", "", `flags of restart for -restart, such as "--strict"`)
	flag.StringVar(&b.saveFlags, "save-flags", "", `flags of checkpoint for -restart, such as "--with ."`)
	flag.IntVar(&b.runs, "runs", 3, "runs of each job in each setup")
	flag.Float64Var(&b.scale, "scale", 1, "factor for the work of each job")
	flag.BoolVar(&b.reuse, "reuse", false, "compare with the last run without mosix in the directory of -keep")
	flag.BoolVar(&b.kill, "kill", false, "kill a host with guests at a random moment of each run")
	flag.StringVar(&b.keep, "keep", "", "directory for inputs, logs and metrics")
	flag.StringVar(&b.logLevel, "log-level", "", "log level of the agents")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: everyday [flags] [JOB...]")
		flag.PrintDefaults()
	}
	flag.Parse()
	if b.runs < 1 || !(b.scale > 0) {
		return nil, errors.New("want -runs and -scale above 0")
	}
	b.setups, b.random = strings.Split(*setups, ","), rand.New(rand.NewPCG(*seed, 0))
	for _, setup := range b.setups {
		name, extra, _ := strings.Cut(setup, "+")
		if _, err := link.Profile(name); err != nil {
			return nil, err
		} else if !slices.Contains([]string{"", pinned, charged, bare}, extra) {
			return nil, fmt.Errorf("setup %s: want +%s, +%s or +%s behind the link", setup, pinned, charged, bare)
		}
	}
	jobs, err := readJobs(*dir, flag.Args())
	if err != nil {
		return nil, err
	}
	if b.keep == "" {
		if b.keep, err = os.MkdirTemp("", "mosix-everyday-"); err != nil {
			return nil, err
		}
		defer func() {
			if slices.ContainsFunc(rows, row.wrong) {
				fmt.Fprintln(os.Stderr, "everyday: the logs stay in", b.keep)
			} else {
				err = errors.Join(err, os.RemoveAll(b.keep))
			}
		}()
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	defer cluster.RemovePrograms()
	for _, j := range jobs {
		var r row
		var failed error
		if *restart {
			failed = b.restart(ctx, j)
		} else if r, failed = b.measure(ctx, j); failed == nil {
			rows = append(rows, r)
		}
		if ctx.Err() != nil {
			return rows, errors.New("interrupted")
		}
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("job %s, which needs %s: %w", j.name, j.needs(), failed))
		}
	}
	if *picture != "" && len(rows) > 0 {
		err = errors.Join(err, draw(*picture, rows))
	}
	return rows, err
}

// job is a file of the directory jobs.
type job struct{ name, text string }

func (j job) needs() string {
	_, rest, _ := strings.Cut(j.text, "# needs: ")
	line, _, _ := strings.Cut(rest, "\n")
	return line
}

// readJobs reads the named jobs, or all. If dir is "", they are the built-in ones.
func readJobs(dir string, names []string) (jobs []job, err error) {
	files := os.DirFS(dir)
	if dir == "" {
		files, err = fs.Sub(builtIn, "jobs")
	}
	if err == nil && len(names) == 0 {
		names, err = fs.Glob(files, "*")
	}
	for _, name := range names {
		text, err := fs.ReadFile(files, name)
		if err != nil {
			return nil, fmt.Errorf("there is no such job: %w", err)
		}
		jobs = append(jobs, job{name, string(text)})
	}
	if err == nil && len(jobs) == 0 {
		err = fmt.Errorf("there are no jobs in %s", dir)
	}
	return jobs, err
}
