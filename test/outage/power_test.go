package outage

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/power"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestInhibitorLocks checks when the locks are held, also while logind and its bus come and go.
func TestInhibitorLocks(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "bus")
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path="+socket)
	calls, ready, changed := make(chan string, 10), make(chan struct{}), make(chan struct{})
	client := &power.Logind{Log: slog.New(slog.DiscardHandler), Changed: changed, Resume: func() { calls <- "resume" },
		Prepare: func(ctx context.Context, h power.Halt) {
			calls <- string(h)
			select {
			case <-ready:
			case <-ctx.Done():
				calls <- ctx.Err().Error()
			}
		}}
	expect := func(want ...string) {
		t.Helper()
		for _, w := range want {
			select {
			case got := <-calls:
				if got != w {
					t.Fatalf("got the call %q, want %q", got, w)
				}
			case <-time.After(time.Minute):
				t.Fatalf("no call %q", w)
			}
		}
	}
	// logind lists a lock before the client has its descriptor. If the connection ends in between, godbus
	// leaves that descriptor open. The client reads changed only between its calls.
	awaitReply := func() { changed <- struct{}{} }
	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer wg.Wait()
	defer stop()
	wg.Go(func() { client.Watch(ctx) })
	client.Awake.Store(true) // there is no bus yet

	stopBus := startBus(t, socket)
	login := startLogind(t, socket, time.Hour, "")
	login.await(blockLock, delayLock)
	login.prepare("Sleep", true)
	expect("sleep")
	login.await(delayLock)
	ready <- struct{}{}
	login.await()
	login.prepare("Sleep", false)
	expect("resume")
	login.await(blockLock, delayLock)
	client.Awake.Store(false)
	changed <- struct{}{}
	login.await(delayLock)

	login.prepare("Shutdown", true)
	login.prepare("Shutdown", false)
	expect("shutdown", "context canceled", "resume")
	login.await(delayLock)

	awaitReply()
	login.conn.Close()
	login.await()
	login = startLogind(t, socket, 100*time.Millisecond, "")
	login.await(delayLock)
	login.prepare("Sleep", true)
	expect("sleep", "context deadline exceeded")
	login.await()

	stopBus() // the end of this sleep is never announced
	expect("resume")
	startBus(t, socket)
	login = startLogind(t, socket, time.Hour, "Sleep")
	expect("sleep")
	login.prepare("Sleep", false)
	expect("context canceled", "resume")
	login.await(delayLock)
	awaitReply()
	stop()
	login.await()
}

func TestRefusedLock(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "bus")
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path="+socket)
	startBus(t, socket)
	startLogind(t, socket, time.Hour, "").denies.Store(true)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var refusal error
	(&power.Logind{Log: slog.New(slog.DiscardHandler), ShutdownOnly: true, Refused: func(err error) { refusal = err; stop() }}).Watch(ctx)
	if refusal == nil || !strings.Contains(refusal.Error(), "for shutdown: Access denied") {
		t.Fatalf("the refusal is %v", refusal)
	}
}

// nodeLogind gives a node a system bus of its own, with a logind that waits for the time delay.
func nodeLogind(t *testing.T, c *cluster.Cluster, node id.Node, delay time.Duration) *logind {
	t.Helper()
	socket := filepath.Join(c.Dir(), string(node), "bus")
	startBus(t, socket)
	login := startLogind(t, socket, delay, "")
	asRoot(t, c, node, "mkdir /run/dbus && ln -s "+lab.Root+"/state/bus /run/dbus/system_bus_socket")
	return login
}

func asRoot(t *testing.T, c *cluster.Cluster, node id.Node, line string) string {
	t.Helper()
	out, err := c.Shell(node, cluster.Root, "("+line+") 2>&1")
	if err != nil {
		t.Fatalf("%s: %v: %s", line, err, out)
	}
	return out
}

// TestPower: n2 is a host and a home. It sleeps, wakes up, and then runs on battery.
func TestPower(t *testing.T) {
	cluster.Parallel(t)
	_, err := os.Stat(power.Supplies)
	feature.Unless(t, err)
	c := cluster.Start(t, lab.Options{Name: "power", Nodes: 2, Protect: "on", Configure: func(_ id.Node, c *config.Config) { c.KeepAwake = true }})
	login := nodeLogind(t, c, "n2", time.Minute)
	login.await(delayLock)
	guest, own := spin(t, c, "n2"), sleeper(t, c, "n2")
	send(t, c, "n2", own, "n1")
	login.await(blockLock, delayLock)
	closed := func(word string) {
		t.Helper()
		if r, err := c.Migrate("n1", cluster.User1, guest, "n2"); err != nil || len(r.Refusals) != 1 || r.Refusals[0].What != word {
			t.Errorf("want the refusal %s: %+v, %v", word, r, err)
		}
		until(t, c, time.Minute, "status shows "+word, func() bool { return strings.Contains(asRoot(t, c, "n1", "mosixctl status"), "alive,"+word) })
	}

	login.prepare("Sleep", true)
	login.await()
	if at := place(c, "n2", own); at != "n2" {
		t.Fatalf("the machine may sleep, and its own process is on %q", at)
	}
	// The agent records this event before it releases its lock.
	shows(t, c, "n2", "mosixctl events --json", ": 0 guests are left, 0 processes are away")
	awaitHome(t, c, guest)
	closed("asleep")
	login.prepare("Sleep", false)
	login.await(delayLock)
	send(t, c, "n1", guest, "n2")
	login.await(blockLock, delayLock)

	asRoot(t, c, "n2", "cd "+power.Supplies+" && mkdir BAT0 && echo Battery > BAT0/type && echo Discharging > BAT0/status")
	login.await(delayLock)
	awaitHome(t, c, guest)
	closed("battery")
	asRoot(t, c, "n2", "echo Charging > "+power.Supplies+"/BAT0/status")
	until(t, c, time.Minute, "n2 takes guests again", func() bool {
		r, err := c.Migrate("n1", cluster.User1, guest, "n2")
		return err == nil && r.Result == api.ResultMoved
	})
	if moves := events(t, c, api.EventMove); !strings.Contains(moves, "(sleep)") || !strings.Contains(moves, "(battery)") {
		t.Errorf("the moves lack their causes:\n%s", moves)
	}
	if _, err := c.AgentStop("n2"); err != nil {
		t.Fatal(err)
	}
	login.await()
}

// TestPreDown: the script for NetworkManager waits only before a sleep, and until the guests have left.
func TestPreDown(t *testing.T) {
	_, err := exec.LookPath("busctl")
	feature.Unless(t, err)
	socket, left := filepath.Join(t.TempDir(), "bus"), make(chan struct{})
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path="+socket)
	startBus(t, socket)
	login := startLogind(t, socket, time.Hour, "")
	go (&power.Logind{Log: slog.New(slog.DiscardHandler), Resume: func() {}, Prepare: func(context.Context, power.Halt) { <-left }}).Watch(t.Context())
	login.await(delayLock)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	awake, sleepy := exec.CommandContext(ctx, "../../packaging/pre-down"), exec.CommandContext(ctx, "../../packaging/pre-down")
	err = awake.Run()
	login.prepare("Sleep", true)
	err = errors.Join(err, sleepy.Start())
	_, waits := wait.Until(time.Minute, func() bool { return login.listed.Load() > 2 })
	close(left)
	if err := errors.Join(err, sleepy.Wait()); err != nil || !waits {
		t.Errorf("it has waited: %v; %v", waits, err)
	}
}
