// Package jobs has the commands of mosixctl that save, restart and re-attach jobs. Its one invariant: it ends a
// job only after its checkpoint is complete on a disk.
package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/migrator/checkpoint"
)

// App has the commands.
type App struct {
	*console.App
	// Find returns the processes that a word of the command line names. For a job of the shell, it leaves out descendants.
	Find func(ctx context.Context, word string) ([]id.Process, error)
	// Home returns the name of this node.
	Home func(context.Context) id.Node
}

// Commands returns the commands of this package.
func (a App) Commands() []*cobra.Command {
	return []*cobra.Command{a.checkpointCommand(), a.checkpointsCommand(), a.restartCommand(), a.rehomeCommand(), a.receiverCommand(),
		a.redirectCommand(), a.attachCommand()}
}

const processHelp = "PROCESS is a PID, the name of one of your programs, or a job of your shell such as %1."

// one returns the process of this node that word names.
func (a App) one(ctx context.Context, word string) (id.HomePID, error) {
	ps, err := a.Find(ctx, word)
	switch {
	case err != nil:
		return 0, err
	case len(ps) > 1 && word[0] == '%': // the agent finds the rest of a pipeline
	case len(ps) != 1:
		return 0, console.Usagef("%s means %d processes; name the PID of the first one, which mosixctl ps -a shows", word, len(ps))
	case ps[0].Home != "":
		return 0, console.Usagef("%s: give this command on the home of the process, without @", word)
	}
	return ps[0].PID, nil
}

// withStatus gives a refusal its exit status.
func withStatus(err error) error {
	if _, ok := errors.AsType[*checkpoint.RunningError](err); ok {
		return console.ExitWith(console.ExitRefused, err)
	}
	if f, ok := errors.AsType[*checkpoint.Failure](err); ok && len(f.Refusals) > 0 {
		return console.ExitWith(console.ExitRefused, err)
	}
	return err
}

// say prints a line. Its text may have names of files and programs.
func say(to io.Writer, format string, args ...any) {
	fmt.Fprintln(to, console.Printable(fmt.Sprintf(format, args...)))
}

// notice prints a line to standard error, unless that is a file, which the job may share.
func (a App) notice(format string, args ...any) {
	if st, err := os.Stderr.Stat(); err == nil && !st.Mode().IsRegular() {
		say(a.Err, "mosixctl: "+format, args...)
	}
}

// warn prints lines to standard error, also if the job shares it. In a file they go to the end, because a
// restarted job has a position of its own.
func (a App) warn(lines ...string) {
	for _, line := range lines {
		_, _ = os.Stderr.Seek(0, io.SeekEnd) // a pipe or a terminal has no position
		say(a.Err, "mosixctl: %s", line)
	}
}
