package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"mosix/test/cluster"
)

// entry has the results of one call, or the events of one step, or a file at the end.
type entry struct {
	at, actor, call string // at is line.round, or "end"
	fields          []field
	away            bool // the actor was away before and after its turn
}

type field struct{ key, value string }

func (e entry) get(key string) string {
	for _, f := range e.fields {
		if f.key == key {
			return f.value
		}
	}
	return ""
}

func (e entry) String() string { return fmt.Sprintf("%s %s %s", e.at, e.actor, e.call) }

// trace is what the player has printed about a run.
type trace struct {
	restart               cluster.Restart
	entries               []entry
	broken                []string       // laws
	hung                  string         // the actor that did not answer, and the line of the script
	pids                  map[string]int // by actor
	failed                []string       // the errors of moves
	moved, refused, raced int
	killed                int    // guests, at the request of the player
	complaints            string // standard error
}

// explicitBefore is above all times that scripts set, and below the present. Its unit is 1 ns.
const explicitBefore = 1_500_000_000e9

// labeller replaces the numbers that differ between two runs with labels that keep their relations.
// An inode, device or mount is named by its first appearance. A time is named by the turn in which
// the kernel took it.
type labeller struct {
	disk  *disk
	atime bool // the player has kept reads and changes in different ticks

	labels map[field]string
	count  map[string]int     // labels by key
	ticks  []tick             // in ascending order
	times  map[string][]int64 // the values seen, by inode, key and turn
	stored map[string]bool    // inodes that were written through a mapping
}

type tick struct {
	time int64
	turn string
}

// parseTrace reads the output of the player.
func parseTrace(text string, d *disk, atime bool) (t trace) {
	l := labeller{disk: d, atime: atime, labels: map[field]string{}, count: map[string]int{}, times: map[string][]int64{}, stored: map[string]bool{}}
	away := false
	t.pids = map[string]int{}
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		n, _ := strconv.ParseInt(word(line, 1), 10, 64) // 0 in lines without a number
		switch word(line, 0) {
		case "#away":
			away = n == 1
		case "#tick":
			l.ticks = append(l.ticks, tick{n, word(line, 2)})
		case "#pid":
			l.labels[field{"pid", word(line, 1)}] = word(line, 2)
			t.pids[word(line, 2)] = int(n)
		case "#moved":
			t.moved++
		case "#refused":
			t.refused++
		case "#failed":
			t.failed = append(t.failed, strings.TrimPrefix(line, "#failed "))
		case "#raced":
			t.raced += int(n)
		case "#hung":
			t.hung = strings.TrimPrefix(line, "#hung ")
		case "#broken":
			t.broken = append(t.broken, strings.TrimPrefix(line, "#broken "))
		default:
			columns := append(strings.Split(line, "\t"), "", "", "")
			t.entries = append(t.entries, entry{columns[0], columns[1], columns[2], l.fields(columns[3]), away})
		}
	}
	return t
}

func (l *labeller) fields(text string) (fields []field) {
	inode := ""
	for _, pair := range strings.Fields(text) {
		key, value, _ := strings.Cut(pair, "=")
		switch key {
		case "new":
			delete(l.labels, field{"ino", value})
			value = l.label("ino", value)
		case "ino":
			value = l.label(key, value)
			inode = value
		case "stored":
			value = l.label("ino", value)
			l.stored[value] = true
		case "dev", "mount":
			value = l.label(key, value)
		case "pid":
			value = cmp.Or(l.labels[field{key, value}], value)
		case "atime", "mtime", "ctime", "btime":
			value = l.time(inode, key, value)
		case "blocks":
			if l.disk.blocksVary {
				continue
			}
		}
		fields = append(fields, field{key, value})
	}
	return fields
}

func (l *labeller) label(key, value string) string {
	f := field{key, value}
	if l.labels[f] == "" {
		l.count[key]++
		l.labels[f] = fmt.Sprint("#", l.count[key])
	}
	return l.labels[f]
}

func (l *labeller) time(inode, key, value string) string {
	ns, err := strconv.ParseInt(value, 10, 64)
	switch {
	case l.stored[inode] && key != "btime":
		return "any" // a store sets the times only if it faults, which depends on writeback
	case err != nil || ns < explicitBefore:
		return value
	case key == "atime" && !l.atime:
		return "recent"
	}
	turn := "start"
	for _, t := range l.ticks {
		if t.time <= ns {
			turn = t.turn
		}
	}
	if l.disk.coarseTimes || key == "atime" || key == "btime" {
		return turn
	}
	// Each change after a stat gets a new time, so the changes within a turn can be counted too.
	of := inode + key + turn
	if !slices.Contains(l.times[of], ns) {
		l.times[of] = append(l.times[of], ns)
	}
	return fmt.Sprintf("%s.%d", turn, 1+slices.Index(l.times[of], ns))
}

// status returns the wait status of an actor.
func (t trace) status(actor string) string {
	for _, e := range t.entries {
		if e.call == "exit" && e.actor == actor {
			return e.get("status")
		}
	}
	return "unknown"
}
