package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue"
	"mosix/internal/id"
	"mosix/internal/require"
	"mosix/node/api"
)

func (a *app) runCommand() *cobra.Command {
	var w wish
	var q queueOptions
	var s savingOptions
	c := &cobra.Command{
		Use:   "run [--on NODE|home|best] [--select CONDITION] [--order NUMBERS] [--portable] [--wide] -- COMMAND [ARGUMENT]...",
		Short: "Run a command on another node, or many commands through a queue",
		Long: `Start a command here, and move it to another node as soon as it runs. mosixctl executes the
command in its own process, so the PID, terminal, job control, signals and exit status are the
command's own. If it may not move, it continues here, and standard error has the reasons.

Without --on, the balancing policy chooses the first node. It considers how much CPU time earlier
processes of the same program used. Later the balancer may move the command again. With --on home
the command starts here, and only the balancer moves it.

Children start here. With --on NODE, --select or --order, a child follows to the command's node within
a second after it has used 50 ms of CPU time.

--select is a condition that a node must meet, now and for later moves, also of the command's
children. --order chooses the first node among those: the one with the smallest value. Both can use:
  ` + strings.Join(require.Names(), ", ") + ` (mem is free memory)
and the external indices of the nodes. Conditions can also use name, feature("avx512f") and
tag("lab"). Sizes may have units, such as 8GiB.

--portable lets the command move to processors of another vendor, or with other features, where the last
bits of its results can differ; mosixctl explain says when it is needed. It makes the C library,
OpenSSL, OpenBLAS, NumPy, MKL, oneDNN, PyTorch, Node.js, .NET, Go and Java use only instructions
that every processor with AVX2 has. For Go and Java this works only if COMMAND is the program itself,
not a script or a job of a queue. If a program uses other instructions all the same, it comes home
when a node lacks them.

` + wideHelp + "\n\n" + protectHelp + `

Exit status: the command's own; 125 if mosixctl failed before it started the command, 126 if the
command cannot be executed, 127 if it was not found.

` + savingHelp + "\n\n" + queueHelp,
		Example: `  mosixctl run --on n2 -- make -j4
  mosixctl run -- ./simulate --steps 1e9
  mosixctl run --wide -- ./build.sh
  mosixctl run --portable -- ./simulate
  mosixctl run --select 'cpus >= 4 && mem >= 8GiB && feature("avx512f") && tag("lab")' --order 'load, -mem' -- ./simulate
  mosixctl run --checkpoint 10m --dir ~/saved -- ./simulate
  mosixctl run --queue ./simulate --seed {} ::: 1 2 3 4
  mosixctl run --queue --detach ./simulate --seed {} ::: $(seq 200)
  mosixctl run --protect off --queue ./render {} ::: *.scene
  mosixctl run --file commands.txt --joblog jobs.log --resume`,
		Args: func(c *cobra.Command, args []string) error {
			if q.wanted() {
				return queueUsage(q.check(w, s, args)) // args may be empty: the commands may come from a file
			}
			return cobra.MinimumNArgs(1)(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if err := s.check(c); err != nil {
				return console.ExitWith(console.ExitNotStarted, err)
			}
			if q.wanted() {
				q.line = flagsOf(c, a.Line, args)
				return a.runQueue(c.Context(), q, w, s, args)
			}
			if s.period > 0 {
				return a.runSaved(c.Context(), s, w, args)
			}
			if i := slices.IndexFunc(args, queue.IsMark); i >= 0 && !slices.ContainsFunc(args[:i], readsMarks) {
				fmt.Fprintf(a.Err, "mosixctl: the command runs once, with %s as an argument; to run it for each input, put --queue before it\n", args[i])
			}
			return a.become(c.Context(), w, args)
		},
	}
	c.Flags().SetInterspersed(false)
	q.addFlags(c)
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if err = adviseOnFlag(err); q.isQueueLine(c, a.Line) {
			return queueUsage(err)
		}
		return err
	})
	s.addFlags(c)
	c.Flags().StringVar(&w.on, "on", "", "name of the node, "+api.ToHome+" or "+api.ToBest)
	c.Flags().StringVar(&w.sel, "select", "", "condition that a node must meet")
	c.Flags().StringVar(&w.order, "order", "", "choose the node with the smallest of these numbers, such as 'load, -mem'")
	c.Flags().BoolVar(&w.portable, "portable", false, "let it move to other kinds of processors, where results can differ")
	c.MarkFlagsMutuallyExclusive("on", "select")
	c.MarkFlagsMutuallyExclusive("on", "order")
	a.addStay(c, &w, &q)
	a.addProtect(c, &q)
	a.addWide(c, &w, &q, &s)
	c.Flags().BoolVar(&w.allowPrivileged, "allow-privileged", false, "also move a process of root (root only); the other node can then act here with its rights")
	_ = c.RegisterFlagCompletionFunc("on", func(c *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return append(a.completeNodes(c), api.ToHome, api.ToBest), cobra.ShellCompDirectiveNoFileComp
	}) // fails only if the flag does not exist
	return c
}

// readsMarks reports whether a word of a command names a program that understands ::: itself.
func readsMarks(word string) bool {
	return slices.Contains([]string{"parallel", "mosixctl"}, filepath.Base(word))
}

// wish has the flags of mosixctl run that say where and how the command may move.
type wish struct {
	on, sel, order  string
	allowPrivileged bool
	portable        bool
}

// choosesNode reports whether the user chooses the node. Otherwise the policy does.
func (w wish) choosesNode() bool { return w.on != "" || w.sel != "" || w.order != "" }

// become replaces mosixctl by the command with execve, and returns only if that fails. The hidden
// command run-mover asks the agent for the move. The mover must not be a child of this process,
// because the command would then have a child that it never started.
func (a *app) become(ctx context.Context, w wish, args []string) error {
	path, err := lookUp(args[0])
	if err != nil {
		return err
	}
	name := args[0]
	args, env, cannot := prepared(path, args, os.Environ(), w.portable)
	a.sayLimits(name, cannot)
	on := w.on
	if on == "" {
		if on, err = a.placed(ctx, w, path, args); err != nil {
			return console.ExitWith(console.ExitNotStarted, fmt.Errorf("run: %w", err))
		}
	} else if on != api.ToHome {
		if on, err = a.checkTarget(ctx, on); err == nil && on != api.ToHome && on != api.ToBest {
			_, err = a.Client().Place(ctx, api.PlaceRequest{PID: id.HomePID(os.Getpid()), On: on})
		}
		if err != nil {
			return console.ExitWith(console.ExitNotStarted, fmt.Errorf("run --on %s: %w", w.on, err))
		}
	}
	if on == api.ToHome {
		return notExecuted(path, syscall.Exec(path, args, env))
	}
	r, gate, err := os.Pipe() // execve closes gate, and the mover then reads EOF
	if err != nil {
		return console.ExitWith(console.ExitNotStarted, fmt.Errorf("run: %w", err))
	}
	if err := a.startMover(journey{id.HomePID(os.Getpid()), on, args[0], w.allowPrivileged, w.choosesNode()}, r); err != nil {
		return console.ExitWith(console.ExitNotStarted, fmt.Errorf("run: start the process that asks for the move: %w", err))
	}
	err = syscall.Exec(path, args, env)
	_, _ = gate.Write([]byte{'x'}) // tells the mover that execve failed; fails only if the mover has ended
	return notExecuted(path, err)
}

// lookUp finds a program, as a shell would.
func lookUp(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return "", console.ExitWith(console.ExitNotExecutable, fmt.Errorf("run %s: %w", name, err))
	case err != nil && !errors.Is(err, exec.ErrDot):
		return "", console.ExitWith(console.ExitNotFound, fmt.Errorf("run: %w", err))
	}
	return path, nil
}

// placed asks the agent on which node the command starts. If no agent answers and the user has set
// neither --select nor --order, it returns api.ToHome.
func (a *app) placed(ctx context.Context, w wish, path string, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	if file, err := filepath.EvalSymlinks(path); err == nil {
		path = file
	}
	for i, size := 0, 0; i < len(args); i++ { // the agent limits the size of a request
		if size += len(args[i]) + 1; size > 4096 {
			args = args[:i]
		}
	}
	p, err := a.Client().Place(ctx, api.PlaceRequest{PID: id.HomePID(os.Getpid()), Program: path, Args: args, Select: w.sel, Order: w.order})
	switch {
	case err != nil && w.sel == "" && w.order == "":
		return api.ToHome, nil
	case err != nil:
		return "", err
	case p.To == "":
		return api.ToHome, nil
	}
	return string(p.To), nil
}

func notExecuted(path string, err error) error {
	code := console.ExitNotExecutable
	if errors.Is(err, fs.ErrNotExist) {
		code = console.ExitNotFound
	}
	return console.ExitWith(code, fmt.Errorf("run %s: %w", path, err))
}

// joinPatience is how long run waits for a node that is unknown to the agent or not alive. Such a
// node may have just joined.
const joinPatience = 1500 * time.Millisecond

// checkTarget returns the name of the node that the flag --on means. It fails if that node is
// unknown or not alive. The command is then not started.
func (a *app) checkTarget(ctx context.Context, on string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		st, err := a.Client().Status(ctx)
		if err != nil || on == api.ToBest {
			return on, err
		}
		i := api.FindNode(st.Nodes, on)
		switch {
		case i >= 0 && st.Nodes[i].Self:
			return api.ToHome, nil
		case i >= 0 && st.Nodes[i].State == api.NodeAlive:
			return string(st.Nodes[i].Name), nil
		case time.Since(began) < joinPatience:
		case i < 0:
			return on, errors.New("no such node; mosixctl status lists all nodes")
		default:
			return on, fmt.Errorf("that node is %s; mosixctl status lists all nodes", st.Nodes[i].State)
		}
	}
}
