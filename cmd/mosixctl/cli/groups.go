package cli

import (
	"slices"

	"github.com/spf13/cobra"
)

// groups orders the commands in mosixctl --help, with the daily ones first.
var groups = []struct {
	title    string
	commands []string
}{
	{"Every day:", []string{"status", "ps", "top", "run", "nproc", "jobs", "migrate", "explain", "why-not", "gains"}},
	{"Decide which of your programs move:", []string{"stay", "nostay", "offer", "nooffer", "lock", "unlock", "rules"}},
	{"Save and continue jobs:", []string{"checkpoint", "checkpoints", "restart", "rehome", "redirect", "attach"}},
	{"Keep this machine for its owner:", []string{"block", "unblock", "expel", "bring", "evacuate", "owner"}},
	{"Set up a cluster, and find faults:", []string{"cluster", "agent", "doctor", "check", "events", "moves", "setspeed"}},
	{"Try and measure:", []string{"demo", "lab", "sim", "bench"}},
	{"About mosixctl:", []string{"version", "docs", "completion", "help"}},
}

// The commands keep the order of groups, not that of the alphabet.
func init() { cobra.EnableCommandSorting = false }

// group puts the commands of root into their groups.
func group(root *cobra.Command) {
	all := slices.Clone(root.Commands())
	for _, g := range groups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, name := range g.commands {
			if i := slices.IndexFunc(all, func(c *cobra.Command) bool { return c.Name() == name }); i >= 0 {
				all[i].GroupID = g.title
				root.RemoveCommand(all[i])
				root.AddCommand(all[i])
			}
		}
	}
}
