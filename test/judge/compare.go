package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// finding is a result that Linux has not given. Findings of one kind probably have one cause.
type finding struct{ kind, detail string }

// verdict is the result of a comparison.
type verdict struct {
	findings    []finding // the first of each kind
	calls, away int       // compared calls, and those of them that ran away from home
	suspect     string    // an actor that hangs or has ended early
	unsteady    string    // an entry that was that of a later unmoved run, but not of the first
}

func (v *verdict) add(kind, format string, args ...any) {
	if v.find(kind) == nil {
		v.findings = append(v.findings, finding{kind, fmt.Sprintf(format, args...)})
	}
}

func (v *verdict) find(kind string) *finding {
	if i := slices.IndexFunc(v.findings, func(f finding) bool { return f.kind == kind }); i >= 0 {
		return &v.findings[i]
	}
	return nil
}

// compare judges the moved run of s by its unmoved runs. An entry passes only if one of them has
// the very same entry. So a result is not excused just because the unmoved runs disagree.
func compare(s script, d *disk, moved trace, unmoved ...trace) (v verdict) {
	if moved.hung != "" {
		v.suspect = word(moved.hung, 0)
		v.add("a process hangs", "%s did not finish line %s", v.suspect, word(moved.hung, 1))
		return v
	}
	for _, law := range moved.broken {
		if s.isOutside() {
			kind, detail, _ := strings.Cut(law, "\t")
			v.suspect = "p0"
			v.add(kind, "%s", detail)
			continue
		}
		v.add(fmt.Sprintf("race %s %s: %s", word(s.race(), 1), word(s.race(), 2), law), "the law holds in the unmoved runs")
	}
	for i, want := range unmoved[0].entries {
		if i >= len(moved.entries) || moved.entries[i].String() != want.String() {
			v.suspect = want.actor
			v.add("a process or file is missing", "only the unmoved run has %v; the wait status is %s", want, moved.status(want.actor))
			return v
		}
		got := moved.entries[i]
		if got.actor != "-" && got.get("result") != "" {
			v.calls++
			if got.away {
				v.away++
			}
		}
		same := func(t trace) bool {
			return i < len(t.entries) && t.entries[i].String() == got.String() && slices.EqualFunc(t.entries[i].fields, got.fields, d.sameField)
		}
		switch {
		case same(unmoved[0]):
		case got.call == "exit" && d.small && word(s.race(), 1) == "log": // on a full disk, any of the racing writers may fail
		case d.roomVaries && (lacksRoom(got) || lacksRoom(want)): // from here on only the laws hold
			return v
		case slices.ContainsFunc(unmoved[1:], same):
			v.unsteady = cmp.Or(v.unsteady, fmt.Sprintf("%v: %v or %v", got, got.fields, want.fields))
		case !v.differs(d, got, want):
			return v
		}
	}
	if n := len(unmoved[0].entries); len(moved.entries) > n {
		v.add("a file is left over", "only the moved run has %v", moved.entries[n])
	}
	return v
}

// differs adds the findings for an entry. It returns false if later entries may differ as a result.
func (v *verdict) differs(d *disk, got, want entry) (goOn bool) {
	op := word(got.call, 0)
	if op == "inotify" {
		kind := "inotify: " + oddEvent(got.get("events"), want.get("events"))
		if onlyAddsOpens(got.get("events"), want.get("events")) {
			kind = extraOpens
		}
		v.add(kind, "after line %s:\n  moved:   %.500s\n  unmoved: %.500s", got.at, got.get("events"), want.get("events"))
		return true
	}
	if strings.Contains(op, "stat") {
		op = "stat"
	}
	for _, f := range slices.Concat(want.fields, got.fields) {
		if g, w := got.get(f.key), want.get(f.key); !d.sameField(field{f.key, g}, field{f.key, w}) {
			v.add(op+": "+f.key, "%v: %s=%s, but unmoved %s", got, f.key, cmp.Or(g, "none"), cmp.Or(w, "none"))
			if !strings.HasSuffix(f.key, "time") {
				return false
			}
		}
	}
	return true
}

// sameField reports whether two fields are equal. On ext4, st_blocks may differ by one block: a file
// of more than four extents needs an index, and gets it only at writeback.
func (d *disk) sameField(a, b field) bool {
	const block = 8 // sectors
	if !d.extents || a.key != "blocks" || b.key != "blocks" {
		return a == b
	}
	x, _ := strconv.Atoi(a.value) // 0 if the field is missing
	y, _ := strconv.Atoi(b.value)
	return x == y || min(x, y) > 4*block && max(x, y)-min(x, y) == block
}

// extraOpens is the kind of finding for which onlyAddsOpens holds.
const extraOpens = "inotify: extra open, access or close events"

// onlyAddsOpens reports whether got has all events of want in their order, and otherwise only opens,
// accesses and closes. Those can separate equal events that the kernel has joined in want.
func onlyAddsOpens(got, want string) bool {
	rest, last := strings.Split(want, ","), ""
	for event := range strings.SplitSeq(got, ",") {
		switch name, _, _ := strings.Cut(event, ":"); {
		case len(rest) > 0 && event == rest[0]:
			rest, last = rest[1:], event
		case event != last && name != "IN_OPEN" && name != "IN_ACCESS" && !strings.HasPrefix(name, "IN_CLOSE_"):
			return false
		}
	}
	return len(rest) == 0
}

// oddEvent names an event that one of two lists has more often.
func oddEvent(got, want string) string {
	for _, event := range strings.Split(got+want, ",") {
		name, _, _ := strings.Cut(event, ":")
		switch more := strings.Count(got, name+":") - strings.Count(want, name+":"); {
		case name == "":
		case more > 0:
			return "extra " + name
		case more < 0:
			return "missing " + name
		}
	}
	return "other names or order"
}

func lacksRoom(e entry) bool {
	return e.get("short") != "" || e.get("result") == "SIGBUS" || isRoomError(e.get("result")) || isRoomError(e.get("close"))
}

func isRoomError(result string) bool { return result == "ENOSPC" || result == "EDQUOT" }
