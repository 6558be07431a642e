// Package console has what the commands of mosixctl share: flags, exit statuses, tables and units.
// Its one invariant: with --json, standard output gets JSON even if the command fails.
package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/signal"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
	"mosix/node/control"
)

// App holds the common state of the commands.
type App struct {
	// ShellJobs has the first process of each job of the shell that the command line names; 0: no such job.
	ShellJobs map[string]int

	Socket string  // --socket
	Node   id.Node // --node
	JSON   bool    // --json
	In     io.Reader
	Out    io.Writer
	Err    io.Writer
	Width  int // columns of the terminal; 0: do not cut lines

	Line     []string // the arguments of mosixctl
	Answered bool     // JSON was printed to out

	mu     sync.Mutex
	Shared *control.Client // client for socket, made at the first use
}

// Run executes a command line, prints its error, and returns the exit status.
func (a *App) Run(root *cobra.Command, args []string) int {
	a.Line = args
	root.SetArgs(args)
	cmd, err := root.ExecuteC()
	err = plainUsage(cmd, err)
	told := HasMessage(err)
	if told {
		a.Complain(err)
	}
	code := status(err)
	switch {
	case told && code == ExitUsage:
		usage := cmd.UseLine()
		if cmd.HasSubCommands() {
			usage = cmd.CommandPath() + " COMMAND"
		}
		fmt.Fprintf(a.Err, "Usage: %s\nTry '%s --help'.\n", usage, cmd.CommandPath())
	case told && a.JSON && !a.Answered: // with --json, standard output always gets JSON
		_ = a.PrintJSON(api.Error{Error: err.Error()}) // if this fails, the exit status still reports err
	}
	return code
}

// Complain prints an error. Its text may come from another node, so control characters are
// replaced.
func (a *App) Complain(err error) {
	lines := strings.Split(strings.ReplaceAll(err.Error(), "\t", "    "), "\n")
	for i := range lines {
		lines[i] = Printable(lines[i])
	}
	fmt.Fprintln(a.Err, "mosixctl:", strings.Join(lines, "\n"))
}

var (
	wrongCount = regexp.MustCompile(`^(accepts|requires) (.*)(\d+) arg\(s\), (?:only )?received (\d+)$`)
	exclusive  = regexp.MustCompile(`^if any flags in the group .* \[(\S+) (\S+)\] were all set$`)
	noneWanted = regexp.MustCompile(`^unknown command ("[^"]*") for `)
)

// plainUsage rewrites errors of cobra about the number of arguments.
func plainUsage(cmd *cobra.Command, err error) error {
	var run runError
	if err == nil || errors.As(err, &run) {
		return err
	}
	name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	if m := wrongCount.FindStringSubmatch(err.Error()); m != nil {
		n, _ := strconv.Atoi(m[3]) // cannot fail: m[3] has only digits
		return fmt.Errorf("%s needs %s%s, and got %s", name, m[2], Count(n, "argument"), m[4])
	}
	if m := exclusive.FindStringSubmatch(err.Error()); m != nil {
		return fmt.Errorf("--%s and --%s cannot be used together", m[1], m[2])
	}
	if m := noneWanted.FindStringSubmatch(err.Error()); m != nil && !cmd.HasSubCommands() && name != "help" {
		return fmt.Errorf("%s takes no arguments, and got %s", name, m[1])
	}
	return err
}

// Root returns the command mosixctl with these subcommands.
func (a *App) Root(commands ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:   "mosixctl",
		Short: "Look at a mosix cluster and move processes in it",
		Long: `mosixctl talks to mosixd, the mosix agent of this machine. A running program can continue on
another node of the cluster. It keeps its PID, terminal, files, sockets and output.

Exit status: 0 done, 1 failed, 2 wrong command line, 3 refused (the process may not move and
was not touched), 4 mosixd does not answer. "mosixctl run" ends with the status of its command.`,
		SilenceUsage: true, SilenceErrors: true,
	}
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	root.PersistentFlags().StringVar(&a.Socket, "socket", api.Socket, "control socket of the agent")
	root.AddCommand(commands...)
	root.InitDefaultCompletionCmd()
	refuseUnknown(root)
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Args = func(_ *cobra.Command, args []string) error {
		c, rest, _ := root.Find(args)
		if c.HasSubCommands() {
			return cobra.NoArgs(c, rest)
		}
		return nil
	}
	markRun(root)
	return root
}

// refuseUnknown makes commands that only have subcommands fail if the subcommand does not exist.
// Cobra would print the help and succeed.
func refuseUnknown(c *cobra.Command) {
	for _, sub := range c.Commands() {
		refuseUnknown(sub)
	}
	if !c.HasSubCommands() || c.Runnable() {
		return
	}
	c.Args = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		meant := ""
		if c.SuggestionsMinimumDistance = 2; len(c.SuggestionsFor(args[0])) > 0 {
			meant = "; did you mean " + strings.Join(c.SuggestionsFor(args[0]), " or ") + "?"
		}
		return fmt.Errorf("unknown command %q for %q%s", args[0], c.CommandPath(), meant)
	}
	c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
}

// markRun makes c and its subcommands wrap their errors in runError. All other errors come from
// cobra, and are about the command line.
func markRun(c *cobra.Command) {
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error {
			if err := run(c, args); err != nil {
				return runError{err}
			}
			return nil
		}
	}
	for _, sub := range c.Commands() {
		markRun(sub)
	}
}

// JSONFlag adds the flag --json to c.
func (a *App) JSONFlag(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&a.JSON, "json", false, "print JSON for programs")
	return c
}

// Client returns the client that the whole command shares. Every client keeps its own connection
// open, and the agent limits the connections of each user.
func (a *App) Client() *control.Client {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.Shared == nil {
		a.Shared = control.NewClient(a.Socket)
	}
	return a.Shared.At(a.Node)
}

// PrintJSON writes v as JSON: indented on a terminal, otherwise in one line.
func (a *App) PrintJSON(v any) error {
	enc := json.NewEncoder(a.Out)
	enc.SetEscapeHTML(false)
	if a.Width > 0 {
		enc.SetIndent("", "  ")
	}
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("print the answer: %w", err)
	}
	a.Answered = true
	return nil
}

// Show returns err if it is not nil. Otherwise it prints v: as JSON with --json, or else by calling
// the function text.
func Show[T any](a *App, v T, err error, text func(T) error) error {
	switch {
	case err != nil:
		return err
	case a.JSON:
		return a.PrintJSON(v)
	}
	return text(v)
}

// Interruptible returns a context that ends on SIGINT, SIGTERM and SIGHUP, for commands that wait.
func Interruptible(parent context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(parent, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
}

// MigrateResult converts an HTTP error of the agent into a MigrateResult, because migrate --json always
// prints a MigrateResult. Other errors are returned as they are.
func MigrateResult(res api.MigrateResult, err error) (api.MigrateResult, error) {
	var answer *control.AnswerError
	if !errors.As(err, &answer) {
		return res, err
	}
	res = api.MigrateResult{Result: api.ResultFailed, Error: answer.Message, Refusals: image.Refusals{}}
	if answer.Code == http.StatusForbidden {
		res.Result, res.Error = api.ResultRefused, ""
		res.Refusals = image.Refusals{{What: "not-permitted", Why: answer.Message}}
	}
	return res, nil
}
