package save

import (
	"io"
	"slices"

	"mosix/internal/image"
	"mosix/internal/wire"
	"mosix/migrator/checkpoint"
)

// mostHeld is how many bytes of a cut wait in the agent, so that the job need not wait for the disk.
const mostHeld = 32 << 20

// sink is a snapshot.Sink that writes to a checkpoint.Stream.
type sink struct {
	*checkpoint.Stream
	io.Reader
	conn   io.Writer
	broken error // the first error of conn

	members []*member // those of the Copier at work
	current *member
	sizes   map[image.Object]uint64
	frame   []byte
	held    []byte // nil unless hold was called
}

func newSink(conn io.ReadWriter) *sink {
	s := &sink{Reader: conn, conn: conn, sizes: map[image.Object]uint64{}}
	s.Stream = checkpoint.NewStream(s)
	return s
}

func (s *sink) hold() { s.held = make([]byte, 0, 1<<20) }

func (s *sink) flush() error {
	held := s.held
	s.held = nil
	_, err := s.Write(held)
	return err
}

// Write is for the Stream.
func (s *sink) Write(b []byte) (n int, err error) {
	if s.held != nil && len(s.held)+len(b) <= mostHeld {
		s.held = append(s.held, b...)
		return len(b), nil
	}
	if s.held != nil {
		_ = s.flush() // sets s.broken
	}
	if s.broken == nil {
		n, s.broken = s.conn.Write(b)
	}
	return n, s.broken
}

// Fail sends an error, behind the frames that are held.
func (s *sink) Fail(cause error) error {
	if err := s.flush(); err != nil {
		return err
	}
	return s.Stream.Fail(cause)
}

func (s *sink) Member(n int) error {
	s.current = s.members[n]
	return s.Stream.Member(s.current.space)
}

func (s *sink) Layout(b wire.LayoutBody) error {
	if err := s.current.stillReadable(); err != nil {
		return err
	}
	return s.Stream.Layout(b)
}

func (s *sink) File(b wire.FileBody) error {
	if err := s.current.stillReadable(); err != nil {
		return err
	}
	s.sizes[b.Object] = b.Size
	return s.Stream.File(b)
}

func (s *sink) Space(n int) []byte {
	s.frame = slices.Grow(s.frame[:0], n)[:n]
	return s.frame
}

func (s *sink) Pages(frame []byte) error {
	if err := s.current.stillReadable(); err != nil {
		return err
	}
	return s.Stream.Pages(frame)
}
