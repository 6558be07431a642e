package cli

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

var (
	bold     = ansi.Style{}.Bold()
	selected = ansi.Style{}.Reverse(true)
	red      = ansi.Style{}.ForegroundColor(ansi.Red)
	yellow   = ansi.Style{}.ForegroundColor(ansi.Yellow)
	green    = ansi.Style{}.ForegroundColor(ansi.Green)
)

// View implements tea.Model.
func (t *top) View() tea.View {
	var lines, footer []string
	if t.text != "" {
		lines = t.textLines()
		lines, footer = lines[min(t.scroll, len(lines)):], []string{bold.Styled("↑ ↓ scroll; any other key goes back")}
	} else {
		footer = []string{t.statusLine(), bold.Styled("m move  l lock  e explain  s sort  r reverse  / filter  n nodes  ? help  q quit")}
		lines = slices.Concat([]string{t.summary()}, t.nodeLines(max(t.height/3, 2)), []string{""})
		lines = append(lines, t.processLines(max(t.height-len(lines)-len(footer)-1, 1))...)
	}
	body := make([]string, max(t.height-len(footer), 0))
	copy(body, lines)
	lines = append(body, footer...)
	for i := range lines {
		lines[i] = ansi.Truncate(lines[i], t.width, "…")
	}
	v := tea.NewView(strings.Join(lines, "\n"))
	v.AltScreen = true
	return v
}

func (t *top) textLines() (out []string) {
	for line := range strings.SplitSeq(t.text, "\n") {
		out = append(out, strings.Split(ansi.Wrap(console.Printable(line), t.width, ""), "\n")...)
	}
	return out
}

func (t *top) summary() string {
	away := 0
	for _, p := range t.overview.Processes {
		if p.Where != p.Home {
			away++
		}
	}
	line := fmt.Sprintf("%s: %s, %s, %d away", bold.Styled("mosix"), console.Count(len(t.overview.Nodes), "node"), console.Count(len(t.overview.Processes), "process"), away)
	if t.filter != "" {
		line += "; filter: " + console.Printable(t.filter)
	}
	if n := len(t.overview.Warnings) + len(t.overview.Missing); n > 0 {
		line += "; " + red.Styled(console.Count(n, "warning")+" (press n)")
	}
	return line
}

func (t *top) statusLine() string {
	moves := t.overview.Moves
	switch {
	case t.prompt == promptFilter:
		return "filter: " + console.Printable(t.filter) + selected.Styled(" ")
	case t.prompt == promptMove:
		return console.Printable(fmt.Sprintf("move %s to: %s", t.subject, t.target)) + selected.Styled(" ") + "  (Tab: nodes, empty: best, Esc: cancel)"
	case t.failure != nil:
		return red.Styled(console.Printable(t.failure.Error()))
	case t.message == "" && len(moves) > 0:
		m := moves[len(moves)-1]
		result := m.Result
		if m.Cause == api.CauseTakeover && m.Result == api.ResultMoved {
			result = repeated(m)
		}
		return console.Printable(fmt.Sprintf("last move: %d@%s %s → %s (%s), %s", m.PID, m.Home, m.From, m.To, m.Cause, result))
	}
	return console.Printable(t.message)
}

// nodeLines returns a title and the lines for the nodes; room is the maximum number of these lines.
// If not all nodes fit, it shows the failed and the busiest nodes.
func (t *top) nodeLines(room int) []string {
	const cells = 16 // width of a load bar
	nodes := slices.Clone(t.overview.Nodes)
	if len(nodes) > room {
		slices.SortStableFunc(nodes, func(a, b api.Node) int { return cmp.Compare(urgency(b), urgency(a)) })
		nodes = nodes[:room-1]
	}
	tab := console.Table{Columns: []console.Column{{Title: "NODE"}, {Title: ""}, {Title: "BUSY", Right: true}, {Title: "CPUS", Right: true}, {Title: "FREE", Right: true}, {Title: "GUESTS", Right: true}, {Title: "AWAY", Right: true}, {Title: "STATE"}}}
	empty := strings.Repeat("·", cells)
	scale := 2.0 // runnable processes per processor that fill a bar
	for _, n := range nodes {
		scale = max(scale, n.Load*n.Speed)
		row := []string{console.Cut(string(n.Name), 16), empty, "-", "-", "-", "-", "-", nodeWords(n)}
		if n.MemTotalBytes > 0 { // the load of this node is known from gossip
			copy(row[2:], []string{busyPercent(n), console.Number(n.CPUs), console.HumanBytes(n.MemFreeBytes), strconv.Itoa(n.Guests), strconv.Itoa(n.Away)})
		}
		tab.Add(row...)
	}
	lines := tab.Lines()
	for i, n := range nodes {
		full := min(max(int(n.Load*n.Speed*cells/scale+0.5), 0), cells)
		running := min(full, int(cells/scale+0.5))
		bar := green.Styled(strings.Repeat("■", running)) + yellow.Styled(strings.Repeat("■", full-running)) + strings.Repeat("·", cells-full)
		lines[i+1] = strings.Replace(lines[i+1], empty, bar, 1)
	}
	lines[0] = bold.Styled(lines[0])
	if more := len(t.overview.Nodes) - len(nodes); more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more (press n)", more))
	}
	return lines
}

// urgency orders nodes for a short list.
func urgency(n api.Node) float64 {
	if n.State == api.NodeDead || n.State == api.NodeSuspect || n.State == api.NodeExpired {
		return math.Inf(1)
	}
	return n.Load * n.Speed
}

// nodeWords returns the state of a node as the live page words it, such as "owner present".
func nodeWords(n api.Node) string {
	phrases := map[string]string{"owner": "owner present", "battery": "on battery", "closed": "takes no guests", "stays": "keeps its jobs"}
	words := strings.Split(nodeState(n), ",")
	if n.State != api.NodeAlive || len(words) == 1 {
		return n.State
	}
	for i, w := range words {
		words[i] = cmp.Or(phrases[w], w)
	}
	return strings.Join(words[1:], ", ")
}

// processLines returns a title and the page of rows that contains the cursor. room is the number of
// rows on a page.
func (t *top) processLines(room int) []string {
	if len(t.rows) == 0 && t.filter != "" {
		return []string{"No process matches the filter. Esc shows all."}
	}
	if len(t.rows) == 0 {
		return []string{"No movable process is busy. mosixctl ps -a lists the others."}
	}
	freezes := map[id.Process]string{}
	for _, m := range t.overview.Moves {
		if m.Result == api.ResultMoved {
			freezes[id.Process{Home: m.Home, PID: m.PID}] = console.HumanMS(m.FreezeMS)
		}
	}
	tab := console.Table{Columns: []console.Column{{Title: "PID", Right: true}, {Title: "USER"}, {Title: "WHERE"}, {Title: "STATE"}, {Title: "%CPU", Right: true}, {Title: "CPU", Right: true}, {Title: "MEMORY", Right: true}, {Title: "FREEZE", Right: true}, {Title: "COPY", Right: true}, {Title: "IN"}, {Title: "COMMAND"}}}
	tab.Columns[tab.Find(topOrders[t.order].column)].Title += map[bool]string{false: "▾", true: "▴"}[t.reversed]
	first := t.cursor / room * room
	for _, p := range t.rows[first:min(first+room, len(t.rows))] {
		tab.Add(console.Cut(processID(p).String(), 18), console.Cut(p.User, 8), console.Cut(location(p), 22), processState(p), t.cpu.share(p), console.HumanCPU(p.CPUSeconds), console.HumanBytes(p.RSSBytes),
			cmp.Or(freezes[processID(p)], "-"), copyAge(p), enclosure(p), console.Cut(withoutFolder(command(p)), t.width))
	}
	dropEnclosures(&tab, t.rows)
	for _, title := range []string{"USER", "MEMORY", "FREEZE", "IN"} {
		if tab.Find(title) >= 0 && tab.Room(len(tab.Columns)-1, t.width) < readable/2 {
			tab.Drop(title)
		}
	}
	lines := tab.Lines()
	chosen := &lines[1+t.cursor-first]
	lines[0], *chosen = bold.Styled(lines[0]), selected.Styled(*chosen+strings.Repeat(" ", max(t.width-ansi.StringWidth(*chosen), 0)))
	return lines
}

// location returns the node of a process, and the target while it moves.
func location(p api.Process) string {
	if p.MovingTo != "" && p.MovingTo != p.Where {
		return fmt.Sprintf("%s → %s", p.Where, p.MovingTo)
	}
	return string(p.Where)
}
