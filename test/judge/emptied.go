package judge

import (
	"slices"
	"strings"
)

// emptied recognizes a known fault of late output, which docs/limits.md lists. Home holds the truncation of
// a protected guest. An fstat shows the time of the call, and the file gets another time when home makes it.
type emptied struct {
	actors map[string]bool   // those that have emptied a file away from home
	turns  map[string]string // by inode: the turn whose times such an fstat has shown
}

func newEmptied() emptied { return emptied{map[string]bool{}, map[string]string{}} }

// note takes each entry of the moved run, in their order.
func (m emptied) note(e entry) {
	op := word(e.call, 0)
	switch {
	case !e.away:
	case op == "open" && strings.Contains(e.call, "O_TRUNC"), op == "ftruncate" && word(e.call, 2) == "0":
		m.actors[e.actor] = true
	case op == "fstat" && m.actors[e.actor] && e.get("size") == "0":
		m.turns[e.get("ino")] = turnOf(e.get("ctime"))
	}
}

// explains reports whether two entries differ only in how often such a file has changed within that turn.
func (m emptied) explains(d *disk, got, want entry) bool {
	turn, noted := m.turns[got.get("ino")]
	return noted && slices.EqualFunc(got.fields, want.fields, func(g, w field) bool {
		isChange := g.key == w.key && (g.key == "mtime" || g.key == "ctime")
		return d.sameField(g, w) || isChange && turnOf(g.value) == turn && turnOf(w.value) == turn
	})
}

// turnOf returns the turn in the label of a time.
func turnOf(label string) string {
	turn, _, _ := strings.Cut(label, ".")
	return turn
}
