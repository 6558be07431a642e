package ferry

import (
	"errors"
	"fmt"
	"net"

	"mosix/internal/id"
	"mosix/internal/wire"
)

// A connection can serve several guests, one after another. Each guest has its own Stream. A stream
// that has passed the connection on can neither send on it nor close it.

// States of a stream.
const (
	isOpen = iota
	isClosed
	isPassed
)

var errPassed = errors.New("the connection now serves another guest")

// SendLast writes the last frame of this stream. After that, only the stream that Next returns can
// use the connection.
func (s *Stream) SendLast(t wire.Type, e id.Epoch, payload []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Change the state before sending. The other end may answer at once, and from that moment Close
	// must leave the connection open.
	if !s.state.CompareAndSwap(isOpen, isPassed) {
		return net.ErrClosed
	}
	err := s.sendLocked(wire.Frame{Type: t, Epoch: e, Payload: payload})
	if err != nil {
		s.conn().Close()
	}
	return err
}

// IsPassed reports whether SendLast has passed the connection on.
func (s *Stream) IsPassed() bool { return s.state.Load() == isPassed }

// Next returns a stream for another guest on the same connection, after SendLast. The caller must
// call Recheck before it uses the stream for a guest.
func (s *Stream) Next() *Stream {
	next := &Stream{peer: s.peer, version: s.version, closed: make(chan struct{})}
	next.line.Store(s.line.Load())
	return next
}

// Recheck returns an error if the two nodes would no longer accept a connection with each other.
func (s *Stream) Recheck() error {
	c, ok := s.conn().(interface{ Recheck() error })
	if !ok {
		return fmt.Errorf("a connection of type %T cannot be used again", s.conn())
	}
	return c.Recheck()
}
