package power

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/godbus/dbus/v5"

	"mosix/internal/logind"
)

// Halt is what the machine is about to do. Its values are also the names of logind's inhibitor locks.
type Halt string

// Values of Halt.
const (
	None     Halt = ""
	Sleep    Halt = "sleep" // suspend or hibernation
	Shutdown Halt = "shutdown"
)

// usualDelay is logind's default of InhibitDelayMaxSec.
const usualDelay = 5 * time.Second

// Logind holds inhibitor locks of systemd-logind or elogind.
type Logind struct {
	Log *slog.Logger
	Why string // what the delay is for, as systemd-inhibit shows it
	// ShutdownOnly leaves sleep out of the delay lock. A user over ssh needs that: logind 252 judges a lock
	// for both by polkit's action inhibit-handle-lid-switch, which only local sessions have.
	ShutdownOnly bool
	// Prepare is called when the machine is about to halt. logind waits until Prepare returns. Its context
	// ends shortly before logind stops waiting, or when the halt is over.
	Prepare func(context.Context, Halt)
	// Resume is called after Prepare, when the machine has woken up or the halt was cancelled.
	Resume func()
	// Refused is called when logind runs, but grants no delay. It may be nil.
	Refused func(error)
	// Awake says whether the machine must not sleep. It is read again after each value from Changed.
	Awake   atomic.Bool
	Changed <-chan struct{}
}

// Watch holds the locks until ctx ends.
func (l *Logind) Watch(ctx context.Context) {
	logind.Watch(ctx, l.follow, func(err error) { l.Log.Info("this agent gets no notice before the machine sleeps", "err", err) })
}

// session is the connection with one instance of logind.
type session struct {
	*Logind
	login *logind.Conn
	limit time.Duration // InhibitDelayMaxUSec

	delay, block *os.File // the locks, or nil; closing releases them
	// While the machine halts, cancel ends the context of Prepare, and waits for it to return.
	cancel func()
}

// follow holds the locks over one connection.
func (l *Logind) follow(ctx context.Context, c *logind.Conn, ready func()) error {
	s := &session{Logind: l, login: c}
	defer func() {
		s.resume() // no signal of this connection will say that the halt is over
		release(&s.delay)
		release(&s.block)
	}()
	if err := s.begin(ctx); err != nil {
		return err
	}
	l.Log.Info("logind delays sleep and shutdown until guests have left")
	ready()
	for s.keepAwake(ctx); ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-l.Changed:
			s.keepAwake(ctx)
		case x := <-c.Signals:
			if err := s.handle(ctx, x); err != nil {
				return err
			}
		}
	}
}

// begin takes the delay lock. If the machine already halts, logind would refuse it, and begin calls
// Prepare instead.
func (s *session) begin(ctx context.Context) error {
	p, err := s.login.Properties(ctx, logind.Path, logind.Manager)
	if err != nil {
		return fmt.Errorf("read the properties of logind: %w", err)
	}
	s.limit = usualDelay
	if us, ok := p["InhibitDelayMaxUSec"].Value().(uint64); ok {
		s.limit = time.Duration(min(us, uint64(time.Hour.Microseconds()))) * time.Microsecond // infinity would overflow
	}
	switch {
	case p["PreparingForShutdown"].Value() == true:
		s.prepare(ctx, Shutdown)
	case p["PreparingForSleep"].Value() == true && !s.ShutdownOnly:
		s.prepare(ctx, Sleep)
	default:
		what := Sleep + ":" + Shutdown
		if s.ShutdownOnly {
			what = Shutdown
		}
		if s.delay, err = s.inhibit(ctx, what, s.Why, "delay"); err != nil && ctx.Err() == nil && s.Refused != nil {
			s.Refused(err)
		}
	}
	return err
}

func (s *session) inhibit(ctx context.Context, what Halt, why, mode string) (*os.File, error) {
	var fd dbus.UnixFD
	if err := s.login.Call(ctx, "Inhibit", string(what), "mosix", why, mode).Store(&fd); err != nil {
		return nil, fmt.Errorf("take logind's %s lock for %s: %w", mode, what, err)
	}
	return os.NewFile(uintptr(fd), "inhibitor lock"), nil
}

func release(lock **os.File) {
	if *lock != nil {
		(*lock).Close()
		*lock = nil
	}
}

// handle acts on the signals for the beginning and the end of a halt.
func (s *session) handle(ctx context.Context, x *dbus.Signal) error {
	halt := map[string]Halt{logind.Manager + ".PrepareForSleep": Sleep, logind.Manager + ".PrepareForShutdown": Shutdown}[x.Name]
	switch {
	case halt == None || len(x.Body) != 1:
		return nil
	case x.Body[0] == true:
		s.prepare(ctx, halt)
	case s.cancel != nil:
		s.resume()
		if err := s.begin(ctx); err != nil {
			return err
		}
	}
	s.keepAwake(ctx)
	return nil
}

// prepare starts Prepare, unless the machine already halts. The delay lock is released when it returns.
func (s *session) prepare(ctx context.Context, halt Halt) {
	if s.cancel != nil || s.ShutdownOnly && halt != Shutdown {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.limit-min(s.limit/5, time.Second))
	lock, done := s.delay, make(chan struct{})
	s.delay, s.cancel = nil, func() {
		cancel()
		<-done
	}
	go func() {
		defer close(done)
		defer release(&lock)
		s.Prepare(ctx, halt)
	}()
}

// resume ends a halt, if there is one.
func (s *session) resume() {
	if s.cancel != nil {
		s.cancel()
		s.cancel = nil
		s.Resume()
	}
}

// keepAwake takes or releases the block lock. It does not lock "idle", because some desktops would then
// leave the screen unlocked.
func (s *session) keepAwake(ctx context.Context) {
	if !s.Awake.Load() || s.cancel != nil {
		release(&s.block)
	} else if s.block == nil {
		var err error
		if s.block, err = s.inhibit(ctx, Sleep, "Guests of other machines compute here", "block"); err != nil {
			s.Log.Warn("cannot keep the machine awake for its guests", "err", err)
		}
	}
}
