package console

import (
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Column is a column of a table. A left-aligned last column is not padded.
type Column struct {
	Title string
	Right bool // align right, for numbers
}

// Table prints rows in columns. Each column is as wide as its widest cell; two spaces separate
// them.
type Table struct {
	Columns  []Column
	Rows     [][]string
	NoTitles bool // print only the rows
}

func (t *Table) Add(cells ...string) { t.Rows = append(t.Rows, cells) }

// Print writes the table and cuts lines to width; 0 is no limit.
func (t *Table) Print(w io.Writer, width int) error {
	var b strings.Builder
	for _, line := range t.Lines() {
		b.WriteString(strings.TrimRight(Cut(line, width), " ") + "\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// Lines returns the titles and the rows.
func (t *Table) Lines() (out []string) {
	titles, widths := make([]string, len(t.Columns)), make([]int, len(t.Columns))
	lines := t.Rows
	if !t.NoTitles {
		lines = append([][]string{titles}, t.Rows...)
		for i, c := range t.Columns {
			titles[i], widths[i] = c.Title, utf8.RuneCountInString(c.Title)
		}
	}
	for _, r := range t.Rows {
		for i, cell := range r {
			r[i] = Printable(cell)
			widths[i] = max(widths[i], utf8.RuneCountInString(r[i]))
		}
	}
	for _, r := range lines {
		var line strings.Builder
		for i, cell := range r {
			pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
			switch {
			case t.Columns[i].Right:
				line.WriteString(pad + cell)
			case i == len(r)-1:
				line.WriteString(cell)
			default:
				line.WriteString(cell + pad)
			}
			if i < len(r)-1 {
				line.WriteString("  ")
			}
		}
		out = append(out, line.String())
	}
	return out
}

// Room returns how many characters of width the other columns leave for this column.
func (t *Table) Room(column, width int) int {
	width -= 2 * (len(t.Columns) - 1)
	for i, c := range t.Columns {
		if i == column {
			continue
		}
		widest := utf8.RuneCountInString(c.Title)
		for _, r := range t.Rows {
			widest = max(widest, utf8.RuneCountInString(r[i]))
		}
		width -= widest
	}
	return width
}

func (t *Table) Find(title string) int {
	return slices.IndexFunc(t.Columns, func(c Column) bool { return c.Title == title })
}

// Drop removes a column.
func (t *Table) Drop(title string) {
	i := t.Find(title)
	t.Columns = slices.Delete(t.Columns, i, i+1)
	for k, r := range t.Rows {
		t.Rows[k] = slices.Delete(r, i, i+1)
	}
}

// Cut shortens s to width columns; 0 is no limit.
func Cut(s string, width int) string {
	if width <= 0 || utf8.RuneCountInString(s) <= width {
		return s
	}
	return string([]rune(s)[:max(width-1, 0)]) + "…"
}

// Printable replaces characters that are not printable by "?". Other users choose their command
// lines, which could contain escape sequences for the terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r == utf8.RuneError || !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, s)
}
