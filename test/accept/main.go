// Command accept runs the acceptance checks and prints a table: what was checked, what was
// measured, passed or not. Its one invariant: a check passes only by what real commands have just
// done in a real lab. A check that could not run has not passed.
//
// Time limits are here and not in the tests. The tests of this folder run the same checks in a
// smaller size and without time limits, as part of make test.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mosix/test/cluster"
	"mosix/test/workloads"
)

// check is one line of the table.
type check struct {
	number int
	what   string
	run    func(*bench) (figures string, err error)
}

// checks lists all of them.
func checks() []check {
	return []check{
		{1, "the demo spreads nine programs by itself, each output as ever", demo},
		{2, "all tests pass", tests},
		{3, "every workload prints the same wherever it runs", everyWorkload},
		{4, "jobs of a shell in a terminal", jobs},
		{5, "crashes and cuts at every step of a move", crashes},
		{6, "a guest sees its home and gets nothing of its host", worlds},
		{7, "nine equal processes on three half processors", spread},
		{8, "freeze and total time", speed},
		{9, "explain says why not, and disturbs nobody", explain},
		{10, "every case of conformance, at home, away and on the move", conform},
		{11, "broken rows of the system-call table are noticed", mutations},
		{12, "real software prints the same while all of it is moved about", realSoftware},
		{13, "clients of an X server draw on while they move", x11},
		{14, "a soak: nothing differs, nothing is left behind", soak},
		{15, "the owner of a machine comes back, and its guests go", ownerReturns},
		{16, "who grows too large goes before the kernel kills anything", usher},
		{17, "jobs spread over unequal nodes about as in the simulator", unequal},
		{18, "the simulator keeps the laws of queues and of ages", laws},
		{19, "ten thousand nodes are played faster than the clock", largeCluster},
		{20, "every bench has all figures, and its programs get the right data", benches},
		{21, "random scripts get the same results moved and unmoved", judge},
		{22, "on a slow link, the owner has processors and memory back at once", ownerGetsAll},
		{23, "jobs survive 500 kills and cuts of their host", randomKills},
		{24, "deaths at every step of a copy and of a takeover", copyCrashes},
		{25, "real software gives the same results after its host is killed", softwareSurvives},
		{26, "a large guest runs at home 10 s after a power cut", recovery},
		{27, "held output breaks no everyday use of a large guest", habits},
		{28, "Debian with systemd: unit, limits, sleep and a power cut", realSystem},
		{29, "an agent dies before each ptrace request of a move, a copy or a takeover", ptraceCrashes},
		{30, "real software is saved, killed, and restarted on another node", softwareRestarts},
		{31, "the manual's script installs and upgrades three machines with systemd", unattended},
	}
}

// bench has what all checks need.
type bench struct {
	ctx      context.Context
	full     bool           // full sizes and time limits; otherwise small sizes without time limits
	match    *regexp.Regexp // runs only the crashes, programs, kinds and habits whose name matches; nil: all
	policy   string         // balancing policy of the agents in check 7; empty: their default
	programs *workloads.Programs
	progress func(format string, args ...any)
}

// limit returns an error if got exceeds most and time limits apply.
func (b *bench) limit(what string, got, most time.Duration) error {
	if b.full && got > most {
		return fmt.Errorf("%s took %.2f s, the limit is %.2f s", what, got.Seconds(), most.Seconds())
	}
	return nil
}

// build builds programs of test/workloads.
func (b *bench) build(names ...string) ([]string, error) {
	var files []string
	for _, n := range names {
		f, err := b.programs.Build(n)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

// command runs a program in the root directory of the sources and returns its output. An error
// contains the last lines.
func (b *bench) command(env []string, name string, args ...string) (string, time.Duration, error) {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return "", 0, err
	}
	c := exec.CommandContext(b.ctx, name, args...)
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGINT) }
	c.WaitDelay = 20 * time.Second
	c.Dir = root
	c.Env = append(os.Environ(), env...)
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	began := time.Now()
	err = c.Run()
	took := time.Since(began)
	if err != nil {
		kept := filepath.Join(os.TempDir(), fmt.Sprintf("mosix-accept-%s-%d.log", filepath.Base(name), os.Getpid()))
		err = errors.Join(fmt.Errorf("%s %s: %w; the whole output is in %s, its last lines:\n%s", name, strings.Join(args, " "), err, kept, tail(out.String(), 25)),
			os.WriteFile(kept, out.Bytes(), 0o600))
	}
	return out.String(), took, err
}

func tail(s string, lines int) string {
	l := strings.Split(strings.TrimRight(s, "\n"), "\n")
	return strings.Join(l[max(0, len(l)-lines):], "\n")
}

func main() {
	only := flag.String("only", "", "numbers of the checks to run, such as 4,6")
	quick := flag.Bool("quick", false, "small sizes, no time limits")
	match := flag.String("match", "", "run only those crashes (checks 5, 24), programs (12, 25), kinds (14) and habits (27) whose name matches this regular expression, such as \"out, source-after-park: the link is cut\"")
	policy := flag.String("policy", "", "balancing policy of the agents in check 7 (default: that of the agents)")
	flag.Parse()
	if err := run(*only, *quick, *match, *policy); err != nil {
		fmt.Fprintln(os.Stderr, "accept:", err)
		os.Exit(1)
	}
}

func run(only string, quick bool, match, policy string) error {
	if os.Geteuid() != 0 {
		return errors.New("the lab needs root: run it again with sudo")
	}
	wanted, err := numbers(only)
	if err != nil {
		return err
	}
	some, err := regexp.Compile(match)
	if err != nil {
		return fmt.Errorf("-match: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	dir, err := os.MkdirTemp("", "mosix-accept-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	defer cluster.RemovePrograms()
	b := &bench{ctx: ctx, full: !quick, match: some, policy: policy, programs: workloads.NewPrograms(dir), progress: func(format string, args ...any) {
		fmt.Printf("    "+format+"\n", args...)
	}}

	var table strings.Builder
	failed := 0
	for _, c := range checks() {
		if len(wanted) > 0 && !slices.Contains(wanted, c.number) {
			continue
		}
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
		fmt.Printf("%d  %s\n", c.number, c.what)
		began := time.Now()
		figures, err := c.run(b)
		verdict := "pass"
		if err != nil {
			verdict, failed = "FAIL", failed+1
			fmt.Printf("    %v\n", err)
			figures = strings.TrimPrefix(figures+"; "+firstLine(err.Error()), "; ")
		}
		fmt.Printf("    %s after %.0f s: %s\n", verdict, time.Since(began).Seconds(), figures)
		fmt.Fprintf(&table, "%d  %-4s  %6.1f s  %-62s  %s\n", c.number, verdict, time.Since(began).Seconds(), c.what, figures)
	}
	fmt.Printf("\n%s", table.String())
	if failed > 0 {
		return fmt.Errorf("%d checks failed", failed)
	}
	return nil
}

func firstLine(s string) string {
	s, _, _ = strings.Cut(s, "\n")
	return s
}

func numbers(s string) ([]int, error) {
	var out []int
	for _, f := range strings.FieldsFunc(s, func(r rune) bool { return r == ',' || r == ' ' }) {
		n, err := strconv.Atoi(f)
		if err != nil || n < 1 || n > len(checks()) {
			return nil, fmt.Errorf("-only %s: want numbers from 1 to %d", s, len(checks()))
		}
		out = append(out, n)
	}
	return out, nil
}
