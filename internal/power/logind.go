package power

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/godbus/dbus/v5"
)

// Halt is what the machine is about to do. Its values are also the names of logind's inhibitor locks.
type Halt string

// Values of Halt.
const (
	None     Halt = ""
	Sleep    Halt = "sleep" // suspend or hibernation
	Shutdown Halt = "shutdown"
)

const (
	login1     = "org.freedesktop.login1"
	loginPath  = "/org/freedesktop/login1"
	manager    = login1 + ".Manager"
	bus        = "org.freedesktop.DBus"
	answerTime = 5 * time.Second
	// usualDelay is logind's default of InhibitDelayMaxSec.
	usualDelay = 5 * time.Second
	// The pause before another connection doubles from firstPause to longestPause.
	firstPause   = 250 * time.Millisecond
	longestPause = 16 * time.Second
)

// Logind holds inhibitor locks of systemd-logind or elogind. See org.freedesktop.login1(5).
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
	// Awake receives whether the machine must not sleep. It may be nil.
	Awake <-chan bool

	awake bool // the last value from Awake
}

// Watch holds the locks until ctx ends. It connects again after a failure: logind and the bus may be
// missing, start later or restart.
func (l *Logind) Watch(ctx context.Context) {
	failed, pause := "", firstPause
	for {
		err := l.follow(ctx, func() {
			l.Log.Info("logind delays sleep and shutdown until guests have left")
			failed, pause = "", firstPause
		})
		if ctx.Err() != nil {
			return
		}
		if err.Error() != failed {
			failed = err.Error()
			l.Log.Info("this agent gets no notice before the machine sleeps", "err", err)
		}
		for again := time.After(pause); again != nil; {
			select {
			case <-ctx.Done():
				return
			case l.awake = <-l.Awake:
			case <-again:
				again = nil
			}
		}
		pause = min(2*pause, longestPause)
	}
}

// session is the connection with one instance of logind.
type session struct {
	*Logind
	login dbus.BusObject
	limit time.Duration // InhibitDelayMaxUSec

	delay, block *os.File // the locks, or nil; closing releases them
	// While the machine halts, cancel ends the context of Prepare, and waits for it to return.
	cancel func()
}

// follow holds the locks over one connection. It calls ready when it has the delay lock.
func (l *Logind) follow(ctx context.Context, ready func()) error {
	conn, err := dbus.ConnectSystemBus(dbus.WithContext(ctx), dbus.WithSignalHandler(dbus.NewSequentialSignalHandler()))
	if err != nil {
		return fmt.Errorf("connect to the system bus: %w", err)
	}
	defer conn.Close()
	signals := make(chan *dbus.Signal, 8)
	conn.Signal(signals)
	name, err := subscribe(ctx, conn)
	if err != nil {
		return err
	}
	s := &session{Logind: l, login: conn.Object(name, loginPath)}
	defer func() {
		s.resume() // no signal of this connection will say that the halt is over
		release(&s.delay)
		release(&s.block)
	}()
	if err := s.begin(ctx); err != nil {
		return err
	}
	ready()
	for {
		s.keepAwake(ctx)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case l.awake = <-l.Awake:
		case x, ok := <-signals:
			if !ok {
				return errors.New("the system bus has closed the connection")
			}
			if err := s.handle(ctx, x); err != nil {
				return err
			}
		}
	}
}

// subscribe asks for the signals of logind, and returns its unique name on the bus.
func subscribe(ctx context.Context, conn *dbus.Conn) (name string, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for _, match := range [][]dbus.MatchOption{
		{dbus.WithMatchSender(login1), dbus.WithMatchInterface(manager), dbus.WithMatchMember("PrepareForSleep")},
		{dbus.WithMatchSender(login1), dbus.WithMatchInterface(manager), dbus.WithMatchMember("PrepareForShutdown")},
		{dbus.WithMatchSender(bus), dbus.WithMatchMember("NameOwnerChanged"), dbus.WithMatchArg(0, login1)},
	} {
		if err := conn.AddMatchSignalContext(ctx, match...); err != nil {
			return "", fmt.Errorf("subscribe to signals of logind: %w", err)
		}
	}
	if err := conn.BusObject().CallWithContext(ctx, bus+".GetNameOwner", 0, login1).Store(&name); err != nil {
		return "", fmt.Errorf("find logind: %w", err)
	}
	return name, nil
}

func (s *session) call(ctx context.Context, result any, method string, args ...any) error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	return s.login.CallWithContext(ctx, method, 0, args...).Store(result)
}

// begin takes the delay lock. If the machine already halts, logind would refuse it, and begin calls
// Prepare instead.
func (s *session) begin(ctx context.Context) (err error) {
	var p map[string]dbus.Variant
	if err := s.call(ctx, &p, bus+".Properties.GetAll", manager); err != nil {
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
	if err := s.call(ctx, &fd, manager+".Inhibit", string(what), "mosix", why, mode); err != nil {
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

// handle acts on a signal. It checks the sender, because a match rule does not filter signals that are
// addressed to this connection.
func (s *session) handle(ctx context.Context, x *dbus.Signal) error {
	if x.Sender == bus && x.Name == bus+".NameOwnerChanged" && len(x.Body) > 1 && x.Body[1] == s.login.Destination() {
		return errors.New("logind has ended")
	}
	halt := map[string]Halt{manager + ".PrepareForSleep": Sleep, manager + ".PrepareForShutdown": Shutdown}[x.Name]
	switch {
	case x.Sender != s.login.Destination() || halt == None || len(x.Body) != 1:
	case x.Body[0] == true:
		s.prepare(ctx, halt)
	case s.cancel != nil:
		s.resume()
		return s.begin(ctx)
	}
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
	if !s.awake || s.cancel != nil {
		release(&s.block)
	} else if s.block == nil {
		var err error
		if s.block, err = s.inhibit(ctx, Sleep, "Guests of other machines compute here", "block"); err != nil {
			s.Log.Warn("cannot keep the machine awake for its guests", "err", err)
		}
	}
}
