package owner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/godbus/dbus/v5"
)

const (
	login1       = "org.freedesktop.login1"
	properties   = "org.freedesktop.DBus.Properties"
	refreshEvery = 30 * time.Second // polling interval: input in a text session sends no D-Bus signal
	reconnect    = 10 * time.Second
	answerTime   = 5 * time.Second
)

// Logind follows the sessions of systemd-logind, or elogind, over D-Bus.
type Logind struct {
	Log    *slog.Logger
	Notice func() // if not nil, called when a session may have changed

	mu       sync.Mutex
	sessions []Session
}

// Sessions returns the sessions that logind last reported, or nil if logind does not answer.
func (l *Logind) Sessions() []Session {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sessions
}

func (l *Logind) set(s []Session) {
	l.mu.Lock()
	l.sessions = s
	l.mu.Unlock()
	if l.Notice != nil {
		l.Notice()
	}
}

// Watch follows the sessions until ctx ends. It connects again after a failure: D-Bus may start
// later than this agent.
func (l *Logind) Watch(ctx context.Context) {
	failed := ""
	for ctx.Err() == nil {
		err := l.follow(ctx, func() {
			if failed != "" {
				l.Log.Info("logind answers again")
			}
			failed = ""
		})
		l.set(nil)
		if ctx.Err() != nil {
			return
		}
		if err.Error() != failed {
			failed = err.Error()
			l.Log.Info("logind does not answer: only input devices show whether the owner is present", "err", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(reconnect):
		}
	}
}

// follow keeps the sessions up to date over one connection. It calls ready after each answer of
// logind.
func (l *Logind) follow(ctx context.Context, ready func()) error {
	conn, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return fmt.Errorf("connect to the system bus: %w", err)
	}
	defer conn.Close()
	signals := make(chan *dbus.Signal, 64)
	conn.Signal(signals)
	for _, match := range [][]dbus.MatchOption{
		{dbus.WithMatchSender(login1), dbus.WithMatchInterface(properties), dbus.WithMatchPathNamespace("/org/freedesktop/login1/session")},
		{dbus.WithMatchSender(login1), dbus.WithMatchInterface(login1 + ".Manager")}, // SessionNew, SessionRemoved
		{dbus.WithMatchInterface("org.freedesktop.DBus"), dbus.WithMatchMember("NameOwnerChanged"), dbus.WithMatchArg(0, login1)},
	} {
		if err := conn.AddMatchSignalContext(ctx, match...); err != nil {
			return fmt.Errorf("subscribe to signals of logind: %w", err)
		}
	}
	every := time.NewTicker(refreshEvery)
	defer every.Stop()
	for {
		s, err := list(ctx, conn)
		if err != nil {
			return err
		}
		l.set(s)
		ready()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-conn.Context().Done():
			return errors.New("the system bus has closed the connection")
		case <-every.C:
		case <-signals:
			for len(signals) > 0 { // one call of list covers all queued signals
				<-signals
			}
		}
	}
}

// list asks logind for all sessions.
func list(ctx context.Context, conn *dbus.Conn) ([]Session, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	var rows []struct {
		ID   string
		UID  uint32
		User string
		Seat string
		Path dbus.ObjectPath
	}
	manager := conn.Object(login1, "/org/freedesktop/login1")
	if err := manager.CallWithContext(ctx, login1+".Manager.ListSessions", dbus.FlagNoAutoStart).Store(&rows); err != nil {
		return nil, fmt.Errorf("list the sessions of logind: %w", err)
	}
	out := make([]Session, 0, len(rows))
	for _, r := range rows {
		var p map[string]dbus.Variant
		err := conn.Object(login1, r.Path).CallWithContext(ctx, properties+".GetAll", dbus.FlagNoAutoStart, login1+".Session").Store(&p)
		if ctx.Err() != nil {
			return nil, fmt.Errorf("read session %s of logind: %w", r.ID, ctx.Err())
		}
		if err != nil {
			continue // the session ended after the call of ListSessions
		}
		s := Session{User: r.User, Seat: r.Seat, Class: value[string](p, "Class"), Type: value[string](p, "Type"),
			Active: value[bool](p, "Active") && value[string](p, "State") != "closing", // closing: logged out, but processes remain
			Remote: value[bool](p, "Remote"), Locked: value[bool](p, "LockedHint"), Idle: value[bool](p, "IdleHint")}
		if us := value[uint64](p, "IdleSinceHint"); us > 0 {
			s.IdleSince = time.UnixMicro(int64(us))
		}
		out = append(out, s)
	}
	return out, nil
}

// value returns a property, or the zero value if it is missing or has another type.
func value[T any](p map[string]dbus.Variant, name string) T {
	v, _ := p[name].Value().(T)
	return v
}
