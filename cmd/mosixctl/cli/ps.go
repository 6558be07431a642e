package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/charmbracelet/x/ansi"
	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
)

// psOptions has the flags of ps.
type psOptions struct {
	all, wide, allNodes, quiet, noHeaders bool
	format                                psFormat // nil: the usual columns
	filter                                processFilter
}

func (a *app) psCommand() *cobra.Command {
	var o psOptions
	c := a.JSONFlag(&cobra.Command{
		Use:        "ps",
		SuggestFor: []string{"jobs", "processes"},
		Short:      "Show the processes of this node and where they run",
		Long: `Show this node's own processes that may move, are moving or are away, and the guests that run here.
With -A, show those of all nodes; the exit status is 1 if a node does not answer.
Only root sees the commands of other users.

STATE has "locked" if the balancer leaves the process where it is: after mosixctl lock, or for a
while after the process came home for a system call.

COPY is the age of the copy from which a process continues at home if its host is lost. With "none"
the process would be lost; mosixctl explain says why. Only home knows the age, so a protected guest
has "?" unless you give -A.

--wide adds columns. For a process that is away, CALLS is the number of system calls made at its
home since it reached its current host. WAITS is the time that it waits for home per second of CPU
time.

-o selects columns as in ps(1), and may be repeated. NAME=TITLE changes a title, and NAME:WIDTH a
width. If all titles are empty, there is no line of titles. The names are:
` + ansi.Wrap(psColumnNames(), 100, "") + ".",
		Args:    cobra.NoArgs,
		Example: "  mosixctl ps -A --user ann --state away\n  mosixctl ps -o pid=,where=,args=\n  mosixctl migrate $(mosixctl ps -q --on n2) home",
	})
	c.Flags().BoolVarP(&o.wide, "wide", "w", false, "more columns, and lines of any length")
	c.Flags().BoolVarP(&o.all, "all", "a", false, "also show processes that the balancer does not move, with the reasons")
	c.Flags().BoolVarP(&o.quiet, "quiet", "q", false, "print only PID@HOME, as arguments for other commands")
	c.Flags().VarP(&o.format, "format", "o", "print these `COLUMNS`, such as pid,where,args")
	c.Flags().BoolVar(&o.noHeaders, "no-headers", false, "print no line of titles")
	c.MarkFlagsMutuallyExclusive("format", "json")
	c.MarkFlagsMutuallyExclusive("format", "quiet")
	a.allNodesFlag(c, &o.allNodes)
	o.filter.flags(c)
	return a.watchable(c, func(ctx context.Context) error { return a.ps(ctx, o) })
}

func (a *app) ps(ctx context.Context, o psOptions) (err error) {
	if err := o.filter.check(); err != nil {
		return err
	}
	var ps api.Processes
	if o.allNodes {
		var cluster api.Overview
		cluster, err = a.Client().Overview(ctx, o.all)
		ps = api.Processes{Processes: cluster.Processes, Missing: cluster.Missing}
	} else {
		ps, err = a.Client().Processes(ctx, o.all)
	}
	ps.Processes = slices.DeleteFunc(ps.Processes, func(p api.Process) bool { return !o.filter.matches(p) })
	return cmp.Or(console.Show(a.App, ps, err, func(ps api.Processes) error { return a.printProcesses(ps, o) }), missingError(ps.Missing))
}

func (a *app) printProcesses(ps api.Processes, o psOptions) error {
	if o.quiet {
		for _, p := range ps.Processes {
			fmt.Fprintln(a.Out, console.Printable(processID(p).String()))
		}
		return nil
	}
	remarks := a.Out
	if o.format != nil || o.noHeaders { // a script takes each line for a process
		remarks = a.Err
	}
	if err := a.printRows(ps.Processes, o); err != nil {
		return err
	}
	if len(ps.Processes) == 0 && !o.all && a.Width > 0 {
		fmt.Fprintln(remarks, "No process is listed. Add -a for those that are idle or cannot move.")
	}
	sayOutages(remarks, ps.Processes)
	if o.format == nil && a.Width > 0 {
	}
	sayShortages(remarks, ps.Processes)
	return nil
}

func (a *app) printRows(ps []api.Process, o psOptions) error {
	format := o.format
	if format == nil {
		format = usualColumns(o.wide, o.all)
	}
	t := format.table(ps, o.allNodes || a.Node != "")
	t.NoTitles = t.NoTitles || o.noHeaders
	width := a.Width
	if o.wide {
		width = 0
	}
	if o.format != nil {
		return t.Print(a.Out, width)
	}
	if dropEnclosures(&t, ps); width <= 0 {
		return t.Print(a.Out, 0)
	}
	return a.fitProcesses(&t, o.all)
}

// enclosure returns the container or the unit of a process, for the column IN.
func enclosure(p api.Process) string { return console.Cut(cmp.Or(p.Container, p.Unit, "-"), readable) }

// dropEnclosures removes the column IN, unless one of the processes has a container or a unit.
func dropEnclosures(t *console.Table, ps []api.Process) {
	if !slices.ContainsFunc(ps, func(p api.Process) bool { return p.Container+p.Unit != "" }) {
		t.Drop("IN")
	}
}

// fitProcesses prints the table on a terminal. On a narrow one, it drops columns to show more of the
// commands.
func (a *app) fitProcesses(t *console.Table, all bool) error {
	for _, r := range t.Rows {
		r[t.Find("COMMAND")] = withoutFolder(r[t.Find("COMMAND")])
	}
	for _, title := range []string{"USER", "MEMORY"} {
		if t.Room(t.Find("COMMAND"), a.Width) < readable {
			t.Drop(title)
		}
	}
	if !all {
		return t.Print(a.Out, a.Width)
	}
	// With -a, the reasons in the last column matter most. So shorten the commands, and let lines
	// be longer than the terminal.
	i := t.Find("COMMAND")
	room := max(t.Room(i, a.Width), readable)
	for _, r := range t.Rows {
		r[i] = console.Cut(r[i], room)
	}
	return t.Print(a.Out, 0)
}

// readable is how many characters of a command are usually enough to recognize it.
const readable = 24

// withoutFolder removes the directory from the program of a command line.
func withoutFolder(command string) string {
	program, rest, _ := strings.Cut(command, " ")
	if !strings.HasPrefix(program, "/") {
		return command
	}
	return strings.TrimSpace(program[strings.LastIndexByte(program, '/')+1:] + " " + rest)
}

func processID(p api.Process) id.Process { return id.Process{Home: p.Home, PID: p.PID} }

func processState(p api.Process) string {
	if p.SilentSinceUnixMS != 0 {
		return p.State + ",silent"
	}
	if p.Locked || p.Pinned {
		return p.State + ",locked"
	}
	return p.State
}

func command(p api.Process) string {
	switch {
	case p.Hidden:
		return "(another user's)"
	case p.Command == "":
		return "-"
	}
	return p.Command
}

// kinds returns the codes of the refusals, separated by commas.
func kinds(rs image.Refusals) string {
	if len(rs) == 0 {
		return "-"
	}
	words := make([]string, len(rs))
	for i, r := range rs {
		words[i] = r.What
	}
	return strings.Join(words, ",")
}

func (a *app) movesCommand() *cobra.Command {
	return a.nodeFlag(a.JSONFlag(&cobra.Command{
		Use:   "moves",
		Short: "Show the latest moves of this node's processes",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ms, err := a.Client().Moves(c.Context())
			return console.Show(a.App, ms, err, a.printMoves)
		},
	}))
}

func (a *app) printMoves(ms api.Moves) error {
	t := console.Table{Columns: []console.Column{
		{Title: "TIME"}, {Title: "PID", Right: true}, {Title: "FROM"}, {Title: "TO"}, {Title: "CAUSE"}, {Title: "RESULT"}, {Title: "FREEZE", Right: true}, {Title: "TOTAL", Right: true},
		{Title: "SENT", Right: true}, {Title: "ROUNDS", Right: true}, {Title: "WHY"},
	}}
	for _, m := range ms.Moves {
		row := []string{
			time.UnixMilli(m.EndedUnixMS).Format(time.TimeOnly), strconv.Itoa(int(m.PID)), string(m.From), string(m.To), m.Cause, m.Result,
			"-", "-", "-", "-", m.Error,
		}
		switch m.Result {
		case api.ResultMoved:
			copy(row[6:], []string{console.HumanMS(m.FreezeMS), console.HumanMS(m.TotalMS), console.HumanBytes(m.Bytes), strconv.Itoa(m.Rounds)})
			if m.Cause == api.CauseTakeover {
				row[10] = repeated(m)
			} else if m.Call != "" {
				row[10] = m.Call
			}
		case api.ResultRefused:
			row[10] = kinds(m.Refusals)
		}
		t.Add(row...)
	}
	return t.Print(a.Out, a.Width)
}
