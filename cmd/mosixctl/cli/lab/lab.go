// Package lab is "mosixctl lab", the command line of package mosix/lab. Its one invariant: it
// changes only the lab that the user names.
package lab

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/lab"
	"mosix/lab/link"
)

// Commands returns "lab" and its hidden helpers.
func Commands(*console.App) []*cobra.Command {
	return []*cobra.Command{labCommand(), labInitCommand(), labSwitchCommand()}
}

// labEnv is the environment variable with the default of --lab.
const labEnv = "MOSIX_LAB"

// labCommands has the flags that all lab commands share.
type labCommands struct {
	name string
	json bool
}

func labCommand() *cobra.Command {
	l := &labCommands{name: cmp.Or(os.Getenv(labEnv), lab.DefaultName)}
	c := &cobra.Command{
		Use:   "lab",
		Short: "Make a test cluster on this machine and work in it",
		Long: `A lab is a cluster on one machine. Its nodes n1, n2, … run in namespaces, each with its own mosixd.
A node has its own host name, network, processes, /tmp, /var/tmp, /run, /home and /etc/hostname; it
shares all other files with the machine. Labs need root. They do not change the machine's network,
and "lab down" removes everything.

Each node has two ordinary users, user1 and user2. You can run several labs with different names.`,
		Example: `  mosixctl lab up --nodes 3 --cpus 0.5
  mosixctl lab exec n1 -- bash
  mosixctl lab link n1 n2 --cut
  mosixctl lab down`,
		Args: cobra.NoArgs,
	}
	c.PersistentFlags().StringVar(&l.name, "lab", l.name, "name of the lab (or set "+labEnv+")")
	c.AddCommand(l.up(), l.exec(), l.agent(), l.link(), l.down(), l.status(), l.list())
	return c
}

// labInitCommand is the hidden command that becomes PID 1 of a node.
func labInitCommand() *cobra.Command {
	return &cobra.Command{
		Use:    lab.InitCommand + " LAB NODE",
		Short:  "Run as PID 1 of a lab's node (used by lab up)",
		Hidden: true,
		Args:   cobra.ExactArgs(2),
		RunE:   func(*cobra.Command, []string) error { return lab.InitMain() },
	}
}

// asJSON adds the flag --json to c.
func (l *labCommands) asJSON(c *cobra.Command) *cobra.Command {
	c.Flags().BoolVar(&l.json, "json", false, "print JSON for programs")
	return c
}

// answer prints v as JSON with --json; otherwise it calls say.
func (l *labCommands) answer(w io.Writer, v any, say func() error) error {
	if !l.json {
		return say()
	}
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s\n", b)
	return err
}

func (l *labCommands) up() *cobra.Command {
	var o lab.Options
	var cpus []string
	var clock []string
	var memory string
	c := &cobra.Command{
		Use:   "up",
		Short: "Make a lab and start mosixd on its nodes",
		Long: `Make a lab, start mosixd on each node, and wait until all nodes know each other. The lab runs until
"lab down".

--cpus and --memory limit the programs and guests of each node together, with a cgroup. mosixd
itself is not limited.
--clock shifts the clock that mosixd reads on a node; programs there read the machine's clock. With
drift=200ppm the shifted clock also runs fast, with drift=-200ppm slow.
--link gives each node a full-duplex link of that kind to one switch:

` + profileTable + `

--bind adds a program to the first directory of PATH on every node. All users there can run it.`,
		Example: "  mosixctl lab up --nodes 3 --cpus 1,0.5,0.5 --memory 512MiB\n  mosixctl lab up --policy none --clock n2=+3s,drift=200ppm --bind ./a.out",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			o.Name = cmp.Or(o.Name, l.name)
			var err error
			if o.CPUs, err = console.ParseAll(cpus, parseCPUs); err != nil {
				return console.ExitWith(console.ExitUsage, err)
			}
			if o.Clock, o.Drift, err = parseClocks(clock); err != nil {
				return console.ExitWith(console.ExitUsage, err)
			}
			if o.Nodes == 0 { // package lab would replace 0 by its default
				return console.Usagef("--nodes 0: want 1 or more")
			}
			if _, err := link.Profile(o.Link); err != nil {
				return console.Usagef("--link: %v", err)
			}
			if memory != "" {
				if o.Memory, err = config.ParseBytes(memory); err != nil {
					return console.ExitWith(console.ExitUsage, fmt.Errorf("--memory: %w", err))
				}
			}
			ctx, stop := console.Interruptible(c.Context())
			defer stop()
			o.Cancel = ctx.Done()
			o.Progress = func(line string) { fmt.Fprintln(c.ErrOrStderr(), line) }
			made, err := lab.Up(o)
			if err != nil {
				return err
			}
			s, err := made.Status()
			if err != nil {
				return err
			}
			return l.answer(c.OutOrStdout(), s, func() error { return sayLab(c.OutOrStdout(), s) })
		},
	}
	f := c.Flags()
	f.StringVar(&o.Name, "name", "", "name of the lab, the same as --lab")
	f.IntVar(&o.Nodes, "nodes", 2, "number of nodes")
	f.StringSliceVar(&cpus, "cpus", nil, "CPUs for all programs of a node: one number, or one for each node; 0 for no limit")
	f.StringVar(&memory, "memory", "", "memory for all programs of a node, such as 512MiB")
	f.StringVar(&o.Link, "link", "", "network between the nodes: gige, fast, wifi or vpn (default: no delay and no limit)")
	f.StringVar(&o.Policy, "policy", "", "balancing policy: none, random, mosix, hbd, opportunity or default (without the flag: mosixd's default)")
	f.StringVar(&o.Protect, "protect", "", "whether processes survive the loss of their host: on, strict or off (default: mosixd's default)")
	f.DurationVar(&o.Period, "period", 0, "how often the nodes balance (default: mosixd's default)")
	f.StringSliceVar(&clock, "clock", nil, "NODE=SKEW[,drift=PPM]: shift the clock of mosixd on a node, such as n2=+3s or n2=+3s,drift=200ppm")
	f.StringArrayVar(&o.Bind, "bind", nil, "program to add to PATH on the nodes (may be repeated)")
	f.StringVar(&o.Mosixd, "mosixd", "", "path of mosixd (default: next to mosixctl)")
	f.StringVar(&o.LogLevel, "log-level", "", "log level of mosixd: debug, info, warn or error")
	f.BoolVar(&o.NoWait, "no-wait", false, "do not wait until the nodes know each other")
	f.DurationVar(&o.Patience, "patience", time.Minute, "how long to wait until the nodes know each other")
	f.BoolVar(&o.NoAgents, "no-agents", false, "make the nodes, but do not start mosixd")
	return l.asJSON(c)
}

func parseCPUs(word string) (float64, error) {
	f, err := strconv.ParseFloat(word, 64)
	if err != nil || !(f >= 0 && f <= 1e6) { // written this way to refuse NaN too
		return 0, fmt.Errorf("--cpus: %q is not a number of CPUs", word)
	}
	return f, nil
}

// parseClocks reads the values of --clock: NODE=SKEW, or drift=PPM for the node before it. The flag
// package has split them at the commas.
func parseClocks(words []string) (map[id.Node]time.Duration, map[id.Node]int, error) {
	clocks, drifts := map[id.Node]time.Duration{}, map[id.Node]int{}
	last := id.Node("")
	for _, w := range words {
		name, value, ok := strings.Cut(w, "=")
		if name == "drift" && last != "" {
			ppm, err := strconv.Atoi(strings.TrimSuffix(value, "ppm"))
			if err != nil || ppm <= -500000 || ppm >= 500000 {
				return nil, nil, fmt.Errorf("--clock: %q is not a drift such as drift=200ppm or drift=-50ppm", w)
			}
			drifts[last] = ppm
			continue
		}
		d, err := time.ParseDuration(value)
		if !ok || name == "" || err != nil {
			return nil, nil, fmt.Errorf("--clock: %q is not NODE=SKEW such as n2=+3s or n1=-250ms", w)
		}
		last = id.Node(name)
		clocks[last] = d
	}
	return clocks, drifts, nil
}

// sayLab prints a lab as a table.
func sayLab(w io.Writer, s lab.Status) error {
	fmt.Fprintf(w, "Lab %s, %s, made %s, files in %s\n", s.Name, console.Count(len(s.Nodes), "node"), s.Created.Local().Format(time.DateTime), s.Dir)
	t := console.Table{Columns: []console.Column{{Title: "NODE"}, {Title: "ADDRESS"}, {Title: "STATE"}, {Title: "CPUS", Right: true}, {Title: "MEMORY", Right: true}, {Title: "CLOCK", Right: true}, {Title: "CUT FROM"}, {Title: "AGENT"}}}
	for _, n := range s.Nodes {
		state, cpus, memory, clock, cut, agent := "down", "-", "-", "-", "-", "-"
		if n.Up {
			state = "up"
			switch {
			case n.Agent.Running:
				agent = fmt.Sprintf("running, process %d", n.Agent.HostPID)
			case n.Agent.Ended != "":
				agent = "ended: " + n.Agent.Ended
			default:
				agent = "not started"
			}
		}
		if n.CPUs > 0 {
			cpus = console.Number(n.CPUs)
		}
		if n.Memory > 0 {
			memory = console.HumanBytes(n.Memory)
		}
		if n.ClockSkew != 0 {
			clock = n.ClockSkew.String()
		}
		if n.ClockDrift != 0 {
			clock = fmt.Sprintf("%v,%+dppm", n.ClockSkew, n.ClockDrift)
		}
		if len(n.CutFrom) > 0 {
			cut = strings.Trim(fmt.Sprint(n.CutFrom), "[]")
		}
		t.Add(string(n.Name), n.Address, state, cpus, memory, clock, cut, agent)
	}
	if err := t.Print(w, 0); err != nil {
		return err
	}
	sayLinks(w, s.Links)
	return nil
}

func (l *labCommands) agent() *cobra.Command {
	var noWait bool
	c := &cobra.Command{
		Use:   "agent NODE start|kill|stop",
		Short: "Start, kill (SIGKILL) or stop (SIGTERM) mosixd on a node",
		Long: `start starts mosixd on a node and waits until it answers. kill sends SIGKILL, to test a crash. stop
sends SIGTERM: mosixd sends its guests home, brings the node's own processes back, and exits. kill
and stop wait until mosixd has ended. The node itself keeps running.`,
		Args:      cobra.ExactArgs(2),
		ValidArgs: []string{"start", "kill", "stop"},
		RunE: func(c *cobra.Command, args []string) error {
			it, err := lab.Open(l.name)
			if err != nil {
				return err
			}
			node := labNode(args[0])
			var a lab.Agent
			said := "was killed"
			switch args[1] {
			case "start":
				said = "is running"
				if a, err = it.AgentStart(node); err == nil && !noWait {
					err = it.WaitAgent(node, time.Minute)
				}
			case "kill":
				a, err = it.AgentKill(node)
			case "stop":
				said = "has stopped"
				a, err = it.AgentStop(node)
			default:
				return console.Usagef("lab agent: %q is not start, kill or stop", args[1])
			}
			if err != nil {
				return fmt.Errorf("lab agent %s: %w", args[1], err)
			}
			answer := struct {
				Node  id.Node   `json:"node"`
				Agent lab.Agent `json:"agent"`
			}{node, a}
			return l.answer(c.OutOrStdout(), answer, func() error {
				_, err := fmt.Fprintf(c.OutOrStdout(), "mosixd on %s %s.\n", node, said)
				return err
			})
		},
	}
	c.Flags().BoolVar(&noWait, "no-wait", false, "after start, do not wait until mosixd answers")
	return l.asJSON(c)
}

func (l *labCommands) down() *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use:   "down",
		Short: "Stop a lab and remove it",
		Long: `Kill all processes of a lab, and remove its namespaces, cgroups and files. This also works if
"lab up" was interrupted.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			names := []string{l.name}
			if all {
				var err error
				if names, err = lab.List(); err != nil {
					return err
				}
			}
			for _, n := range names {
				if err := lab.Down(n); err != nil {
					return err
				}
			}
			answer := struct {
				Ended []string `json:"ended"`
			}{names}
			return l.answer(c.OutOrStdout(), answer, func() error {
				for _, n := range names {
					fmt.Fprintf(c.OutOrStdout(), "Lab %s was removed.\n", n)
				}
				return nil
			})
		},
	}
	c.Flags().BoolVar(&all, "all", false, "all labs of this machine")
	return l.asJSON(c)
}

func (l *labCommands) status() *cobra.Command {
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the nodes of a lab",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			it, err := lab.Open(l.name)
			if err != nil {
				return err
			}
			s, err := it.Status()
			if err != nil {
				return err
			}
			return l.answer(c.OutOrStdout(), s, func() error { return sayLab(c.OutOrStdout(), s) })
		},
	}
	return l.asJSON(c)
}

func (l *labCommands) list() *cobra.Command {
	type row struct {
		Name  string `json:"name"`
		Nodes int    `json:"nodes"`
		Up    int    `json:"up"`
		Error string `json:"error,omitempty"` // lab up was interrupted, or the state cannot be read
	}
	c := &cobra.Command{
		Use:   "list",
		Short: "List the labs of this machine",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			names, err := lab.List()
			if err != nil {
				return err
			}
			rows := []row{}
			for _, n := range names {
				r := row{Name: n}
				it, err := lab.Open(n)
				if err != nil {
					r.Error = "lab up was interrupted; lab down removes what is left"
					rows = append(rows, r)
					continue
				}
				s, err := it.Status()
				if err != nil {
					r.Error = err.Error()
				}
				r.Nodes = len(it.Nodes())
				for _, node := range s.Nodes {
					if node.Up {
						r.Up++
					}
				}
				rows = append(rows, r)
			}
			return l.answer(c.OutOrStdout(), map[string]any{"labs": rows}, func() error {
				t := console.Table{Columns: []console.Column{{Title: "LAB"}, {Title: "NODES", Right: true}, {Title: "UP", Right: true}, {Title: "REMARK"}}}
				for _, r := range rows {
					t.Add(r.Name, strconv.Itoa(r.Nodes), strconv.Itoa(r.Up), r.Error)
				}
				return t.Print(c.OutOrStdout(), 0)
			})
		},
	}
	return l.asJSON(c)
}

func (l *labCommands) exec() *cobra.Command {
	var as lab.As
	var root, tty, noTTY bool
	c := &cobra.Command{
		Use:   "exec [--root|--user NAME] NODE [--] [COMMAND [ARGUMENT]...]",
		Short: "Run a command on a node of a lab",
		Long: `Run a command on a node of a lab, or a shell if there is no command. It runs as the ordinary user
user1, with the standard input, output and error of mosixctl. If input and output are terminals, it
gets a terminal on the node, with job control.

Exit status: the command's own, or 128 plus the signal that killed it; 127 if it was not found, 126
if it cannot be executed, 125 if the lab does not answer.`,
		Example: "  mosixctl lab exec n1\n  mosixctl lab exec --root n2 -- ps -ef\n  mosixctl lab exec --user user2 n1 -- mosixctl ps --json",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			node := labNode(args[0])
			// Flags may also follow the name of the node.
			if err := c.ParseFlags(args[1:]); err != nil {
				return console.ExitWith(console.ExitUsage, err)
			}
			if help, _ := c.Flags().GetBool("help"); help {
				return c.Help()
			}
			if err := c.ValidateFlagGroups(); err != nil {
				return console.ExitWith(console.ExitUsage, err)
			}
			if root {
				as.User = "root"
			}
			as.Env = append(terminalEnv(os.Environ()), as.Env...)
			useTTY := tty || !noTTY && kern.IsTerminal(os.Stdin) && kern.IsTerminal(os.Stdout)
			return l.runExec(node, as, c.Flags().Args(), useTTY)
		},
	}
	f := c.Flags()
	f.SetInterspersed(false)
	f.BoolVar(&root, "root", false, "run as root")
	f.StringVar(&as.User, "user", lab.DefaultUser, "run as this user: user1, user2, root, or a user of the machine")
	f.StringVar(&as.Dir, "dir", "", "working directory on the node (default: the user's home)")
	f.StringArrayVar(&as.Env, "env", nil, "NAME=VALUE to add to the environment (may be repeated)")
	f.BoolVarP(&tty, "tty", "t", false, "give it a terminal, even if input and output are not terminals")
	f.BoolVarP(&noTTY, "no-tty", "T", false, "give it no terminal")
	c.MarkFlagsMutuallyExclusive("root", "user")
	c.MarkFlagsMutuallyExclusive("tty", "no-tty")
	return c
}

func (l *labCommands) runExec(node id.Node, as lab.As, args []string, tty bool) error {
	it, err := lab.Open(l.name)
	if err != nil {
		return console.ExitWith(console.ExitNotStarted, err)
	}
	cmd := it.Shell(node, as)
	cmd.Args = args
	cmd.TTY = tty
	err = cmd.Attach(os.Stdin, os.Stdout, os.Stderr)
	var ended *lab.ExitError
	switch {
	case err == nil:
		return nil
	case !errors.As(err, &ended):
		return console.ExitWith(console.ExitNotStarted, err)
	case ended.Why != "":
		return console.ExitWith(ended.Code, err)
	}
	return console.ExitWith(ended.Code, nil)
}

// terminalEnv returns the terminal and locale variables of env. ssh forwards such variables too.
func terminalEnv(env []string) []string {
	var out []string
	for _, kv := range env {
		name, _, _ := strings.Cut(kv, "=")
		if name == "TERM" || name == "COLORTERM" || name == "LANG" || strings.HasPrefix(name, "LC_") {
			out = append(out, kv)
		}
	}
	return out
}

// labNode returns text as a node name. The names of lab nodes are in lower case.
func labNode(text string) id.Node { return id.Node(strings.ToLower(text)) }
