package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/wide"
	"mosix/cmd/mosixctl/wide/plan"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
	"mosix/node/api"
)

const wideHelp = `--wide lets the command start as many workers as the cluster has free processors (see mosixctl nproc).
It reaches nproc, make, ninja, cmake --build, cargo, GNU parallel, pytest -n auto, the pools of Python
3.13 and R's mclapply. Other programs can read $MOSIX_NPROC. A number that you have set wins, but a make
without -j becomes parallel. Builds follow the cluster, and hold back when this machine lacks memory.
Your shell replaces $(nproc) before mosixctl starts: leave -j$(nproc) out, or put it into a script.`

// jobserverName is the hidden command that serves the tokens of mosixctl run --wide.
const jobserverName = "run-jobserver"

func (a *app) nprocCommand() *cobra.Command {
	return a.JSONFlag(&cobra.Command{
		Use: "nproc", Short: "Print how many workers you can keep busy in the cluster now", Args: cobra.NoArgs,
		Long: `Print the number of free processors of this node, and of the nodes that take its processes. It is at
least 1. mosixctl run --wide gives this number to make, Python's pools and other tools.

If no agent answers, or if all your programs stay at home, print the number of this machine's
processors. Standard error then says why, and the exit status is still 0.`,
		Example: `  ./render --workers $(mosixctl nproc)`,
		RunE: func(c *cobra.Command, _ []string) error {
			count := wide.Count(c.Context(), a.Client())
			a.warnOfCount(count)
			return console.Show(a.App, count, nil, func(w api.Workers) error {
				_, err := fmt.Fprintln(a.Out, w.Workers)
				return err
			})
		},
	})
}

func (a *app) warnOfCount(w api.Workers) {
	if w.Warning != "" {
		fmt.Fprintln(a.Err, "mosixctl: warning:", console.Printable(w.Warning))
	}
}

// addWide adds --wide to mosixctl run. The flag changes the environment of this process, which then
// becomes the command.
func (a *app) addWide(c *cobra.Command, w *wish, q *queueOptions, s *savingOptions) {
	wanted := c.Flags().Bool("wide", false, "let make, pools and other tools start a worker for each free processor of the cluster")
	for _, other := range []string{"stay", "on", "select", "order"} {
		c.MarkFlagsMutuallyExclusive("wide", other)
	}
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if !*wanted {
			return run(c, args)
		}
		if q.wanted() {
			return console.ExitWith(console.ExitNotStarted, errors.New("run --wide takes one command; a queue fills the cluster without it"))
		}
		if err := a.widen(c.Context(), args, w.portable, s.period > 0); err != nil {
			return console.ExitWith(console.ExitNotStarted, fmt.Errorf("run --wide: %w", err))
		}
		w.on = api.ToHome // the command starts the workers, and they are born at home
		return run(c, args)
	}
}

// widen prepares this process for the command args. A command that is saved gets no jobserver.
func (a *app) widen(ctx context.Context, args []string, portable, saved bool) error {
	if portable { // further nodes count then, also for the jobserver
		if err := os.Setenv(eligible.PortableEnv, eligible.PortableLevel); err != nil {
			return err
		}
	}
	if outer, ok := wide.Current(); ok {
		if saved && outer.Dir != "" {
			return errors.New("a checkpoint cannot include the jobserver; start this job outside the other run --wide")
		}
		return outer.Enter()
	}
	o, err := a.wideOptions(ctx)
	if err != nil {
		return err
	}
	local := runtime.NumCPU()
	if o.Count > local && plan.AsksFor(args, local) {
		const hint = "mosixctl: the command asks for %s, but %d can run. If that is $(nproc), your shell has replaced it too early: use sh -c '...'\n"
		fmt.Fprintf(a.Err, hint, console.Count(local, "job"), o.Count)
	}
	r := wide.Run{Count: o.Count}
	if !saved {
		r.Dir, err = a.startJobserver(o)
		if err != nil {
			return fmt.Errorf("start the jobserver: %w", err)
		}
	}
	return r.Enter()
}

// wideOptions takes the count from the user's variable, or else from the agent.
func (a *app) wideOptions(ctx context.Context) (wide.Options, error) {
	w := wide.Count(ctx, a.Client())
	chosen := os.Getenv(wide.CountVariable)
	if chosen == "" {
		a.warnOfCount(w)
		return wide.Options{Count: max(w.Workers, w.Local), Local: w.Local, Fixed: w.Warning != ""}, nil
	}
	count, err := strconv.Atoi(chosen)
	if err != nil || count < 1 || count > queue.MaxRunning {
		return wide.Options{}, fmt.Errorf("%s=%q: want a number from 1 to %d", wide.CountVariable, chosen, queue.MaxRunning)
	}
	return wide.Options{Count: count, Local: w.Local, Fixed: true}, nil
}

// startJobserver returns the directory of a new jobserver for this process. As with startMover, the
// jobserver is neither a child of the command nor in its session.
func (a *app) startJobserver(o wide.Options) (dir string, err error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	shell := exec.Command("/bin/sh", "-c", `"$@" &`, "sh", self, "--socket", a.Socket, jobserverName,
		fmt.Sprint("--pid=", os.Getpid()), fmt.Sprint("--count=", o.Count), fmt.Sprint("--local=", o.Local), fmt.Sprint("--fixed=", o.Fixed))
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	var complaint strings.Builder
	shell.Stderr = &complaint
	out, err := shell.Output()
	if err == nil && len(out) == 0 {
		err = fmt.Errorf("it has ended: %s", strings.TrimSpace(complaint.String()))
	}
	return string(out), err
}

func (a *app) jobserverCommand() *cobra.Command {
	o := wide.Options{Ready: announceJobserver}
	c := &cobra.Command{
		Use: jobserverName, Short: "Serve the tokens of a build (used by run --wide)", Hidden: true, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, stop := console.Interruptible(c.Context())
			defer stop()
			signal.Ignore(syscall.SIGPIPE) // if mosixctl run has ended, the directory must still be removed
			o.Agent = a.Client()
			return wide.Serve(ctx, o)
		},
	}
	c.Flags().IntVar(&o.Command, "pid", 0, "the process of the command")
	c.Flags().IntVar(&o.Count, "count", 1, "the number of jobs at the start")
	c.Flags().IntVar(&o.Local, "local", 1, "the processors of this node")
	c.Flags().BoolVar(&o.Fixed, "fixed", false, "do not follow the cluster")
	return c
}

// announceJobserver prints dir, and then replaces all inherited descriptors by /dev/null. So the
// jobserver holds no pipe and no lock of the user's script.
func announceJobserver(dir string) error {
	if _, err := os.Stdout.WriteString(dir); err != nil {
		return err
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	fds, err := procfs.Default.FDNumbers(os.Getpid())
	for _, fd := range slices.Backward(fds) { // standard output comes late, because the command starts at its end
		flags, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(fd), syscall.F_GETFD, 0)
		if errno == 0 && flags&syscall.FD_CLOEXEC == 0 {
			err = errors.Join(err, syscall.Dup2(int(null.Fd()), fd))
		}
	}
	return err
}

// runWrapper runs the tool whose name mosixctl was started with. It returns an exit status if that fails.
func runWrapper(name string, args []string) int {
	err := notExecuted(name, wide.ExecTool(name, args))
	fmt.Fprintln(os.Stderr, "mosixctl:", err)
	return console.Status(err)
}
