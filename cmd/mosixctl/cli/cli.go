// Package cli has the commands of mosixctl. Its one invariant: all output of a command is also
// available as JSON, with the names of node/api. The exit status agrees with that output.
package cli

import (
	"os"
	"slices"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/bench"
	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/cli/demo"
	"mosix/cmd/mosixctl/cli/lab"
	"mosix/cmd/mosixctl/cli/queues"
	"mosix/cmd/mosixctl/cli/sim"
	"mosix/cmd/mosixctl/wide"
)

type app struct{ *console.App }

// Main runs mosixctl with the arguments after its name and returns the exit status.
func Main(args []string) int {
	if wide.IsWrapper(os.Args[0]) {
		return runWrapper(os.Args[0], args)
	}
	a := &app{&console.App{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Width: console.TerminalWidth(os.Stdout), ShellJobs: takeShellJobs()}}
	return a.Run(a.root(), withoutJobList(args))
}

// root makes the tree of commands.
func (a *app) root() *cobra.Command {
	root := a.Root(slices.Concat([]*cobra.Command{
		a.statusCommand(), a.psCommand(), a.movesCommand(), a.migrateCommand(), a.runCommand(), a.moverCommand(), a.explainCommand(),
		a.checkCommand(), a.docsCommand(), a.versionCommand(), a.clusterCommand(), a.nprocCommand(), a.jobserverCommand(),
		a.eventsCommand(), a.gainsCommand(), a.whyNotCommand(), a.topCommand(), a.doctorCommand(), a.agentCommand(),
	}, a.ownerCommands(), a.userCommands(), a.jobs().Commands(), queues.Commands(a.App), bench.Commands(a.App), demo.Commands(a.App), lab.Commands(a.App), sim.Commands(a.App))...)
	root.Version = version().Version
	group(root)
	return root
}
