package owner

import (
	"bufio"
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/godbus/dbus/v5"
	"github.com/godbus/dbus/v5/prop"

	"mosix/internal/feature"
	"mosix/internal/logind"
	"mosix/test/wait"
)

const login1 = logind.Name

// systemBus starts a message bus for one test, and makes it the system bus of this process.
func systemBus(t *testing.T) {
	t.Helper()
	feature.NeedPrograms(t, "dbus-daemon")
	dir := t.TempDir()
	conf := filepath.Join(dir, "bus.conf")
	if err := os.WriteFile(conf, []byte(`<!DOCTYPE busconfig PUBLIC "-//freedesktop//DTD D-Bus Bus Configuration 1.0//EN"
 "http://www.freedesktop.org/standards/dbus/1.0/busconfig.dtd">
<busconfig><type>system</type><listen>unix:path=`+dir+`/bus</listen><auth>EXTERNAL</auth>
<policy context="default"><allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>
`), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("dbus-daemon", "--nofork", "--print-address", "--config-file="+conf)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("dbus-daemon has not said its address: %v", err)
	}
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", strings.TrimSpace(address))
}

// login is a service on the bus that answers as systemd-logind 252 does.
type login struct {
	t    *testing.T
	conn *dbus.Conn

	mu   sync.Mutex
	rows []row
}

type row struct {
	ID   string
	UID  uint32
	User string
	Seat string
	Path dbus.ObjectPath
}

// ListSessions is the method of org.freedesktop.login1.Manager.
func (l *login) ListSessions() ([]row, *dbus.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rows, nil
}

func startLogin(t *testing.T) *login {
	t.Helper()
	conn, err := dbus.ConnectSystemBus()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	l := &login{t: t, conn: conn}
	if err := conn.Export(l, "/org/freedesktop/login1", login1+".Manager"); err != nil {
		t.Fatal(err)
	}
	if r, err := conn.RequestName(login1, dbus.NameFlagDoNotQueue); err != nil || r != dbus.RequestNameReplyPrimaryOwner {
		t.Fatal(r, err)
	}
	return l
}

// add makes a session of anna's on seat0, and sends the signal for it.
func (l *login) add(id string, change map[string]any) *prop.Properties {
	l.t.Helper()
	path := dbus.ObjectPath("/org/freedesktop/login1/session/_3" + id)
	session := map[string]*prop.Prop{}
	for name, v := range map[string]any{"Id": id, "Name": "anna", "Remote": false, "Type": "wayland", "Class": "user", "Active": true,
		"State": "active", "IdleHint": false, "IdleSinceHint": uint64(0), "LockedHint": false} {
		if c, ok := change[name]; ok {
			v = c
		}
		session[name] = &prop.Prop{Value: v, Emit: prop.EmitTrue}
	}
	p, err := prop.Export(l.conn, path, prop.Map{login1 + ".Session": session})
	if err != nil {
		l.t.Fatal(err)
	}
	seat, ok := change["Seat"].(string)
	if !ok {
		seat = "seat0"
	}
	l.mu.Lock()
	l.rows = append(l.rows, row{id, 1000, "anna", seat, path})
	l.mu.Unlock()
	if err := l.conn.Emit("/org/freedesktop/login1", login1+".Manager.SessionNew", id, path); err != nil {
		l.t.Fatal(err)
	}
	return p
}

// TestLogind: each change of a session is known after its signal, long before the next look without one.
func TestLogind(t *testing.T) {
	systemBus(t)
	server := startLogin(t)
	client := &Logind{Log: slog.New(slog.DiscardHandler)}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { client.Watch(ctx); close(ended) }()
	defer func() { stop(); <-ended }()

	m := &Machine{Sessions: client, Devices: &Devices{Dir: t.TempDir()}}
	until := func(want bool, text string) {
		t.Helper()
		yes, why := false, ""
		_, ok := wait.Until(refreshEvery/2, func() bool {
			yes, why = m.Present(time.Now(), 5*time.Minute)
			return yes == want && why == text
		})
		if !ok {
			t.Fatalf("present: %v, %q; want %v, %q", yes, why, want, text)
		}
	}
	until(false, "")
	desktop := server.add("1", nil)
	until(true, "anna has an active session on seat0")
	session := login1 + ".Session"
	desktop.SetMust(session, "LockedHint", true)
	until(false, "the session of anna on seat0 is locked")
	desktop.SetMust(session, "LockedHint", false)
	until(true, "anna has an active session on seat0")
	desktop.SetMust(session, "IdleHint", true)
	until(false, "anna has an active session on seat0, which is idle")
	desktop.SetMust(session, "Active", false)
	until(false, "")
	server.add("3", map[string]any{"State": "closing"}) // logged out, with a process left
	server.add("2", map[string]any{"Type": "tty", "IdleSinceHint": uint64(time.Now().Add(-time.Hour).UnixMicro())})
	until(false, "anna has an active session on seat0, last used 60 min ago")
	desktop.SetMust(session, "Active", true)
	desktop.SetMust(session, "IdleHint", false)
	until(true, "anna has an active session on seat0")
}

// TestLogindComesLater: an agent that starts before D-Bus or logind, or outlives logind, asks again.
func TestLogindComesLater(t *testing.T) {
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path="+filepath.Join(t.TempDir(), "none"))
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var server *login
	client := &Logind{Log: slog.New(slog.DiscardHandler)}
	client.Notice = func() {
		if s := client.Sessions(); len(s) == 1 && s[0].User == "anna" && s[0].inFront() {
			server.conn.Close() // logind ends, and the bus says so
		}
	}
	steps := []struct {
		failure string
		then    func()
	}{
		{"system bus", func() { systemBus(t) }},
		{"find logind", func() { server = startLogin(t); server.add("1", nil) }},
		{"logind has ended", stop},
	}
	logind.Watch(ctx, client.follow, func(err error) {
		if !strings.Contains(err.Error(), steps[0].failure) || client.Sessions() != nil {
			t.Fatalf("%v, with the sessions %v; want %s", err, client.Sessions(), steps[0].failure)
		}
		steps[0].then()
		steps = steps[1:]
	})
	if len(steps) > 0 {
		t.Errorf("no failure %q", steps[0].failure)
	}
}
