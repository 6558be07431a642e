package owner

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/test/wait"
)

func TestJudge(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	before := func(d time.Duration) time.Time { return now.Add(-d) }
	desktop := Session{User: "anna", Seat: "seat0", Class: "user", Type: "x11", Active: true}
	with := func(change func(*Session)) []Session { s := desktop; change(&s); return []Session{s} }
	old := Input{Since: before(time.Hour)}
	used := Input{Since: before(time.Hour), Last: before(time.Minute), Device: "/dev/input/event3"}
	abandoned := Input{Since: before(9 * time.Hour), Last: before(8 * time.Hour), Device: "/dev/input/event3"}
	for name, c := range map[string]struct {
		sessions []Session
		input    Input
		want     bool
		why      string
	}{
		"a server without a seat":            {nil, Input{}, false, ""},
		"a key at the login screen":          {nil, used, true, "event3 was used 60 s ago"},
		"a desktop, and the mouse moves":     {[]Session{desktop}, used, true, "event3"},
		"an abandoned desktop":               {[]Session{desktop}, abandoned, false, "without input for 480 min"},
		"the same, never used since":         {[]Session{desktop}, old, false, "without input for 60 min"},
		"the agent has just started":         {[]Session{desktop}, Input{Since: before(time.Minute)}, true, "anna has an active session on seat0"},
		"no input device":                    {[]Session{desktop}, Input{}, true, "anna has an active session on seat0"},
		"idle, and no input device":          {with(func(s *Session) { s.Idle = true }), Input{}, false, "idle"},
		"idle, but used within owner_idle":   {with(func(s *Session) { s.Idle = true }), used, true, "event3"},
		"locked":                             {with(func(s *Session) { s.Locked = true }), Input{}, false, "locked"},
		"locked, and something moves":        {with(func(s *Session) { s.Locked = true }), used, false, "locked"},
		"locked behind the login screen":     {with(func(s *Session) { s.Locked, s.Active = true, false }), used, true, "event3"},
		"two seats, one is locked":           {append(with(func(s *Session) { s.Locked = true }), desktop), Input{}, true, "anna"},
		"a remote desktop":                   {with(func(s *Session) { s.Seat, s.Remote, s.IdleSince = "", true, before(time.Hour) }), abandoned, true, "remote"},
		"one that is idle":                   {with(func(s *Session) { s.Seat, s.Idle, s.IdleSince = "", true, before(time.Hour) }), abandoned, false, ""},
		"one that never reports":             {with(func(s *Session) { s.Seat = "" }), abandoned, false, ""},
		"a shared screen has woken":          {with(func(s *Session) { s.IdleSince = before(time.Hour) }), abandoned, true, "remote"},
		"the mouse had woken it":             {with(func(s *Session) { s.IdleSince = abandoned.Last.Add(time.Second) }), abandoned, false, "without input"},
		"over ssh":                           {with(func(s *Session) { s.Seat, s.Remote, s.Type = "", true, "tty" }), Input{}, false, ""},
		"the login screen":                   {with(func(s *Session) { s.Class = "greeter" }), Input{}, false, ""},
		"in the background":                  {with(func(s *Session) { s.Active = false }), Input{}, false, ""},
		"a class of newer versions":          {with(func(s *Session) { s.Class = "user-light" }), Input{}, true, "anna"},
		"text, typed a moment ago":           {with(func(s *Session) { s.Type, s.IdleSince = "tty", before(time.Second) }), Input{}, true, "used 1 s ago"},
		"text, abandoned, never called idle": {with(func(s *Session) { s.Type, s.IdleSince = "tty", before(time.Hour) }), Input{}, false, "last used 60 min ago"},
	} {
		yes, why := judge(now, 5*time.Minute, c.sessions, c.input)
		if yes != c.want || !strings.Contains(why, c.why) || c.why == "" && why != "" {
			t.Errorf("%s: %v, %q; want %v, %q", name, yes, why, c.want, c.why)
		}
	}
}

func TestDevices(t *testing.T) {
	dir, sys := t.TempDir(), t.TempDir()
	path := filepath.Join(dir, "event0")
	for _, p := range []string{path, filepath.Join(dir, "event1"), filepath.Join(dir, "mouse0")} {
		if err := syscall.Mkfifo(p, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	capabilities := func(name string, of map[string]string) {
		d := filepath.Join(sys, name, "device", "capabilities")
		if err := os.MkdirAll(d, 0o700); err != nil {
			t.Fatal(err)
		}
		for kind, bits := range of {
			if err := os.WriteFile(filepath.Join(d, kind), []byte(bits+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	capabilities("event0", map[string]string{"abs": "0", "key": "402000007 ff9f207ac14057ff febeffdfffefffff fffffffffffffffe", "rel": "0"})
	capabilities("event1", map[string]string{"abs": "7", "key": "0", "rel": "0"}) // an accelerometer
	noticed := make(chan struct{}, 10)
	d := &Devices{Dir: dir, Sys: sys, Notice: func() { noticed <- struct{}{} }}
	if in := d.Input(); in.Since.IsZero() || !in.Last.IsZero() {
		t.Fatalf("before a key was pressed: %+v", in)
	}
	press := func(path string) error {
		f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.Write([]byte{16: 1, 23: 0}) // a key
		return err
	}
	if err := press(filepath.Join(dir, "event1")); err == nil {
		t.Error("a sensor is watched")
	}
	// To its reader a pipe without a writer is a device that was unplugged. It is watched again at the next look.
	for range 2 {
		before := d.Input().Last
		wait.For(t, "a pressed key is noticed", func() bool {
			if !d.Input().Last.Equal(before) {
				return true
			}
			_ = press(path) // fails until the pipe has a reader
			return false
		})
	}
	if in := d.Input(); in.Device != path {
		t.Errorf("%+v", in)
	}
	<-noticed
	if len(noticed) > 0 {
		t.Error("the second of two keys was reported as the end of a pause")
	}
}

func TestJackIsNoPerson(t *testing.T) {
	jack, key := []byte{16: 5, 47: 0}, []byte{16: 1, 47: 0} // each with its EV_SYN
	if byPerson(jack) || !byPerson(append(jack, key...)) {
		t.Error("only the key shows a person")
	}
}
