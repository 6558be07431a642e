package ferry

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"mosix/internal/id"
	"mosix/internal/wire"
)

// fragile is a connection that is reset after it has written a number of bytes.
type fragile struct {
	*net.TCPConn
	left atomic.Int64
}

func (c *fragile) Write(b []byte) (int, error) {
	if over := -c.left.Add(-int64(len(b))); over > 0 {
		_, _ = c.TCPConn.Write(b[:max(0, int64(len(b))-over)])
		_ = c.SetLinger(0)
		c.TCPConn.Close()
		return 0, &net.OpError{Op: "write", Err: syscall.ECONNRESET}
	}
	return c.TCPConn.Write(b)
}

// connected returns both ends of a move whose connections each carry life bytes. dials counts them.
func connected(t *testing.T, life int64) (from *source, to *Stream, dials *atomic.Int32) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	dials = &atomic.Int32{}
	env := &Env{Log: slog.New(slog.DiscardHandler), Incoming: &Incoming{}}
	env.Dial = func(context.Context, id.Node, string) (*Stream, error) {
		conn, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			return nil, err
		}
		c := &fragile{TCPConn: conn.(*net.TCPConn)}
		c.left.Store(life)
		dials.Add(1)
		return NewStream(c), nil
	}
	first := make(chan *Stream)
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				s := NewStream(c)
				if _, err := ReadOffer(env, s); err != nil {
					s.Close()
					return
				}
				first <- s
			}()
		}
	}()
	s, err := env.Dial(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	from = &source{env: env, s: s}
	if err := from.sendOffer(); err != nil {
		t.Fatal(err)
	}
	from.sink, to = newSink(s, &from.offer, 1e6, nil), <-first
	t.Cleanup(func() { s.Close(); to.Close() })
	return from, to, dials
}

// block returns the i-th payload of a test. Half of it can be compressed.
func block(i int) []byte {
	b := make([]byte, 1+i*7919%(300<<10))
	_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(b[:len(b)/2])
	return b
}

// TestResume: both ends get each frame once and in order, wherever the connections break.
func TestResume(t *testing.T) {
	const frames = 120
	from, to, dials := connected(t, 1<<20+17)
	sent := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < frames && err == nil; i++ {
			if err = from.sink.Pages(block(i)); err == nil && i%10 == 9 {
				err = from.sink.endRound()
			}
		}
		sent <- err
	}()
	for i := range frames {
		f, err := to.Expect(wire.Pages, stepTime)
		if err != nil || !bytes.Equal(f.Payload, block(i)) {
			t.Fatalf("frame %d has %d bytes, want %d: %v", i, len(f.Payload), len(block(i)), err)
		}
		if i%10 == 9 {
			if _, err := to.Expect(wire.RoundEnd, stepTime); err != nil || to.Send(wire.RoundAck, 0, nil) != nil {
				t.Fatalf("after frame %d: %v", i, err)
			}
		}
	}
	if err := <-sent; err != nil || dials.Load() < 5 {
		t.Errorf("%d connections: %v", dials.Load(), err)
	}
}

// A move is not resumed once its processes are frozen, it is called off, or its target has ended it.
func TestNoResume(t *testing.T) {
	for name, end := range map[string]func(from, to *Stream){
		"frozen":     func(from, _ *Stream) { from.hurry(false) },
		"called off": func(from, _ *Stream) { from.CallOff() },
		"closed":     func(_, to *Stream) { to.Close() },
	} {
		from, to, dials := connected(t, 100<<10)
		end(from.s, to)
		err := errors.Join(from.sink.Pages(block(30)), from.sink.endRound())
		if err == nil || name != "closed" && dials.Load() != 1 {
			t.Errorf("%s: %d connections, %v", name, dials.Load(), err)
		}
	}
}

// A frame that cannot be expanded ends the move at both ends, and is not passed on.
func TestDamagedFrame(t *testing.T) {
	from, to, _ := connected(t, 1<<30)
	f := from.sink.pack(wire.Pages, block(30))
	if f.Type != wire.Packed {
		t.Fatalf("a frame of type %d for a slow link", f.Type)
	}
	f.Payload[len(f.Payload)/2]++
	_ = from.s.sendKept(f) // the error may come only with the next call
	if _, err := to.Recv(stepTime); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("the target: %v", err)
	}
	if _, err := from.s.Expect(wire.RoundAck, stepTime); !errors.As(err, new(*AbortError)) {
		t.Errorf("the source: %v", err)
	}
}
