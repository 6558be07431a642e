// Command programs checks the table in docs/programs.md with the real programs. Its one invariant: a row
// that was not checked makes it fail.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

const (
	// warm is the CPU time, in seconds, after which a program has started.
	warm = 4
	// watch is how long it is measured at home, and then away.
	watch = 4 * time.Second
)

// shares has the range of outcome.share for each word of the column gains.
var shares = map[string][2]float64{"yes": {0.7, math.Inf(1)}, "little": {0.3, 0.9}, "no": {0, 0.3}}

var rowPattern = regexp.MustCompile(`(?m)^\| \[[^]]+\]\(\.\./(test/programs/testdata/([\w-]+)\.sh)\) \| ([^|]+) \| (\w+) \|`)

func main() {
	match := flag.String("match", "", "check only the scripts whose name matches this regular expression")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := checkAll(ctx, *match)
	stop()
	cluster.RemovePrograms()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func checkAll(ctx context.Context, match string) error {
	only, err := regexp.Compile(match)
	root, err2 := cluster.ModuleRoot()
	page, err3 := os.ReadFile(filepath.Join(root, "docs/programs.md"))
	if err := errors.Join(err, err2, err3); err != nil {
		return err
	}
	rows, wrong := 0, 0
	for _, row := range rowPattern.FindAllStringSubmatch(string(page), -1) {
		name, moves, gains := row[2], row[3], row[4]
		if !only.MatchString(name) || ctx.Err() != nil {
			continue
		}
		o, err := try(ctx, filepath.Join(root, row[1]))
		if err == nil && (o.moves != moves || o.share < shares[gains][0] || o.share >= shares[gains][1]) {
			err = fmt.Errorf("the table says: %s, gains %s", moves, gains)
		}
		fmt.Printf("%-12s %-11s %3.0f %% of its work at home  %s\n", name, o.moves, 100*o.share, o.why)
		if rows++; err != nil {
			wrong++
			fmt.Println("  FAIL:", err)
		}
	}
	if wrong > 0 || rows == 0 {
		return fmt.Errorf("%d of %d rows are wrong, or could not be checked", wrong, rows)
	}
	return ctx.Err()
}

// outcome is what became of a program that was sent away.
type outcome struct {
	moves string // a value of the table's second column
	why   string
	share float64 // its CPU time away, as a share of that at home
}

// try runs a script in a new lab, and moves its busiest process. A line "# needs: " names programs, and a
// line "# as: root" makes root run it. A line "# moves: " has the beginning of the command of that process.
func try(ctx context.Context, script string) (o outcome, err error) {
	text, err := os.ReadFile(script)
	if err != nil {
		return o, err
	}
	for _, needs := range regexp.MustCompile(`(?m)^# needs: (.*)`).FindAllSubmatch(text, -1) {
		for program := range strings.FieldsSeq(string(needs[1])) {
			if _, err := exec.LookPath(program); err != nil {
				return o, err
			}
		}
	}
	c, err := cluster.Up(lab.Options{Name: fmt.Sprint("programs-", os.Getpid()), Policy: "none", Protect: "on"})
	if err != nil {
		return o, err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	as := lab.As{User: lab.DefaultUser, Env: []string{"MORE=" + os.Getenv("PATH"), "LAB=" + c.Name(), "PODMAN=" + cluster.PodmanRun}}
	if strings.Contains(string(text), "# as: root\n") {
		as.User = "root"
	}
	cmd := c.CommandContext(ctx, "n1", as, "bash", "-ec", "PATH=$MORE:$PATH\n"+string(text))
	cmd.Stderr = os.Stderr
	if err := errors.Join(c.PreparePodman("n1"), cmd.Start()); err != nil {
		return o, err
	}
	var p api.Process
	_, part, _ := strings.Cut(string(text), "# moves: ")
	part, _, _ = strings.Cut(part, "\n")
	if _, ok := wait.Until(time.Minute, func() bool { p = busiest(c, part); return p.CPUSeconds > warm || ctx.Err() != nil }); !ok {
		return o, errors.New("no process computes")
	}
	return send(c, int(p.PID))
}

func busiest(c *cluster.Cluster, part string) api.Process {
	time.Sleep(500 * time.Millisecond)
	var list api.Processes
	err := c.Mosixctl("n1", cluster.Root, &list, "ps", "-a", "--json")
	list.Processes = slices.DeleteFunc(list.Processes, func(p api.Process) bool { return !strings.HasPrefix(p.Command, part) })
	if err != nil || len(list.Processes) == 0 {
		return api.Process{}
	}
	return slices.MaxFunc(list.Processes, func(a, b api.Process) int { return cmp.Compare(a.CPUSeconds, b.CPUSeconds) })
}

// work returns the CPU time that a process of this machine uses in the time watch.
func work(pid int) float64 {
	before := cluster.Measure(pid).CPU
	time.Sleep(watch)
	return (cluster.Measure(pid).CPU - before).Seconds()
}

func send(c *cluster.Cluster, pid int) (o outcome, err error) {
	original, err := c.HostPID("n1", pid)
	if err != nil {
		return o, err
	}
	atHome := work(original)
	r, err := c.Migrate("n1", cluster.Root, pid, "n2", "--alone")
	if err != nil || r.Result != api.ResultMoved {
		return outcome{moves: r.Result, why: r.Refusals.String() + r.Error}, err
	}
	guests, err := c.Guests("n2")
	if len(guests) == 1 {
		o.share = work(guests[0]) / atHome
	}
	if p, _ := c.Process("n1", pid); p.Where == "n2" {
		o.moves = "stays away"
		return o, err
	}
	o = outcome{moves: "comes home"}
	for _, m := range regexp.MustCompile(`\b(call|why|evidence)=.*`).FindAllString(c.Says(pid), 2) {
		o.why += m + " "
	}
	return o, err
}
