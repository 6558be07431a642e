package home

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/wire"
	"mosix/migrator/freeze"
	"mosix/node/ferry"
)

// hostConn is a connection with the node n2.
type hostConn struct {
	net.Conn
	banned atomic.Bool
}

func (*hostConn) Peer() id.Node { return "n2" }

func (c *hostConn) Recheck() error {
	if c.banned.Load() {
		return errors.New("n2 may not connect")
	}
	return nil
}

// connected returns both ends of a connection.
func connected(t *testing.T) (here, host net.Conn) {
	t.Helper()
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "socket"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if host, err = net.Dial("unix", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if here, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return here, host
}

// sleeper makes a process that is away on n2, with epoch 3.
func sleeper(t *testing.T, h *Home) (id.Process, *exec.Cmd) {
	t.Helper()
	c := exec.Command("sleep", "60")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Process.Kill(); _ = c.Wait() })
	start, err := freeze.StartTime(c.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	p := id.Process{Home: "n1", PID: id.HomePID(c.Process.Pid), Start: start}
	g := page(t, there, 0, time.Minute)
	sh, err := shadow.Open(c.Process.Pid, g, &image.Family{Process: p, Epoch: 3, Members: []image.Process{{PID: p.PID}}}, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	r := h.record(p)
	r.away = &away{h: h, r: r, epoch: 3, where: "n2", region: g, sh: sh, ended: make(chan struct{})}
	t.Cleanup(r.away.end)
	return p, c
}

// TestNextGuest: when a guest has ended, its connection serves another one. That one gets no frame of
// the first, and home handles none. An older host gets the end of the connection, and so does one
// that is no longer a member.
func TestNextGuest(t *testing.T) {
	h := testHome()
	here, host := connected(t)
	conn := &hostConn{Conn: here}
	served := make(chan struct{})
	go func() { h.Serve(conn); close(served) }()
	s := ferry.NewStream(host)
	if err := s.Hello(); err != nil {
		t.Fatal(err)
	}
	attach := func(p id.Process, again bool) {
		t.Helper()
		if err := s.Send(wire.Attach, 3, wire.Encode(wire.AttachBody{PID: p.PID, Start: p.Start, Again: again})); err != nil {
			t.Fatal(err)
		}
	}
	attached := func(again bool) {
		t.Helper()
		var b wire.AttachedBody
		f, err := s.Recv(10 * time.Second)
		if err != nil || f.Type != wire.Attached || wire.Decode(f.Payload, &b) != nil || b.Again != again {
			t.Fatalf("frame of type %d, %v, %+v", f.Type, err, b)
		}
		if err := s.Send(wire.Lease, 3, wire.Encode(wire.LeaseBody{})); err != nil {
			t.Fatal(err)
		}
	}
	// end ends a process and reads up to the Kill frame.
	end := func(c *exec.Cmd) {
		t.Helper()
		if err := c.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		_ = c.Wait()
		for f, err := s.Recv(10 * time.Second); f.Type != wire.Kill; f, err = s.Recv(10 * time.Second) {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	free := func() {
		t.Helper()
		// A frame that was on its way when home sent Kill.
		if err := errors.Join(s.Send(wire.Hold, 3, wire.Encode(wire.HoldBody{Hold: true})), s.Send(wire.Free, 3, nil)); err != nil {
			t.Fatal(err)
		}
	}
	var last id.Process
	for range 3 {
		p, c := sleeper(t, h)
		attach(p, true)
		attached(true)
		end(c)
		free()
		last = p
	}
	if a := h.find(last); a != nil { // home sends Kill first, and then forgets the process
		select {
		case <-a.ended:
		case <-time.After(10 * time.Second):
		}
	}
	if h.find(last) != nil {
		t.Errorf("%v has ended and is still away", last)
	}
	p, c := sleeper(t, h)
	attach(p, false)
	attached(false)
	end(c)
	for err := error(nil); !errors.Is(err, io.EOF); {
		if _, err = s.Recv(10 * time.Second); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("the connection with an older host stays open after Kill")
		}
	}
	<-served

	here, host = connected(t)
	conn = &hostConn{Conn: here}
	go h.Serve(conn)
	if s = ferry.NewStream(host); s.Hello() != nil {
		t.Fatal("no hello")
	}
	p, c = sleeper(t, h)
	attach(p, true)
	attached(true)
	end(c)
	free()
	conn.banned.Store(true)
	p, _ = sleeper(t, h)
	attach(p, true)
	if f, err := s.Recv(10 * time.Second); err == nil {
		t.Errorf("a node that may not connect got a frame of type %d", f.Type)
	}
}
