package checkpoint

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"

	"mosix/internal/image"
	"mosix/internal/wire"
)

// An agent sends a job as frames with memory, and then a jobFrame. If the job is to end, the agent keeps
// it frozen until it gets a doneFrame, kills it, and answers with a doneFrame. A failureFrame can take the
// place of any frame. The numbers are also used between nodes, by mosixctl rehome.
const (
	memberFrame  = iota + 1 // wire.MemberBody: the next frames belong to this Process.Space
	layoutFrame             // wire.LayoutBody
	fileFrame               // wire.FileBody
	pagesFrame              // see pages.Parse
	jobFrame                // Job, as JSON
	doneFrame               // a value as JSON
	failureFrame            // Failure, as JSON
)

var errStream = errors.New("the checkpoint arrives in an unknown form; are mosixctl and mosixd of the same version?")

// MoreRights is the image.Refusal.What for a job that a restart would give more rights than it has.
const MoreRights = "more-rights"

// Failure is the reason why a job was not saved or started.
type Failure struct {
	Text     string         `json:"error"`
	Refusals image.Refusals `json:"refusals,omitempty"`
}

func (f *Failure) Error() string {
	text := f.Text
	if len(f.Refusals) == 1 {
		return text + ": " + f.Refusals[0].String()
	}
	for _, r := range f.Refusals {
		text += "\n  - " + r.String()
	}
	return text
}

// Frame is a piece of a stream.
type Frame struct {
	kind    byte
	payload []byte
}

// Stream is one end of a connection that carries a job.
type Stream struct {
	conn io.ReadWriter
	buf  bytes.Buffer
}

// NewStream returns the Stream on conn.
func NewStream(conn io.ReadWriter) *Stream { return &Stream{conn: conn} }

// Take sends a frame.
func (s *Stream) Take(f Frame) error {
	b := net.Buffers{binary.LittleEndian.AppendUint32([]byte{f.kind}, uint32(len(f.payload))), f.payload}
	_, err := b.WriteTo(s.conn)
	return err
}

func (s *Stream) sendJSON(kind byte, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return s.Take(Frame{kind, b})
}

// Member, Layout, File and Pages send the parts of a snapshot.
func (s *Stream) Member(space int) error {
	return s.Take(Frame{memberFrame, wire.Encode(wire.MemberBody{Index: uint32(space)})})
}
func (s *Stream) Layout(b wire.LayoutBody) error { return s.Take(Frame{layoutFrame, wire.Encode(b)}) }
func (s *Stream) File(b wire.FileBody) error     { return s.Take(Frame{fileFrame, wire.Encode(b)}) }
func (s *Stream) Pages(frame []byte) error       { return s.Take(Frame{pagesFrame, frame}) }

// Job sends the description of the job, after its memory.
func (s *Stream) Job(j *Job) error { return s.sendJSON(jobFrame, j) }

// Done says that a step is complete, with its result.
func (s *Stream) Done(result any) error { return s.sendJSON(doneFrame, result) }

// BeginsWithDone reports whether the next frame in r comes from Done. No job begins with such a frame.
func BeginsWithDone(r *bufio.Reader) bool {
	kind, err := r.Peek(1)
	return err == nil && kind[0] == doneFrame
}

// Fail sends an error.
func (s *Stream) Fail(err error) error {
	f, ok := errors.AsType[*Failure](err)
	if !ok {
		f = &Failure{Text: err.Error()}
	}
	return s.sendJSON(failureFrame, f)
}

// ErrBroken means that the other end of a stream has gone.
var ErrBroken = errors.New("the connection has ended")

// maxAnswer is the largest frame that AwaitDone takes, in bytes. An agent reads that frame from a user.
const maxAnswer = 4 << 20

// next returns the next frame, of at most so many bytes. It is valid until the next call. A failureFrame
// becomes an error.
func (s *Stream) next(most int64) (f Frame, err error) {
	var head [5]byte
	if _, err = io.ReadFull(s.conn, head[:]); err == nil {
		n := int64(binary.LittleEndian.Uint32(head[1:]))
		if n > most {
			return f, errStream
		}
		s.buf.Reset()
		_, err = io.CopyN(&s.buf, s.conn, n) // the buffer grows only with the bytes that arrive
	}
	if err != nil {
		return f, fmt.Errorf("%w (%v)", ErrBroken, err)
	}
	if head[0] == failureFrame {
		failure := &Failure{}
		if json.Unmarshal(s.buf.Bytes(), failure) != nil {
			return f, errStream
		}
		return f, failure
	}
	return Frame{head[0], s.buf.Bytes()}, nil
}

// Receive passes the frames with memory to take, and returns the job that follows them.
func (s *Stream) Receive(take func(Frame) error) (*Job, error) {
	for {
		f, err := s.next(maxManifest)
		if err == nil && f.kind == jobFrame {
			j := &Job{}
			if json.Unmarshal(f.payload, j) != nil || len(j.Processes) == 0 {
				return nil, errStream
			}
			return j, nil
		}
		if err == nil {
			err = take(f)
		}
		if err != nil {
			return nil, err
		}
	}
}

// AwaitDone waits for the other end's Done, and stores its result.
func (s *Stream) AwaitDone(result any) error {
	f, err := s.next(maxAnswer)
	if err == nil && (f.kind != doneFrame || json.Unmarshal(f.payload, result) != nil) {
		return errStream
	}
	return err
}
