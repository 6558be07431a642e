package gains

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"testing"
	"time"

	"mosix/node/api"
)

// TestSaving compares the estimate for 10 s with the time that home alone would have needed.
func TestSaving(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name         string
		cpus, ready  float64
		away         int // number of processes that each do the stretch
		stretch      Stretch
		saved, calls float64
	}{
		{"nine programs on three halves of a CPU", 0.5, 3, 6, Stretch{CPU: 10.0 / 6, Speed: 1, Crowd: 6}, 20, 0},
		{"two programs, one processor", 1, 1, 1, Stretch{CPU: 10, Speed: 1, Crowd: 1}, 10, 0},
		{"home had a free processor", 4, 2, 1, Stretch{CPU: 10, Speed: 1, Crowd: 1}, 0, 0},
		{"the host is twice as fast", 4, 0, 1, Stretch{CPU: 10, Speed: 2, Crowd: 1}, 10, 0},
		{"the host is half as fast", 4, 0, 1, Stretch{CPU: 10, Speed: 0.5, Crowd: 1}, -5, 0},
		{"the host is crowded", 4, 0, 1, Stretch{CPU: 2.5, Speed: 1, Crowd: 4}, -7.5, 0},
		{"the host's load is out of date", 4, 0, 1, Stretch{CPU: 10, Speed: 1, Crowd: 4}, 0, 0},
		{"it waits for its calls", 4, 0, 1, Stretch{CPU: 2, Speed: 1, Crowd: 1, Talk: 4}, -8, 8},
		{"it sleeps most of the time", 4, 0, 1, Stretch{CPU: 1, Speed: 1, Crowd: 1, Talk: 1}, -1, 1},
		{"it only sleeps", 1, 5, 1, Stretch{Speed: 1, Crowd: 1}, 0, 0},
		{"eight threads leave two processors", 2, 0, 1, Stretch{CPU: 80, Threads: 8, Speed: 1, Crowd: 1}, 30, 0},
	} {
		tc.stretch.Seconds = 10
		g := Home{CPUs: tc.cpus, Ready: tc.ready, Away: float64(tc.away) * tc.stretch.Ready()}.Work(tc.stretch)
		if saved := g.SavedSeconds * float64(tc.away); !near(saved, tc.saved) || !near(g.CallsSeconds, tc.calls) || g.BorrowedCPUSeconds != tc.stretch.CPU {
			t.Errorf("%s: saved %v s in all, %+v for each; want %v s, and %v s for calls", tc.name, saved, g, tc.saved, tc.calls)
		}
	}
}

func near(a, b float64) bool { return math.Abs(a-b) < 1e-9 }

func TestCosts(t *testing.T) {
	t.Parallel()
	idle, busy := Home{CPUs: 2, Away: 1}, Home{CPUs: 2, Ready: 6, Away: 1}
	for i, tc := range [][2]api.Gain{
		{Home{CPUs: 2}.Pause(3), {MovesSeconds: 3, SavedSeconds: -3}},
		{busy.Pause(3), {}},
		{idle.Repeat(8, 5), {RepeatedSeconds: 13, SavedSeconds: -13}},
		{busy.Repeat(8, 5), {RepeatedSeconds: 4, SavedSeconds: -4}},
		{busy.Overhead(busy.Share(3), false), {CallsSeconds: 0.5, SavedSeconds: -0.5}},
		{busy.Overhead(1, true), {MovesSeconds: 0.5, SavedSeconds: -0.5}},
	} {
		if tc[0] != tc[1] {
			t.Errorf("case %d: %+v, want %+v", i, tc[0], tc[1])
		}
	}
}

func TestBook(t *testing.T) {
	t.Parallel()
	var b Book
	wednesday := time.Date(2026, 12, 2, 0, 30, 0, 0, time.FixedZone("east", 9*3600))
	for back := 99; back >= 0; back-- {
		b.Add(wednesday.AddDate(0, 0, -back), "ann", "n2", api.Gain{SavedSeconds: 1})
	}
	b.Add(wednesday, "bob", "n2", api.Gain{SavedSeconds: -5})
	stored, err := json.Marshal(b)
	var again Book
	if err != nil || json.Unmarshal(stored, &again) != nil || len(again.Days) > 8 {
		t.Fatalf("%v: %s", err, stored)
	}
	g := again.Report(wednesday)
	if g.Today.SavedSeconds != -4 || g.Week.SavedSeconds != -2 || g.All.SavedSeconds != 95 || g.Week.Nodes[0].SavedSeconds != -2 {
		t.Errorf("%+v", g)
	}
	if want := []api.NamedGain{{Name: "ann", Gain: api.Gain{SavedSeconds: 3}}, {Name: "bob", Gain: api.Gain{SavedSeconds: -5}}}; !reflect.DeepEqual(g.Week.Users, want) {
		t.Errorf("users of the week: %+v", g.Week.Users)
	}
	if g := again.Report(wednesday.AddDate(0, 0, 4)); g.Today.SavedSeconds != 0 || g.Week.SavedSeconds != -2 {
		t.Errorf("on Sunday: %+v", g)
	}
	if g := again.Report(wednesday.AddDate(0, 0, 5)); g.Week.SavedSeconds != 0 {
		t.Errorf("on Monday: %+v", g)
	}
}

func TestBookIsBounded(t *testing.T) {
	t.Parallel()
	var b Book
	now := time.Unix(1e9, 0)
	for i := range mostAccounts + 50 {
		b.Add(now, fmt.Sprint(i), "n2", api.Gain{LentCPUSeconds: 1})
	}
	if all := b.Report(now).All; len(all.Users) != mostAccounts+1 || all.LentCPUSeconds != mostAccounts+50 {
		t.Errorf("%d users, %v s", len(all.Users), all.LentCPUSeconds)
	}
}
