package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
)

const topKeys = `Keys:
  ↑ ↓ j k, PgUp PgDn, Home End   choose a process
  m         move it; Tab offers the nodes
  l         lock or unlock it
  e, Enter  explain whether it may move
  s         sort by the next column; r reverses the order
  /         filter by command, user, PID or node; Esc shows all again
  n         show all nodes, and all warnings
  ?         show these keys
  q         quit

The yellow part of a bar is processes that wait for a processor. WHERE shows an
arrow while a process moves. FREEZE is how long its last move stopped it. COPY is the age of the
copy from which it continues at home if its host is lost. %CPU is the share of one processor
that it got in the last seconds, on any node. CPU is all its CPU time.`

func (a *app) topCommand() *cobra.Command {
	return &cobra.Command{
		Use: "top", Short: "Watch the nodes and processes of the cluster, and move processes", Args: cobra.NoArgs,
		Long: "Show the nodes with their loads, and the processes of mosixctl ps -A.\n\n" +
			"BUSY is 100% if each processor of a node has one thread to run. Above that, threads wait.\n\n" + topKeys,
		RunE: func(c *cobra.Command, _ []string) error {
			if a.Width == 0 {
				return console.Usagef("top needs a terminal; for a pipe, use mosixctl ps -A --watch")
			}
			o, err := a.Client().Overview(c.Context(), false)
			if err != nil {
				return err
			}
			t := &top{ctx: c.Context(), client: a.Client(), width: a.Width, height: 24}
			t.show(o)
			t.arrange()
			if _, err := tea.NewProgram(t, tea.WithFPS(20)).Run(); !errors.Is(err, tea.ErrInterrupted) {
				return err
			}
			return nil
		},
	}
}

// top is the state of mosixctl top. It implements tea.Model.
type top struct {
	ctx           context.Context
	client        *control.Client
	width, height int

	overview api.Overview
	cpu      cpuHistory
	failure  error // error of the last refresh

	rows     []api.Process // processes to show, filtered and sorted
	cursor   int           // index in rows
	order    int           // index in topOrders
	reversed bool
	filter   string

	prompt  string     // promptFilter, promptMove, or "" if keys are commands
	subject id.Process // process that promptMove asks about
	target  string     // node name typed at promptMove
	message string     // result of the last command
	text    string     // a longer result, which covers the tables
	scroll  int        // first visible line of text
}

const (
	promptFilter = "filter"
	promptMove   = "move"
)

var topOrders = []struct {
	column  string
	compare func(a, b api.Process) int
}{
	{"CPU", func(a, b api.Process) int { return cmp.Compare(b.CPUSeconds, a.CPUSeconds) }},
	{"MEMORY", func(a, b api.Process) int { return cmp.Compare(b.RSSBytes, a.RSSBytes) }},
	{"COMMAND", func(a, b api.Process) int { return cmp.Compare(withoutFolder(a.Command), withoutFolder(b.Command)) }},
	{"PID", func(a, b api.Process) int { return cmp.Or(cmp.Compare(a.Home, b.Home), cmp.Compare(a.PID, b.PID)) }},
	{"USER", func(a, b api.Process) int { return cmp.Compare(a.User, b.User) }},
	{"WHERE", func(a, b api.Process) int { return cmp.Compare(a.Where, b.Where) }},
}

// Messages to Update.
type (
	refreshed struct {
		overview api.Overview
		err      error
	}
	printed string // output of a command
)

// Init asks for the next overview, after a pause.
func (t *top) Init() tea.Cmd {
	return tea.Tick(control.Refresh(t.overview), func(time.Time) tea.Msg {
		ctx, cancel := context.WithTimeout(t.ctx, 15*time.Second)
		defer cancel()
		o, err := t.client.Overview(ctx, false)
		return refreshed{o, err}
	})
}

// Update implements tea.Model.
func (t *top) Update(msg tea.Msg) (_ tea.Model, next tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		t.width, t.height = cmp.Or(msg.Width, t.width), cmp.Or(msg.Height, t.height)
	case refreshed:
		if t.failure = msg.err; msg.err == nil {
			t.show(msg.overview)
		}
		next = t.Init()
	case printed:
		if t.message = strings.TrimRight(string(msg), "\n"); strings.Contains(t.message, "\n") {
			t.text, t.message, t.scroll = t.message, "", 0
		}
	case tea.KeyPressMsg:
		switch {
		case msg.String() == "ctrl+c":
			next = tea.Quit
		case msg.String() == "ctrl+z":
			next = tea.Suspend
		case t.text != "":
			if !t.step(&t.scroll, msg.String(), len(t.textLines())-t.height+2) {
				t.text = ""
			}
		case t.prompt != "":
			next = t.edit(msg)
		case !t.step(&t.cursor, msg.String(), len(t.rows)):
			next = t.command(msg.String())
		}
	}
	t.arrange()
	return t, next
}

func (t *top) show(o api.Overview) {
	t.overview = o
	t.cpu = t.cpu.with(o)
}

// arrange fills rows. The cursor stays on the same process.
func (t *top) arrange() {
	var chosen id.Process
	if t.cursor < len(t.rows) {
		chosen = processID(t.rows[t.cursor])
	}
	t.rows = slices.DeleteFunc(slices.Clone(t.overview.Processes), func(p api.Process) bool {
		text := strings.Join([]string{processID(p).String(), p.User, string(p.Where), p.Command}, " ")
		return !strings.Contains(strings.ToLower(text), strings.ToLower(t.filter))
	})
	slices.SortStableFunc(t.rows, topOrders[t.order].compare)
	if t.reversed {
		slices.Reverse(t.rows)
	}
	if i := slices.IndexFunc(t.rows, func(p api.Process) bool { return processID(p) == chosen }); i >= 0 {
		t.cursor = i
	}
	t.cursor = max(min(t.cursor, len(t.rows)-1), 0)
}

// step moves a position in a list of n lines. It returns false if key is not a navigation key.
func (t *top) step(at *int, key string, n int) bool {
	by, ok := map[string]int{"up": -1, "k": -1, "down": 1, "j": 1, "pgup": -t.height / 2, "pgdown": t.height / 2, "home": -n, "end": n}[key]
	*at = max(min(*at+by, n-1), 0)
	return ok
}

func (t *top) command(key string) tea.Cmd {
	t.message = ""
	switch key {
	case "q":
		return tea.Quit
	case "s":
		t.order = (t.order + 1) % len(topOrders)
	case "r":
		t.reversed = !t.reversed
	case "/":
		t.prompt = promptFilter
	case "esc":
		t.filter = ""
	case "?", "h":
		t.text, t.scroll = topKeys, 0
	case "n":
		o := t.overview
		return t.run(func(a *app) error { return errors.Join(a.printStatus(o.Status), missingError(o.Missing)) })
	}
	if len(t.rows) == 0 {
		return nil
	}
	switch p := t.rows[t.cursor]; key {
	case "m":
		t.prompt, t.subject, t.target = promptMove, processID(p), ""
	case "l":
		op := api.OpLock
		if p.Pinned {
			op = api.OpUnlock
		}
		return t.run(func(a *app) error { return a.lock(t.ctx, op, processID(p)) })
	case "e", "enter":
		return t.run(func(a *app) error { return a.explain(t.ctx, processID(p), false) })
	}
	return nil
}

// edit handles a key at a prompt.
func (t *top) edit(key tea.KeyPressMsg) tea.Cmd {
	line, moves := &t.filter, t.prompt == promptMove
	if moves {
		line = &t.target
	}
	switch name := key.String(); {
	case name == "enter" && moves:
		req := api.MigrateRequest{PID: t.subject.PID, Home: t.subject.Home, To: cmp.Or(t.target, api.ToBest)}
		t.prompt, t.message = "", "moving "+t.subject.String()+"…"
		return t.run(func(a *app) error { return a.migrateOne(t.ctx, req) })
	case name == "enter":
		t.prompt = ""
	case name == "esc":
		t.prompt, *line = "", ""
	case name == "backspace":
		runes := []rune(*line)
		*line = string(runes[:max(len(runes)-1, 0)])
	case name == "tab" && moves:
		targets := []string{api.ToHome}
		for _, n := range t.overview.Nodes {
			if n.State == api.NodeAlive && n.Name != t.subject.Home {
				targets = append(targets, string(n.Name))
			}
		}
		*line = targets[(slices.Index(targets, *line)+1)%len(targets)]
	default:
		*line += key.Text
	}
	return nil
}

// run executes a command of mosixctl in the background, and shows its output.
func (t *top) run(command func(*app) error) tea.Cmd {
	var out strings.Builder
	a := &app{&console.App{Shared: t.client, Out: &out, Err: &out, Width: t.width}}
	return func() tea.Msg {
		if err := command(a); console.HasMessage(err) {
			out.WriteString(err.Error() + "\n ") // Update shows output of several lines in full
		}
		return printed(out.String())
	}
}
