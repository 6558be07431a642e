package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/control"
)

// makeReport is the output of bench make --json.
type makeReport struct {
	benchPlace
	Files   int        `json:"files"`
	Jobs    int        `json:"jobs"` // value of make -j
	Results []makeLine `json:"results"`
}

// makeLine summarizes the builds of one kind.
type makeLine struct {
	What          string  `json:"what"` // buildHome, buildMosix or buildDistcc
	Builds        int     `json:"builds"`
	MedianSeconds float64 `json:"median_seconds"`
	MaxSeconds    float64 `json:"max_seconds"`
	Moves         int     `json:"moves"` // moves away from this node during all builds
}

// Values of makeLine.What.
const (
	buildHome   = "home"   // no process leaves this node
	buildMosix  = "mosix"  // the balancer may move the compilers
	buildDistcc = "distcc" // no process moves; distcc distributes the compilations
)

// distccHosts is the environment variable with the machines that distcc uses.
const distccHosts = "DISTCC_HOSTS"

type benchMake struct {
	*app
	files, jobs, repeat int
	dir                 string
	reference           string // directory with the objects of the first build
}

func (a *app) benchMakeCommand() *cobra.Command {
	b := benchMake{app: a}
	c := a.JSONFlag(&cobra.Command{
		Use:   "make",
		Short: "Measure a build with make on this node and on the cluster",
		Long: `Compile generated C and C++ files with make, first on this node alone, then on the cluster, and
compare the objects. If distcc is installed and DISTCC_HOSTS is set, measure it too. Without a C++
compiler, all files are C.

The balancer decides what it moves. It never moves programs of root. If mosixd does not run on this
machine, make a lab of two nodes for this (needs root). They share the processors of the machine.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, stop := console.Interruptible(c.Context())
			defer stop()
			if b.files < 1 || b.files > 999 || b.jobs < 0 || b.repeat < 1 {
				return console.Usagef("--files %d, --jobs %d, --repeat %d: want 1 to 999 files, and at least one job and one build", b.files, b.jobs, b.repeat)
			}
			st, err := b.benchStatus(ctx)
			if errors.Is(err, control.ErrUnreachable) && os.Geteuid() == 0 {
				half := float64(runtime.NumCPU()) / 2
				return a.benchInLab(ctx, err, lab.Options{Nodes: 2, CPUs: []float64{half}}, sameCommand(c), startDistcc)
			}
			if err != nil {
				return err
			}
			if os.Geteuid() == 0 {
				return errors.New("the balancer leaves programs of root at home: run bench make as an ordinary user")
			}
			r, err := b.run(ctx, st)
			return console.Show(a.App, r, err, b.print)
		},
	})
	c.Flags().IntVar(&b.files, "files", 12, "number of files to compile")
	c.Flags().IntVar(&b.jobs, "jobs", 0, "number of compilers that run at once (default: two for each processor of the cluster)")
	c.Flags().IntVar(&b.repeat, "repeat", 3, "number of builds of each kind")
	return c
}

// startDistcc starts distccd on the other nodes of a lab, if it is installed.
func startDistcc(l *lab.Lab) (env []string, stop func(), err error) {
	stop = func() {}
	for _, program := range []string{"distcc", "distccd"} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, stop, nil
		}
	}
	hosts := "localhost/2"
	var cmds []*lab.Cmd
	for _, n := range l.Nodes()[1:] {
		c := l.Command(n.Name, lab.As{}, "distccd", "--no-detach", "--daemon", "--allow", l.Nodes()[0].Address, "--log-stderr", "--log-level", "error")
		if err := c.Start(); err != nil {
			return nil, stop, fmt.Errorf("start distccd: %w", err)
		}
		cmds = append(cmds, c)
		hosts += " " + n.Address + "/2"
	}
	return []string{distccHosts + "=" + hosts}, func() {
		for _, c := range cmds {
			_ = c.Signal(syscall.SIGTERM) // fails if distccd has ended
			_ = c.Wait()                  // distccd was killed, so its status does not matter
		}
	}, nil
}

func (b *benchMake) run(ctx context.Context, st api.Status) (r makeReport, err error) {
	if _, err := benchTarget(st, ""); err != nil {
		return r, err
	}
	cpus := 0.0
	var others []id.Node
	for _, n := range st.Nodes {
		if n.State == api.NodeAlive {
			cpus += math.Ceil(n.CPUs)
			others = append(others, n.Name)
		}
	}
	r = makeReport{benchPlace: placeOf(st, others...), Files: b.files, Jobs: cmp.Or(b.jobs, max(2, int(2*cpus)))}
	for _, program := range []string{"make", "cc"} {
		if _, err := exec.LookPath(program); err != nil {
			return r, fmt.Errorf("bench make needs make and a C compiler: %w", err)
		}
	}
	_, noCXX := exec.LookPath("c++")
	if b.dir, err = os.MkdirTemp("", "mosix-bench"); err != nil {
		return r, fmt.Errorf("make a directory for the build: %w", err)
	}
	defer os.RemoveAll(b.dir)
	if err := writeSources(b.dir, b.files, noCXX == nil); err != nil {
		return r, err
	}
	kinds := []string{buildHome, buildMosix}
	if _, err := exec.LookPath("distcc"); err == nil && os.Getenv(distccHosts) != "" {
		kinds = append(kinds, buildDistcc)
	}
	took, moves := map[string][]float64{}, map[string]int{}
	for round := range b.repeat {
		for _, kind := range kinds {
			fmt.Fprintf(b.Err, "build %d of %d: %s\n", round+1, b.repeat, kind)
			began := time.Now()
			err := b.build(ctx, kind, r.Jobs)
			if err != nil && kind == buildDistcc && ctx.Err() == nil {
				fmt.Fprintln(b.Err, "mosixctl: no figures for distcc:", err)
				kinds = kinds[:len(kinds)-1]
				break
			}
			if err != nil {
				return r, cmp.Or(context.Cause(ctx), err)
			}
			took[kind] = append(took[kind], time.Since(began).Seconds())
			n, err := b.moves(ctx, began)
			if err != nil {
				return r, err
			}
			moves[kind] += n
		}
	}
	for _, kind := range kinds {
		r.Results = append(r.Results, makeLine{kind, b.repeat, console.Median(took[kind]), slices.Max(took[kind]), moves[kind]})
	}
	return r, nil
}

// build compiles all files, and compares the objects with those of the first build.
func (b *benchMake) build(ctx context.Context, kind string, jobs int) error {
	out, err := os.MkdirTemp(b.dir, "objects")
	if err != nil {
		return err
	}
	args := []string{"--no-print-directory", "-s", "-C", b.dir, "-j" + strconv.Itoa(jobs), "OUT=" + out, "CC=cc", "CXX=c++"}
	if kind == buildDistcc {
		args = append(args, "CC=distcc cc", "CXX=distcc c++")
	}
	c := exec.CommandContext(ctx, "make", args...)
	c.Env = append(os.Environ(), "MAKEFLAGS=", "DISTCC_FALLBACK=0")      // a file that distcc cannot distribute is an error
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) } // make then ends its compilers
	c.WaitDelay = 10 * time.Second
	var said bytes.Buffer
	c.Stdout, c.Stderr = &said, &said
	start := c.Start
	if kind != buildMosix {
		start = func() error { return startUnmovable(c) }
	}
	if err := start(); err != nil {
		return fmt.Errorf("start make: %w", err)
	}
	if err := c.Wait(); err != nil {
		return fmt.Errorf("make failed: %w\n%s", err, bytes.TrimSpace(said.Bytes()))
	}
	if b.reference == "" {
		b.reference = out
		return nil
	}
	defer os.RemoveAll(out)
	return sameFiles(b.reference, out)
}

// startUnmovable starts c with the personality flag ADDR_LIMIT_3GB. mosix refuses to move such
// processes, so c and its descendants stay here. The flag has no other effect on a 64-bit program.
func startUnmovable(c *exec.Cmd) error {
	const limit3GB, ask = 0x8000000, 0xffffffff
	runtime.LockOSThread() // the child gets the personality of the thread that starts it
	defer runtime.UnlockOSThread()
	old, _, e := syscall.RawSyscall(syscall.SYS_PERSONALITY, ask, 0, 0)
	if e != 0 {
		return fmt.Errorf("read the personality: %w", e)
	}
	if _, _, e := syscall.RawSyscall(syscall.SYS_PERSONALITY, old|limit3GB, 0, 0); e != 0 {
		return fmt.Errorf("set the personality: %w", e)
	}
	defer syscall.RawSyscall(syscall.SYS_PERSONALITY, old, 0, 0)
	return c.Start()
}

// sameFiles returns an error if the directories a and b do not have the same files.
func sameFiles(a, b string) error {
	names := func(dir string) (out []string, err error) {
		err = fs.WalkDir(os.DirFS(dir), ".", func(p string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				out = append(out, p)
			}
			return err
		})
		return out, err
	}
	of, err := names(a)
	if err != nil {
		return err
	}
	got, err := names(b)
	if err != nil {
		return err
	}
	if !slices.Equal(of, got) {
		return fmt.Errorf("the builds made different objects: %s and %s", strings.Join(of, " "), strings.Join(got, " "))
	}
	for _, name := range of {
		x, err := os.ReadFile(filepath.Join(a, name))
		y, err2 := os.ReadFile(filepath.Join(b, name))
		if err := errors.Join(err, err2); err != nil {
			return err
		}
		if !bytes.Equal(x, y) {
			return fmt.Errorf("the object %s differs from that of the first build", name)
		}
	}
	return nil
}

// moves counts the successful moves from this home to other nodes that ended at the time began or
// later.
func (b *benchMake) moves(ctx context.Context, began time.Time) (n int, err error) {
	ms, err := b.Client().Moves(ctx)
	for _, m := range ms.Moves {
		if m.Result == api.ResultMoved && m.From == m.Home && m.EndedUnixMS >= began.UnixMilli() {
			n++
		}
	}
	return n, err
}

func (b *benchMake) print(r makeReport) error {
	t := console.Table{Columns: []console.Column{{Title: "BUILD"}, {Title: "TIME", Right: true}, {Title: "(MAX)", Right: true}, {Title: "OF HOME", Right: true}, {Title: "MOVES", Right: true}, {Title: "BUILDS", Right: true}}}
	for _, l := range r.Results {
		t.Add(l.What, console.HumanMS(1000*l.MedianSeconds), console.HumanMS(1000*l.MaxSeconds), fmt.Sprintf("%.0f%%", 100*l.MedianSeconds/r.Results[0].MedianSeconds),
			strconv.Itoa(l.Moves), strconv.Itoa(l.Builds))
	}
	fmt.Fprintf(b.Out, "make -j%d of %s, with equal objects; medians\n%s\n", r.Jobs, console.Count(r.Files, "file"), r.benchPlace)
	return t.Print(b.Out, b.Width)
}
