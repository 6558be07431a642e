package ferry

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"sync/atomic"
	"time"

	"mosix/internal/wire"
)

// Detection of broken connections in a move. Each end sends a Beat frame every beatEvery. While the
// processes run, a silent connection is replaced after runningSilence. While they are frozen, the move
// fails much sooner, so that they continue.
const (
	beatEvery      = 100 * time.Millisecond
	runningSilence = 5 * time.Second
	frozenSilence  = 700 * time.Millisecond
	// homingSilence replaces frozenSilence for guests that must go home. They would only try again.
	homingSilence = 3 * time.Second
	ahead         = 4       // number of frames that are read ahead of Recv
	confirmEvery  = 2 << 20 // bytes after which a Beat frame is sent early, to shorten the backlog
)

// Phases of a move.
const (
	copying = iota
	ending  // the processes are frozen, or were refused
	calledOff
)

// line is one connection of a stream.
type line struct {
	conn    net.Conn
	r       *bufio.Reader
	silence atomic.Int64  // ns after which a read fails; 0: the reader sets the deadline
	left    atomic.Bool   // reads and writes fail
	over    chan struct{} // closed when the stream has another line
}

func newLine(conn net.Conn) *line {
	l := &line{conn: conn, over: make(chan struct{})}
	l.r = bufio.NewReaderSize(l, 1<<16)
	return l
}

func (l *line) Read(b []byte) (int, error) {
	if d := l.silence.Load(); d != 0 {
		_ = l.conn.SetReadDeadline(time.Now().Add(time.Duration(d)))
	}
	if l.left.Load() {
		return 0, net.ErrClosed
	}
	n, err := l.conn.Read(b)
	if d := l.silence.Load(); d != 0 && errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("received nothing from the other agent for %v: %w", time.Duration(d).Round(time.Millisecond), err)
	}
	return n, err
}

// leave ends all reads and writes. The other end does not notice that.
func (l *line) leave() {
	l.left.Store(true)
	_ = l.conn.SetDeadline(time.Now())
}

// guard watches the connection of a move, also while no function reads or writes the stream.
type guard struct {
	again   redial        // nil: a broken connection ends the move
	slack   time.Duration // added to each limit of silence
	backlog backlog
	frames  chan wire.Frame
	confirm chan struct{} // asks for a Beat frame

	received atomic.Uint64         // see wire.ResumeBody
	arrived  atomic.Uint64         // their bytes
	repairs  atomic.Uint32         // odd while the connection is being replaced
	reason   atomic.Pointer[error] // why the stream was cut, or the other side's AbortError
	settled  atomic.Bool           // a frame was sent after which the other end closes the connection

	broken chan struct{} // closed when err is set
	err    error         // the error that has ended reading
}

// guard starts to watch the connection. Both ends of a move call it after the Offer frame.
func (s *Stream) guard(again redial, roundTrip time.Duration) {
	s.g = &guard{again: again, slack: 4 * roundTrip, frames: make(chan wire.Frame, ahead), confirm: make(chan struct{}, 1), broken: make(chan struct{})}
	s.line.Load().silence.Store(int64(runningSilence + s.g.slack))
	go s.beat()
	go s.read()
}

// hurry is called when the processes are frozen. From then on a short silence ends the move.
func (s *Stream) hurry(homing bool) {
	d := frozenSilence + s.g.slack
	if homing {
		d = homingSilence + s.g.slack
	}
	if s.phase.CompareAndSwap(copying, ending); s.g.repairs.Load()%2 == 1 {
		s.cut(errors.New("the connection broke just before the freeze"))
	}
	l := s.line.Load()
	l.silence.Store(int64(d))
	_ = l.conn.SetReadDeadline(time.Now().Add(d))
}

// cut ends a move's stream at once. Its calls then return why.
func (s *Stream) cut(why error) {
	s.g.reason.CompareAndSwap(nil, &why)
	s.line.Load().leave()
}

// Finish closes the target's end of a move. After its last word, it first waits until the source has closed the other end.
// A Beat frame that reaches a closed socket resets the connection, and TCP would not repeat a word that the link has lost.
func (s *Stream) Finish() {
	defer s.Close()
	if s.g == nil || !s.g.settled.Load() {
		return
	}
	s.phase.CompareAndSwap(copying, ending)
	late := time.After(homingSilence)
	for {
		select {
		case f := <-s.g.frames:
			Reuse(f.Payload)
		case <-s.g.broken:
			return
		case <-late:
			return
		}
	}
}

// ErrCalledOff is the error of a move whose command was interrupted.
var ErrCalledOff = errors.New("the command that asked for the move was interrupted: the move was cancelled")

// CallOff cancels the move on s at either end, unless the processes are already frozen for its end.
func (s *Stream) CallOff() {
	if s.phase.CompareAndSwap(copying, calledOff) {
		s.line.Load().leave()
	}
}

func (s *Stream) beat() {
	tick := time.NewTicker(beatEvery)
	defer tick.Stop()
	for {
		select {
		case <-s.closed:
			return
		case <-s.g.broken:
			return
		case <-tick.C:
		case <-s.g.confirm:
		}
		s.mu.Lock()
		_ = s.sendLocked(wire.Frame{Type: wire.Beat, Payload: wire.Encode(wire.BeatBody{Received: s.g.received.Load()})}) // read notices a failure
		s.mu.Unlock()
	}
}

func (s *Stream) read() {
	g := s.g
	defer func() {
		l := s.line.Load()
		close(g.broken)
		l.leave()
		l.conn.Close()
	}()
	for {
		f, err := wire.ReadInto(s.line.Load().r, Buffer)
		if err != nil {
			if g.err = s.repair(err); g.err != nil {
				return
			}
			continue
		}
		if f.Type == wire.Beat {
			var b wire.BeatBody
			if wire.Decode(f.Payload, &b) == nil {
				g.backlog.confirm(b.Received)
			}
			continue
		}
		g.received.Add(1)
		if size := uint64(len(f.Payload)); g.arrived.Add(size)%confirmEvery < size && len(g.confirm) == 0 {
			g.confirm <- struct{}{}
		}
		switch f.Type {
		case wire.Abort:
			var abort error = &AbortError{Why: string(f.Payload)}
			g.reason.CompareAndSwap(nil, &abort)
		case wire.Refuse: // the end of the connection will follow
			s.phase.CompareAndSwap(copying, ending)
		case wire.Packed:
			if f, g.err = unpack(f); g.err != nil {
				_ = s.Send(wire.Abort, f.Epoch, []byte(g.err.Error()))
				return
			}
		}
		select {
		case g.frames <- f:
		case <-s.closed:
			g.err = net.ErrClosed
			return
		}
	}
}

// Err returns the error that has ended the stream of a move, or nil while its connection seems to work.
func (s *Stream) Err() error {
	if s.phase.Load() == calledOff {
		return ErrCalledOff
	}
	if s.g == nil {
		return nil
	}
	if why := s.g.reason.Load(); why != nil {
		return *why
	}
	select {
	case <-s.g.broken:
		return closedByPeer(s.g.err)
	default:
		return nil
	}
}

// next is Recv for a guarded stream. It still returns the frames that arrived before the connection
// broke. The time d starts again when the connection is replaced.
func (s *Stream) next(d time.Duration) (wire.Frame, error) {
	g := s.g
	for {
		repairs := g.repairs.Load()
		late := time.NewTimer(cmp.Or(d, math.MaxInt64))
		select {
		case f := <-g.frames:
			late.Stop()
			return f, nil
		case <-g.broken:
		case <-late.C:
		}
		select {
		case f := <-g.frames:
			return f, nil
		default:
		}
		select {
		case <-g.broken:
			return wire.Frame{}, s.Err()
		default:
		}
		if repairs%2 == 0 && repairs == g.repairs.Load() {
			return wire.Frame{}, fmt.Errorf("the other agent is connected but has not answered within %v: %w", d, os.ErrDeadlineExceeded)
		}
	}
}
