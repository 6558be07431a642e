package procfs

import (
	"strings"
	"testing"
)

const idleRing = "pos:\t0\nflags:\t02000002\nino:\t77\nSqHead:\t3\nSqTail:\t3\nCachedSqHead:\t3\nCqHead:\t3\nCachedCqTail:\t3\nSqThread:\t-1\nUserBufs:\t0\nPollList:\nCqOverflowList:\n"

func TestParseRing(t *testing.T) {
	for _, c := range []struct{ from, to, busy string }{
		{"", "", ""},
		{"CachedSqHead:\t3", "CachedSqHead:\t4", "in flight"},
		{"PollList:\n", "PollList:\n  op=22, task_works=0\n", "in flight"},
		{"SqThread:\t-1", "SqThread:\t812", "polls"},
		{"UserBufs:\t0", "UserBufs:\t2", "buffers"},
		{"PollList:\n", "", "does not show"},
	} {
		r, err := ParseRing([]byte(strings.Replace(idleRing, c.from, c.to, 1)))
		if err != nil || r.Inode != 77 || !strings.Contains(r.Busy, c.busy) || (r.Busy == "") != (c.busy == "") {
			t.Errorf("with %q: %+v, %v", c.to, r, err)
		}
	}
}

func FuzzParseRing(f *testing.F) {
	f.Add(idleRing)
	f.Fuzz(func(t *testing.T, text string) {
		if r, err := ParseRing([]byte(text)); err == nil && r.Busy == "" && !strings.Contains(text, "SqThread") {
			t.Error("a ring without a state counts as idle")
		}
	})
}
