package cli

import (
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

func TestEventFilter(t *testing.T) {
	now := time.Date(2026, 12, 1, 14, 0, 0, 0, time.Local)
	var es []api.Event
	for i := range 20 {
		es = append(es, api.Event{Seq: uint64(i + 1), UnixMS: now.Add(time.Duration(i-20) * time.Minute).UnixMilli(), PID: id.HomePID(100 + i%2), Home: "n1"})
	}
	es[4] = api.Event{Seq: 5, UnixMS: es[4].UnixMS, Text: "no move: 104@n1 stays: it is locked"}
	since := func(s string) time.Time {
		at, err := parseSince(s, now)
		if err != nil {
			t.Error(err)
		}
		return at
	}
	for _, tc := range []struct {
		f     eventFilter
		want  int
		first uint64
	}{
		{eventFilter{last: -1}, 20, 1}, {eventFilter{last: 3}, 3, 18}, {eventFilter{}, 0, 0}, {eventFilter{last: -1, pid: 101}, 10, 2},
		{eventFilter{last: 2, pid: 100, home: "N1"}, 2, 17}, {eventFilter{last: -1, home: "n2"}, 0, 0},
		{eventFilter{last: -1, pid: 104}, 1, 5}, {eventFilter{last: -1, pid: 104, home: "N1"}, 1, 5}, {eventFilter{last: -1, pid: 104, home: "n"}, 0, 0}, {eventFilter{last: -1, pid: 4}, 0, 0}, {eventFilter{last: -1, since: since("5m")}, 5, 16},
		{eventFilter{last: -1, since: since("13:50")}, 10, 11}, {eventFilter{last: -1, since: since("2026-12-01 13:58")}, 2, 19}, {eventFilter{last: -1, since: since("2026-12-01")}, 20, 1},
	} {
		got := tc.f.apply(es)
		if len(got) != tc.want || tc.want > 0 && got[0].Seq != tc.first {
			t.Errorf("%+v: %d events, want %d from %d on", tc.f, len(got), tc.want, tc.first)
		}
	}
	for _, s := range []string{"yesterday", "-5m", "25:00", ""} {
		if _, err := parseSince(s, now); err == nil || !strings.Contains(err.Error(), "--since") {
			t.Errorf("%q: %v", s, err)
		}
	}
}
