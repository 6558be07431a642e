// Package logind connects to systemd-logind or elogind on the system bus; see
// org.freedesktop.login1(5). Its one invariant: a Conn talks with one instance of logind, and passes
// on no signal of another sender.
package logind

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/godbus/dbus/v5"
)

// Names of logind's service, its main object, and the interface of that object.
const (
	Name    = "org.freedesktop.login1"
	Path    = "/org/freedesktop/login1"
	Manager = Name + ".Manager"
)

const (
	bus        = "org.freedesktop.DBus"
	answerTime = 5 * time.Second
	// The pause before another connection doubles from firstPause to longestPause.
	firstPause   = 250 * time.Millisecond
	longestPause = 16 * time.Second
)

// Conn is a connection with logind.
type Conn struct {
	Signals chan *dbus.Signal // all signals of logind, in order

	bus  *dbus.Conn
	name string // the unique name of logind on the bus
}

// Watch calls follow with one connection after the other, until ctx ends: logind and the bus may be
// missing, start later or restart. follow runs until it fails, and calls ready when it works. Watch
// calls failed with each error that differs from the one before.
func Watch(ctx context.Context, follow func(ctx context.Context, c *Conn, ready func()) error, failed func(error)) {
	last, pause := "", firstPause
	for {
		err := With(ctx, func(ctx context.Context, c *Conn) error {
			return follow(ctx, c, func() { last, pause = "", firstPause })
		})
		if ctx.Err() == nil && err.Error() != last {
			last = err.Error()
			failed(err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
			pause = min(2*pause, longestPause)
		}
	}
}

// With calls f with a new connection. The context of f ends when logind or the bus does.
func With(ctx context.Context, f func(context.Context, *Conn) error) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil) // closes the connection
	conn, err := dbus.ConnectSystemBus(dbus.WithContext(ctx), dbus.WithSignalHandler(dbus.NewSequentialSignalHandler()))
	if err != nil {
		return fmt.Errorf("connect to the system bus: %w", err)
	}
	c, all := &Conn{Signals: make(chan *dbus.Signal, 64), bus: conn}, make(chan *dbus.Signal)
	conn.Signal(all)
	if err := c.subscribe(ctx); err != nil {
		return err
	}
	go func() { end(c.forward(ctx, all)) }()
	if err := f(ctx, c); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// subscribe asks for the signals of logind, and for its unique name.
func (c *Conn) subscribe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for _, match := range [][]dbus.MatchOption{
		{dbus.WithMatchSender(Name)},
		{dbus.WithMatchSender(bus), dbus.WithMatchMember("NameOwnerChanged"), dbus.WithMatchArg(0, Name)},
	} {
		if err := c.bus.AddMatchSignalContext(ctx, match...); err != nil {
			return fmt.Errorf("subscribe to signals of logind: %w", err)
		}
	}
	if err := c.bus.BusObject().CallWithContext(ctx, bus+".GetNameOwner", 0, Name).Store(&c.name); err != nil {
		return fmt.Errorf("find logind: %w", err)
	}
	return nil
}

// forward fills c.Signals, and returns why the connection is over. It checks the sender, because a
// match rule does not filter signals that are addressed to this connection.
func (c *Conn) forward(ctx context.Context, all <-chan *dbus.Signal) error {
	for x := range all {
		if x.Sender == bus && x.Name == bus+".NameOwnerChanged" && len(x.Body) > 1 && x.Body[1] == c.name {
			return errors.New("logind has ended")
		}
		if x.Sender == c.name {
			select {
			case c.Signals <- x:
			case <-ctx.Done():
			}
		}
	}
	return errors.New("the system bus has closed the connection")
}

// Call calls a method of the Manager.
func (c *Conn) Call(ctx context.Context, method string, args ...any) *dbus.Call {
	return c.call(ctx, Path, Manager+"."+method, args...)
}

// Properties returns the properties that an object has in an interface.
func (c *Conn) Properties(ctx context.Context, object dbus.ObjectPath, iface string) (p map[string]dbus.Variant, err error) {
	err = c.call(ctx, object, bus+".Properties.GetAll", iface).Store(&p)
	return p, err
}

func (c *Conn) call(ctx context.Context, object dbus.ObjectPath, method string, args ...any) *dbus.Call {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	return c.bus.Object(c.name, object).CallWithContext(ctx, method, 0, args...)
}
