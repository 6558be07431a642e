package ferry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/internal/transport"
	"mosix/internal/wire"
)

// This file replaces the connection of a move that breaks during precopy. Each end keeps its frames
// until the other end has confirmed them. The source connects again, both ends say how many frames
// they have, and send the others once more.

const (
	// resumeTime is how long a move waits for a link that has fallen silent.
	resumeTime = 20 * time.Second
	// resetTime is how long the target waits after a reset of the connection. The source would notice
	// that at once, but more often its agent has died.
	resetTime = time.Second
)

// redial returns a new connection for a move, on which the two ends have exchanged the numbers of
// the frames that they have received. cause has broken the old connection.
type redial func(ctx context.Context, cause error, received uint64) (next *Stream, theirs uint64, err error)

// backlog holds the frames that the other end has not confirmed.
type backlog struct {
	mu        sync.Mutex
	confirmed uint64 // number of frames before the first one in frames
	frames    []wire.Frame
}

func (b *backlog) add(f wire.Frame) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.frames = append(b.frames, f)
}

// confirm drops the first n frames of the move, and reports whether the other end can have exactly these.
func (b *backlog) confirm(n uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n < b.confirmed || n-b.confirmed > uint64(len(b.frames)) {
		return false
	}
	for ; b.confirmed < n; b.confirmed++ {
		Reuse(b.frames[0].Payload)
		b.frames[0], b.frames = wire.Frame{}, b.frames[1:]
	}
	return true
}

func (b *backlog) all() []wire.Frame {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.frames)
}

// sendKept writes a frame of a move, and takes over its payload. If the connection is broken, it
// waits until the frame was written to the next one.
func (s *Stream) sendKept(f wire.Frame) error {
	g := s.g
	s.mu.Lock()
	l, err := s.line.Load(), s.Err()
	if err != nil && f.Type != wire.Abort {
		s.mu.Unlock()
		return err
	}
	if err = s.sendLocked(f); g.again != nil {
		g.backlog.add(f)
	} else {
		Reuse(f.Payload)
	}
	s.mu.Unlock()
	if err == nil {
		return nil
	}
	select { // the reader may still find the other side's Abort frame
	case <-g.broken:
	case <-l.over:
	case <-time.After(frozenSilence):
		l.leave()
	}
	select {
	case <-g.broken:
		return s.Err()
	case <-l.over:
		return nil
	case <-s.closed:
		return err
	}
}

// repair replaces the connection, which cause has broken. It returns the error that ends the move.
func (s *Stream) repair(cause error) error {
	g, old := s.g, s.line.Load()
	g.repairs.Add(1)
	defer g.repairs.Add(1)
	broke := errors.As(cause, new(*net.OpError)) || errors.Is(cause, net.ErrClosed) || isReset(cause) // otherwise the other end has sent nonsense
	if g.again == nil || !broke || !s.isWanted() {
		return cause
	}
	old.leave() // closing it now would tell the other end that the move is over
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), resumeTime)
	defer cancel()
	go func() {
		for ctx.Err() == nil {
			if time.Sleep(beatEvery); !s.isWanted() {
				cancel()
			}
		}
	}()
	next, theirs, err := g.again(ctx, cause, g.received.Load())
	if err != nil {
		return fmt.Errorf("%w; no new connection: %v", cause, err)
	}
	go old.conn.Close() // Close may wait for the other end
	l := next.line.Load()
	l.silence.Store(old.silence.Load())
	s.line.Store(l)
	defer close(old.over)
	switch {
	case !s.isWanted(): // cut or Close has missed the new line
		return cause
	case !g.backlog.confirm(theirs):
		return fmt.Errorf("the other agent wants to resume after %d frames, which it cannot have", theirs)
	}
	for _, f := range g.backlog.all() {
		if s.sendLocked(f) != nil {
			break // the next read fails too
		}
	}
	return nil
}

// isReset reports whether a read has failed because the connection was reset. If a write has learned
// that first, the read only sees the end of the data.
func isReset(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// isWanted reports whether a broken connection of s is still worth replacing.
func (s *Stream) isWanted() bool {
	select {
	case <-s.closed:
		return false
	default:
		return s.phase.Load() == copying && s.g.reason.Load() == nil
	}
}

// dialAgain returns the redial of a source.
func dialAgain(env *Env, to id.Node, token uint64) redial {
	return func(ctx context.Context, cause error, received uint64) (*Stream, uint64, error) {
		env.Log.Info("the connection of a move is broken: connecting again", "to", to, "err", cause)
		for {
			s, theirs, err := askToResume(ctx, env, to, wire.ResumeBody{Token: token, Received: received})
			if err == nil || ctx.Err() != nil || errors.Is(err, syscall.ECONNREFUSED) || errors.As(err, new(*AbortError)) {
				return s, theirs, err
			}
			time.Sleep(beatEvery)
		}
	}
}

func askToResume(ctx context.Context, env *Env, to id.Node, b wire.ResumeBody) (s *Stream, theirs uint64, err error) {
	if s, err = env.Dial(ctx, to, transport.ProtoMove); err != nil {
		return nil, 0, err
	}
	defer context.AfterFunc(ctx, s.line.Load().leave)()
	var f wire.Frame
	if err = s.Hello(); err == nil {
		err = s.Send(wire.Resume, 0, wire.Encode(b))
	}
	if err == nil {
		f, err = s.Expect(wire.Resume, runningSilence)
	}
	if err == nil {
		err = wire.Decode(f.Payload, &b)
	}
	if err != nil {
		go s.Close()
	}
	return s, b.Received, err
}

// Incoming holds the moves that this node receives, so that their sources can resume them.
type Incoming struct {
	mu    sync.Mutex
	moves map[moveKey]*incoming
}

type moveKey struct {
	from  id.Node
	token uint64
}

type incoming struct {
	s    *Stream
	next chan resumed
}

// resumed is a new connection, with the number of frames that the source has received.
type resumed struct {
	s        *Stream
	received uint64
}

// expect returns the redial of a target, or nil if the move on s cannot be resumed. The move is
// known until s is closed.
func (in *Incoming) expect(s *Stream, token uint64) redial {
	if in == nil || token == 0 {
		return nil
	}
	key, m := moveKey{s.peer, token}, &incoming{s: s, next: make(chan resumed, 1)}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.moves == nil {
		in.moves = map[moveKey]*incoming{}
	}
	in.moves[key] = m
	go func() {
		<-s.closed
		in.mu.Lock()
		defer in.mu.Unlock()
		delete(in.moves, key)
	}()
	return func(ctx context.Context, cause error, received uint64) (*Stream, uint64, error) {
		var reset <-chan time.Time
		if isReset(cause) {
			reset = time.After(resetTime + 2*s.g.slack)
		}
		select {
		case r := <-m.next:
			_ = r.s.Send(wire.Resume, 0, wire.Encode(wire.ResumeBody{Token: token, Received: received})) // the next read notices a failure
			return r.s, r.received, nil
		case <-reset:
		case <-ctx.Done():
		}
		return nil, 0, errors.New("the other agent has not connected again")
	}
}

// resume gives the connection of s to the move that a Resume frame names, and waits until that move
// no longer uses it.
func (in *Incoming) resume(s *Stream, payload []byte) error {
	var b wire.ResumeBody
	if err := wire.Decode(payload, &b); err != nil || in == nil {
		return errors.Join(errors.New("cannot resume a move"), err)
	}
	in.mu.Lock()
	m := in.moves[moveKey{s.peer, b.Token}]
	in.mu.Unlock()
	if m == nil {
		err := errors.New("the move that was to be resumed is over")
		abort(s, 0, err)
		return err
	}
	old := m.s.line.Load()
	select {
	case m.next <- resumed{s, b.Received}:
	default:
		return errors.New("another connection is already resuming the move")
	}
	old.leave()
	select {
	case <-s.line.Load().over:
	case <-m.s.closed:
	}
	return ErrResumed
}
