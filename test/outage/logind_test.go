package outage

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/godbus/dbus/v5"
	"github.com/godbus/dbus/v5/prop"

	"mosix/internal/feature"
	"mosix/test/wait"
)

// startBus starts a private message bus on a socket. It runs until stop is called or the test ends.
func startBus(t *testing.T, socket string) (stop func()) {
	t.Helper()
	_, err := exec.LookPath("dbus-daemon")
	feature.Unless(t, err)
	conf := filepath.Join(t.TempDir(), "bus.conf")
	if err := os.WriteFile(conf, []byte(`<busconfig><type>system</type><listen>unix:path=`+socket+`</listen><auth>EXTERNAL</auth>
<policy context="default"><allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>
`), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("dbus-daemon", "--nofork", "--print-address", "--config-file="+conf)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	t.Cleanup(stop)
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("dbus-daemon has not printed its address: %v", err)
	}
	return stop
}

const (
	login1    = "org.freedesktop.login1"
	loginPath = "/org/freedesktop/login1"
	manager   = login1 + ".Manager"

	delayLock = "delay sleep:shutdown"
	blockLock = "block sleep"
)

// logind imitates the inhibitor locks and the sessions of systemd-logind on a private bus.
type logind struct {
	t     *testing.T
	conn  *dbus.Conn
	props *prop.Properties
	// denies makes it answer as it answers an ordinary user on a machine without polkit.
	denies atomic.Bool
	listed atomic.Int32 // calls of ListInhibitors

	mu       sync.Mutex
	locks    []string // mode and subject of each lock that is held
	sessions []sessionRow
}

type sessionRow struct {
	ID         string
	UID        uint32
	User, Seat string
	Path       dbus.ObjectPath
}

// startLogind starts a logind with this InhibitDelayMaxSec. preparing is "Sleep", "Shutdown" or "".
func startLogind(t *testing.T, socket string, delay time.Duration, preparing string) *logind {
	t.Helper()
	var fds sentFDs
	conn, err := dbus.Connect("unix:path="+socket, dbus.WithOutgoingInterceptor(fds.note), dbus.WithSerialGenerator(&fds))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	l := &logind{t: t, conn: conn}
	l.props, err = prop.Export(conn, loginPath, prop.Map{manager: {"InhibitDelayMaxUSec": {Value: uint64(delay.Microseconds())},
		"PreparingForSleep": {Value: preparing == "Sleep"}, "PreparingForShutdown": {Value: preparing == "Shutdown"}}})
	if err == nil {
		err = conn.Export(l, loginPath, manager)
	}
	if err == nil {
		_, err = conn.RequestName(login1, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// sentFDs closes the descriptor in a reply when godbus has sent the reply, and retires its serial number.
type sentFDs struct {
	last atomic.Uint32
	open sync.Map // descriptors by serial number
}

func (s *sentFDs) note(m *dbus.Message) {
	for _, v := range m.Body {
		if fd, ok := v.(dbus.UnixFD); ok {
			s.open.Store(m.Serial(), int(fd))
		}
	}
}

func (s *sentFDs) GetSerial() uint32 { return s.last.Add(1) }

func (s *sentFDs) RetireSerial(serial uint32) {
	if fd, ok := s.open.LoadAndDelete(serial); ok {
		syscall.Close(fd.(int))
	}
}

// Inhibit returns the write end of a pipe. The lock is held until the caller has closed it.
func (l *logind) Inhibit(what, _, _, mode string) (dbus.UnixFD, *dbus.Error) {
	if l.props.GetMust(manager, "PreparingForSleep") == true || l.props.GetMust(manager, "PreparingForShutdown") == true {
		return 0, dbus.NewError(login1+".OperationInProgress", nil)
	}
	if l.denies.Load() {
		return 0, dbus.NewError("org.freedesktop.DBus.Error.AccessDenied", []any{"Access denied"})
	}
	var pipe [2]int
	if err := syscall.Pipe2(pipe[:], syscall.O_CLOEXEC); err != nil {
		return 0, dbus.MakeFailedError(err)
	}
	lock := mode + " " + what
	l.mu.Lock()
	defer l.mu.Unlock()
	l.locks = append(l.locks, lock)
	go func() {
		r := os.NewFile(uintptr(pipe[0]), lock)
		defer r.Close()
		_, _ = r.Read(make([]byte, 1))
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.Index(l.locks, lock)
		l.locks = slices.Delete(l.locks, i, i+1)
	}()
	return dbus.UnixFD(pipe[1]), nil
}

type inhibitorRow struct {
	What, Who, Why, Mode string
	UID, PID             uint32
}

// ListInhibitors is the method of logind's Manager.
func (l *logind) ListInhibitors() (rows []inhibitorRow, _ *dbus.Error) {
	l.listed.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lock := range l.locks {
		mode, what, _ := strings.Cut(lock, " ")
		rows = append(rows, inhibitorRow{What: what, Who: "mosix", Mode: mode})
	}
	return rows, nil
}

// ListSessions is the method of logind's Manager.
func (l *logind) ListSessions() ([]sessionRow, *dbus.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sessions, nil
}

// logIn gives a user an active session. Without a seat it is one of ssh.
func (l *logind) logIn(user string, uid uint32, seat string) *prop.Properties {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	name := fmt.Sprint("c", len(l.sessions))
	row := sessionRow{name, uid, user, seat, dbus.ObjectPath(loginPath + "/session/" + name)}
	p, err := prop.Export(l.conn, row.Path, prop.Map{login1 + ".Session": {"Class": {Value: "user"}, "Active": {Value: true}, "Remote": {Value: seat == ""}}})
	if err != nil {
		l.t.Fatal(err)
	}
	l.sessions = append(l.sessions, row)
	return p
}

// prepare announces the beginning or the end of "Sleep" or "Shutdown".
func (l *logind) prepare(what string, begins bool) {
	l.t.Helper()
	l.props.SetMust(manager, "PreparingFor"+what, begins)
	if err := l.conn.Emit(loginPath, manager+".PrepareFor"+what, begins); err != nil {
		l.t.Fatal(err)
	}
}

func (l *logind) held() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(slices.Sorted(slices.Values(l.locks)), ", ")
}

// await waits until exactly these locks are held.
func (l *logind) await(locks ...string) {
	l.t.Helper()
	if _, ok := wait.Until(time.Minute, func() bool { return l.held() == strings.Join(locks, ", ") }); !ok {
		l.t.Fatalf("the locks are %q, want %q", l.held(), locks)
	}
}
