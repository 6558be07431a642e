package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/node/api"
)

// psColumn is a column of mosixctl ps.
type psColumn struct {
	title string
	right bool
	cell  func(api.Process) string
	// remote replaces cell in a list with processes of other nodes, unless it is nil.
	remote func(api.Process) string
	width  int // 0: that of the widest cell
}

// psColumns has the columns by their names for -o. The names of times and sizes that procps also
// has give its title and its unit.
var psColumns = map[string]psColumn{
	"pid":       {title: "PID", right: true, cell: pidCell, remote: pidWithHome},
	"where":     {title: "WHERE", cell: func(p api.Process) string { return string(p.Where) }},
	"home":      {title: "HOME", cell: func(p api.Process) string { return string(p.Home) }},
	"state":     {title: "STATE", cell: processState},
	"stat":      {title: "STAT", cell: processState},
	"cpu":       {title: "CPU", right: true, cell: func(p api.Process) string { return console.HumanCPU(p.CPUSeconds) }},
	"time":      {title: "TIME", right: true, cell: timeCell},
	"cputime":   {title: "TIME", right: true, cell: timeCell},
	"times":     {title: "TIME", right: true, cell: secondsCell},
	"cputimes":  {title: "TIME", right: true, cell: secondsCell},
	"memory":    {title: "MEMORY", right: true, cell: func(p api.Process) string { return console.HumanBytes(p.RSSBytes) }},
	"rss":       {title: "RSS", right: true, cell: func(p api.Process) string { return strconv.FormatUint(p.RSSBytes>>10, 10) }},
	"user":      {title: "USER", cell: userCell},
	"uname":     {title: "USER", cell: userCell},
	"thr":       {title: "THR", right: true, cell: threadsCell},
	"nlwp":      {title: "NLWP", right: true, cell: threadsCell},
	"thcount":   {title: "THCNT", right: true, cell: threadsCell},
	"moves":     {title: "MOVES", right: true, cell: func(p api.Process) string { return strconv.Itoa(p.Moves) }},
	"calls":     {title: "CALLS", right: true, cell: func(p api.Process) string { return ifAway(p, strconv.FormatUint(p.ForwardedCalls, 10)) }},
	"waits":     {title: "WAITS", right: true, cell: func(p api.Process) string { return ifAway(p, fmt.Sprintf("%.2fs", p.Talk)) }},
	"copy":      {title: "COPY", right: true, cell: copyAge},
	"in":        {title: "IN", cell: enclosure},
	"unit":      {title: "UNIT", cell: func(p api.Process) string { return cmp.Or(p.Unit, "-") }},
	"container": {title: "CONTAINER", cell: func(p api.Process) string { return cmp.Or(p.Container, "-") }},
	"command":   {title: "COMMAND", cell: command},
	"args":      {title: "COMMAND", cell: command},
	"cmd":       {title: "CMD", cell: command},
	"comm":      {title: "COMMAND", cell: nameCell},
	"ucomm":     {title: "COMMAND", cell: nameCell},
	"ucmd":      {title: "CMD", cell: nameCell},
	"stays":     {title: "STAYS", cell: func(p api.Process) string { return kinds(p.Refusals) }},
}

// pidCell names the home of a guest, because a PID without @node is a process of this node.
func pidCell(p api.Process) string {
	if p.Guest {
		return pidWithHome(p)
	}
	return strconv.Itoa(int(p.PID))
}

func pidWithHome(p api.Process) string { return processID(p).String() }
func userCell(p api.Process) string    { return p.User }
func threadsCell(p api.Process) string { return strconv.Itoa(p.Threads) }
func secondsCell(p api.Process) string { return strconv.Itoa(int(p.CPUSeconds)) }

func nameCell(p api.Process) string {
	if p.Hidden {
		return "-"
	}
	return cmp.Or(p.Name, "-")
}

// timeCell returns the CPU time as [DD-]HH:MM:SS.
func timeCell(p api.Process) string {
	const day = 24 * 3600
	s := int(p.CPUSeconds)
	clock := fmt.Sprintf("%02d:%02d:%02d", s%day/3600, s/60%60, s%60)
	if s >= day {
		return fmt.Sprintf("%d-%s", s/day, clock)
	}
	return clock
}

func ifAway(p api.Process, cell string) string {
	if p.State == api.ProcessAway {
		return cell
	}
	return "-"
}

// fit gives a cell or the title the width of the column. As in procps, it cuts only text, and not
// in the last column.
func (c psColumn) fit(cell string, last bool) string {
	switch {
	case c.right:
		return fmt.Sprintf("%*s", c.width, cell)
	case last:
		return cell
	}
	return fmt.Sprintf("%-*s", c.width, console.Cut(cell, c.width))
}

const widestColumn = 1000

// psFormat is the value of ps -o: the columns of all its occurrences.
type psFormat []psColumn

func (f *psFormat) String() string { return "" }
func (f *psFormat) Type() string   { return "string" }

// Set adds columns. Commas or blanks separate them, and each has the form NAME[:WIDTH][=TITLE].
func (f *psFormat) Set(list string) error {
	items := strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(items) == 0 {
		return errors.New("want names of columns, such as pid,where,args")
	}
	for _, item := range items {
		item, title, renamed := strings.Cut(item, "=")
		name, width, sized := strings.Cut(item, ":")
		c, known := psColumns[strings.ToLower(name)]
		if !known {
			return fmt.Errorf("there is no column %q; the columns are %s", name, psColumnNames())
		}
		if sized {
			var err error
			if c.width, err = strconv.Atoi(width); err != nil || c.width < 1 || c.width > widestColumn {
				return fmt.Errorf("the width %q of %s is not a number from 1 to %d", width, name, widestColumn)
			}
		}
		if renamed {
			c.title = console.Printable(title)
		}
		*f = append(*f, c)
	}
	return nil
}

func psColumnNames() string { return strings.Join(slices.Sorted(maps.Keys(psColumns)), ", ") }

// usualColumns returns the columns without -o. Scripts count them, so a new one can only be the last.
func usualColumns(wide, all bool) (f psFormat) {
	names := []string{"pid", "where", "state", "cpu", "memory", "user"}
	if wide {
		names = append(names, "home", "thr", "moves", "calls", "waits")
	}
	if names = append(names, "copy", "in", "command"); all {
		names = append(names, "stays")
	}
	for _, name := range names {
		f = append(f, psColumns[name])
	}
	return f
}

// table returns a row for each process. remote says that they may belong to other nodes.
func (f psFormat) table(ps []api.Process, remote bool) (t console.Table) {
	for i, c := range f {
		t.Columns = append(t.Columns, console.Column{Title: c.fit(c.title, i == len(f)-1), Right: c.right})
	}
	t.NoTitles = !slices.ContainsFunc(f, func(c psColumn) bool { return c.title != "" })
	for _, p := range ps {
		row := make([]string, len(f))
		for i, c := range f {
			if remote && c.remote != nil {
				c.cell = c.remote
			}
			row[i] = c.fit(c.cell(p), i == len(f)-1)
		}
		t.Add(row...)
	}
	return t
}
