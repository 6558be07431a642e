package stays

import (
	"time"

	"mosix/internal/wire"
	"mosix/migrator/stay"
)

// silence is how long an agent waits for a frame.
const silence = stay.SilentAnyway

// frame is a frame between two agents. The zero frame stands for the end of the connection.
type frame struct {
	kind   wire.Type
	at     stay.Time // when the host has asked for a lease
	answer stay.Answer
	flag   bool // Recall: optional; AskTurn: for a call
	status int
}

// stream is one end of a connection.
type stream struct {
	host    *host
	guest   *guest // whose calls it carries, or nil
	peer    *stream
	inbox   []frame
	arrival stay.Time // of its last frame at the peer
	closed  bool
	reader  *routine
}

// dial connects the agents of a host and its home.
func (h *host) dial(g *guest) (atHost, atHome *stream) {
	home := h.w.home
	atHost = &stream{host: h, guest: g, closed: home.dead}
	atHome = &stream{host: h, guest: g, closed: h.dead, peer: atHost}
	atHost.peer = atHome
	h.streams = append(h.streams, atHost)
	home.streams = append(home.streams, atHome)
	return atHost, atHome
}

// send keeps the order of frames. A stalled link delivers them when it heals.
func (s *stream) send(f frame) {
	if s.closed {
		return
	}
	w := s.host.w
	leaves := max(w.now, s.host.stalledUntil)
	if s.guest != nil {
		leaves = max(leaves, s.guest.stalledUntil)
	}
	s.arrival = max(s.arrival, leaves+w.lag())
	w.kernel.after(s.arrival-w.now, func() {
		s.peer.inbox = append(s.peer.inbox, f)
		s.peer.wake()
	})
}

func (s *stream) say(kind wire.Type) { s.send(frame{kind: kind}) }

func (s *stream) wake() {
	if s.reader != nil {
		s.reader.wakeAfter(0)
	}
}

func (s *stream) close() {
	s.send(frame{})
	s.closed = true
	s.wake()
}

func (s *stream) receive(r *routine, limit time.Duration) frame {
	if len(s.inbox) == 0 && !s.closed {
		s.reader = r
		r.sleep(limit)
		s.reader = nil
	}
	if len(s.inbox) == 0 || s.closed {
		return frame{}
	}
	f := s.inbox[0]
	s.inbox = s.inbox[1:]
	return f
}

func (s *stream) gets(r *routine, kind wire.Type) bool { return s.receive(r, silence).kind == kind }
