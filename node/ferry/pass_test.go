package ferry

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"mosix/internal/wire"
)

// TestPass: after its last frame, a stream can neither send on the connection nor close it, and the
// next stream gets all that follows.
func TestPass(t *testing.T) {
	here, there := net.Pipe()
	s, other := NewStream(here), NewStream(there)
	s.Precede(func() (wire.Frame, bool) { return wire.Frame{Type: wire.Forget}, true })
	go func() {
		if err := s.SendLast(wire.Kill, 1, nil); err != nil {
			t.Errorf("the last frame: %v", err)
		}
		for _, err := range []error{s.Send(wire.Signal, 1, nil), s.Flush(), s.SendLast(wire.Kill, 1, nil)} {
			if err == nil {
				t.Error("a frame was sent after the last one")
			}
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if err := s.Next().Send(wire.Attached, 2, nil); err != nil {
			t.Errorf("the next stream cannot send: %v", err)
		}
	}()
	for _, want := range []wire.Type{wire.Forget, wire.Kill, wire.Attached} {
		if f, err := other.Recv(10 * time.Second); err != nil || f.Type != want {
			t.Fatalf("frame of type %d, %v; want %d", f.Type, err, want)
		}
	}
	go func() {
		_ = other.Send(wire.Free, 1, nil)
		_ = other.Send(wire.Attach, 2, nil)
		other.Close()
	}()
	if f, err := s.Recv(10 * time.Second); err != nil || f.Type != wire.Free {
		t.Errorf("frame of type %d, %v", f.Type, err)
	}
	next := s.Next()
	if f, err := next.Recv(10 * time.Second); err != nil || f.Type != wire.Attach {
		t.Errorf("frame of type %d, %v", f.Type, err)
	}
	if _, err := next.Recv(10 * time.Second); !errors.Is(err, io.EOF) {
		t.Errorf("at the end: %v", err)
	}
	if next.Recheck() == nil {
		t.Error("a connection whose other end cannot be checked may be used again")
	}
}

// TestPassClosed: a stream that was closed passes nothing on.
func TestPassClosed(t *testing.T) {
	here, there := net.Pipe()
	defer there.Close()
	s := NewStream(here)
	s.Close()
	if err := s.SendLast(wire.Kill, 1, nil); err == nil || s.IsPassed() {
		t.Errorf("a closed stream has sent its last frame: %v", err)
	}
}
