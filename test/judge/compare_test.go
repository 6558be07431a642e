package judge

import (
	"slices"
	"strings"
	"testing"
)

func TestCompare(t *testing.T) {
	const (
		full   = "2.1|p0|write f0 10|result=ENOSPC\n"
		early  = "2.1|p0|write f0 10|result=10\n"
		exits  = "end|p0|exit|status=0\n"
		ticks  = "#tick 1600000000000000000 line2\n#tick 1600000000000000100 line4\n"
		statAt = "5.1|p0|stat a|result=0 ino=7 mtime="

		empties   = ticks + "#away 1\n3.1|p0|ftruncate f0 0|result=0\n"
		looks     = "4.1|p0|fstat f0|result=0 ino=7 size=0 ctime=1600000000000000001\n"
		looksNext = "5.1|p0|stat a|result=0 ino=7 size=0 ctime=1600000000000000"
	)
	for _, c := range []struct {
		name, moved string
		unmoved     []string
		want        string // the kind of the finding
	}{
		{"inode numbers may differ", "1|p0|stat a|ino=5\n2|p0|stat b|ino=6\n", []string{"1|p0|stat a|ino=8\n2|p0|stat b|ino=7\n"}, ""},
		{"their relations may not", "1|p0|stat a|ino=5\n2|p0|stat b|ino=5\n", []string{"1|p0|stat a|ino=8\n2|p0|stat b|ino=7\n"}, "stat: ino"},
		{"a number is used again", "1|p0|stat a|ino=5\n2|p0|mkdir b|new=5\n", []string{"1|p0|stat a|ino=5\n2|p0|mkdir b|new=6\n"}, ""},
		{"times of one turn", ticks + statAt + "1600000000000000001\n", []string{ticks + statAt + "1600000000000000099\n"}, ""},
		{"times of two turns", ticks + statAt + "1600000000000000099\n", []string{ticks + statAt + "1600000000000000100\n"}, "stat: mtime"},
		{"an emptied file changes once more", empties + looks + looksNext + "002\n", []string{empties + looks + looksNext + "001\n"}, "stat: ctime"},
		{"explicit times", statAt + "1000000001000000001\n", []string{statAt + "1000000001000000000\n"}, "stat: mtime"},
		{"a second unmoved run agrees", "1|p0|read|data=2\n", []string{"1|p0|read|data=1\n", "1|p0|read|data=2\n"}, ""},
		{"unmoved runs only disagree", "1|p0|read|data=3\n", []string{"1|p0|read|data=1\n", "1|p0|read|data=2\n"}, "read: data"},
		{"an event too many", "1|-|inotify|events=IN_OPEN:a,\n", []string{"1|-|inotify|events=\n"}, extraOpens},
		{"a process has ended", exits, []string{early + exits}, "a process or file is missing"},
		{"a lost error", early + exits, []string{full + exits}, "write: result"},
		{"a late error", early + "3.1|p0|close f0|result=ENOSPC\n" + exits, []string{full}, "write: result"},
		{"an error without cause", full, []string{early}, "write: result"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := &disk{}
			parse := func(text string) trace { return parseTrace(strings.ReplaceAll(text, "|", "\t"), d, false) }
			var unmoved []trace
			for _, text := range c.unmoved {
				unmoved = append(unmoved, parse(text))
			}
			got := ""
			for _, f := range compare(script{{head: "start"}}, d, parse(c.moved), unmoved...).findings {
				got += f.kind
			}
			if got != c.want {
				t.Errorf("found %q, want %q", got, c.want)
			}
		})
	}
}

func TestShrink(t *testing.T) {
	s := scripts(allDisks(), themes...).Example(1)
	s = slices.Insert(s, len(s)/2, step{"turn p0 repeat=12", []string{"list d", "faulty", "list d"}})
	short := shrink(s, func(s script) bool { return strings.Contains(s.String(), "faulty") })
	if got, want := short[1:].String(), "turn p0 repeat=1\n  faulty\n"; got != want {
		t.Errorf("shrunk to\n%swant\n%s", got, want)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(scripts(allDisks(), themes...).Example(1).String())
	f.Add("#tick 5 line1\n1.1\tp0\tstat a\tresult=0 ino=3 mtime=1600000000000000000\n")
	f.Fuzz(func(t *testing.T, text string) {
		parseTrace(text, &disk{}, true)
		if once := parseScript(text).String(); parseScript(once).String() != once {
			t.Errorf("this script changes when it is read again:\n%s", once)
		}
	})
}

func TestOnlyAddsOpens(t *testing.T) {
	const unmoved = "IN_OPEN:a,IN_MODIFY:a,"
	for moved, want := range map[string]bool{
		"IN_OPEN:a,IN_CLOSE_WRITE:a,IN_OPEN:a,IN_MODIFY:a,": true,
		"IN_OPEN:a,IN_MODIFY:a,IN_ACCESS:a,":                true,
		"IN_OPEN:a,IN_ACCESS:a,":                            false,
		"IN_MODIFY:a,IN_OPEN:a,":                            false,
		"IN_OPEN:a,IN_ACCESS:a,IN_MODIFY:a,IN_DELETE:a,":    false,
	} {
		if got := onlyAddsOpens(moved, unmoved); got != want {
			t.Errorf("%s: %v, want %v", moved, got, want)
		}
	}
}
