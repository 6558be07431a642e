package node

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/hours"
	"mosix/node/api"
	"mosix/node/control"
)

func TestRecess(t *testing.T) {
	nights, err := hours.Parse("19:00-07:00")
	if err != nil {
		t.Fatal(err)
	}
	at := func(hour int) time.Time { return time.Date(2026, 1, 5, hour, 0, 0, 0, time.FixedZone("CET", 3600)) }
	anna := func(hour int) timeOff { return timeOff{at(hour).UTC(), "anna"} }
	for _, c := range []struct {
		w    wishes
		hour int
		want string
	}{
		{wishes{}, 20, ""},
		{wishes{UserPause: anna(20)}, 20, ""},
		{wishes{UserPause: anna(9)}, 12, "it is outside its guest_hours (19:00-07:00) until Mon 5 Jan 19:00 CET"},
		{wishes{UserPause: anna(19)}, 12, "it is paused by anna (mosixctl block --for) until Mon 5 Jan 19:00 CET"},
		{wishes{UserPause: anna(8)}, 5, "it is paused by anna (mosixctl block --for), and then outside its guest_hours (19:00-07:00) until Mon 5 Jan 19:00 CET"},
		{wishes{UserPause: anna(21), RootPause: timeOff{at(22), "root"}}, 20, "it is paused by root (mosixctl block --for) until Mon 5 Jan 22:00 CET"},
	} {
		if got := c.w.recessAt(at(c.hour), nights); got.why != c.want {
			t.Errorf("%+v at %d: %q, want %q", c.w, c.hour, got.why, c.want)
		}
	}
}

// TestClockSteps steps the agent's clock with clock_skew. A sleep looks like a step forward.
func TestClockSteps(t *testing.T) {
	p := &presence{base: &base{conf: config.Config{StateDir: t.TempDir()}, log: slog.New(slog.DiscardHandler)}}
	p.open()
	after := func(step time.Duration, want string) {
		t.Helper()
		p.conf.ClockSkew += config.Duration(step)
		if what, why := p.closed(); what != want {
			t.Fatalf("after a step of %v: %q (%s), want %q", step, what, why, want)
		}
		p.lookForOwner()
	}
	pause := func() {
		t.Helper()
		if err := p.pauseGuests(t.Context(), control.Asker{}, 3*time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	pause()
	after(2*time.Hour, api.Paused)
	after(time.Hour, "")
	after(-time.Hour, "") // a pause that is over stays so
	pause()
	after(-1000*time.Hour, api.Paused)
	after(api.LongestPause, "")

	if err := p.conf.GuestHours.UnmarshalTOML(p.wallClockLocked().Add(48 * time.Hour).Weekday().String()); err != nil {
		t.Fatal(err)
	}
	after(0, api.OffHours)
	after(48*time.Hour, "")
	after(-96*time.Hour, api.OffHours)
}

// TestSavedPause holds the stored form of a pause.
func TestSavedPause(t *testing.T) {
	p := &presence{base: &base{conf: config.Config{StateDir: t.TempDir()}, log: slog.New(slog.DiscardHandler)}}
	const saved = `{"blocked":false,"stay":true,"owner":"auto","root_pause":{"until":"2026-01-05T18:00:00Z","by":"root"},"user_pause":{"until":"2026-01-05T20:00:00+01:00","by":"anna"}}`
	if err := os.WriteFile(filepath.Join(p.conf.StateDir, wishesFile), []byte(saved), 0o600); err != nil {
		t.Fatal(err)
	}
	p.open()
	if w := p.own.wishes; w.Blocked || !w.Stay || w.RootPause.Until.Unix() != 1767636000 || w.UserPause.Until.Unix() != 1767639600 || w.UserPause.By != "anna" {
		t.Errorf("%+v", w)
	}
}
