package owner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/godbus/dbus/v5"

	"mosix/internal/logind"
)

// refreshEvery is the interval of polling: input in a text session sends no D-Bus signal.
const refreshEvery = 30 * time.Second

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

// Watch follows the sessions until ctx ends.
func (l *Logind) Watch(ctx context.Context) {
	logind.Watch(ctx, l.follow, func(err error) {
		l.Log.Info("logind does not answer: only input devices show whether the owner is present", "err", err)
	})
}

// follow keeps the sessions up to date over one connection.
func (l *Logind) follow(ctx context.Context, c *logind.Conn, ready func()) error {
	defer l.set(nil)
	for first := true; ; first = false {
		s, err := list(ctx, c)
		if err != nil {
			return err
		}
		if l.set(s); first {
			l.Log.Info("logind shows whether the owner is present")
			ready()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(refreshEvery):
		case <-c.Signals:
			for len(c.Signals) > 0 { // one call of list covers all queued signals
				<-c.Signals
			}
		}
	}
}

// AtSeat asks logind whether a user has the active local session of a seat, as polkit's allow_active
// demands. It returns the user's name if so, and otherwise "".
func AtSeat(ctx context.Context, uid uint32) (name string, err error) {
	err = logind.With(ctx, func(ctx context.Context, c *logind.Conn) error {
		all, err := list(ctx, c)
		for _, s := range all {
			if s.UID == uid && s.inFront() {
				name = s.User
			}
		}
		return err
	})
	return name, err
}

// list asks logind for all sessions.
func list(ctx context.Context, c *logind.Conn) ([]Session, error) {
	var rows []struct {
		ID   string
		UID  uint32
		User string
		Seat string
		Path dbus.ObjectPath
	}
	if err := c.Call(ctx, "ListSessions").Store(&rows); err != nil {
		return nil, fmt.Errorf("list the sessions of logind: %w", err)
	}
	out := make([]Session, 0, len(rows))
	for _, r := range rows {
		p, err := c.Properties(ctx, r.Path, logind.Name+".Session")
		if errors.As(err, new(dbus.Error)) {
			continue // the session ended after the call of ListSessions
		} else if err != nil {
			return nil, fmt.Errorf("read session %s of logind: %w", r.ID, err)
		}
		s := Session{UID: r.UID, User: r.User, Seat: r.Seat, Class: value[string](p, "Class"), Type: value[string](p, "Type"),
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
