package host

import (
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/internal/transport"
	"mosix/node/ferry"
)

// lines is a pool of idle connections to homes. A new connection costs both nodes milliseconds, and
// many guests live for less time than that. So the connection of an ended guest is kept for the
// next guest.
type lines struct {
	mu   sync.Mutex
	idle map[id.Node][]*line
}

// line is a connection that waits for a guest.
type line struct {
	s    *ferry.Stream
	late *time.Timer // closes the connection after lineIdle
}

const (
	// lineIdle is how long an idle connection is kept. Home would close it after
	// ferry.ServiceSilence.
	lineIdle  = 3 * time.Second
	mostLines = 16 // maximum number of idle connections per home
)

// keep adds the connection s to the pool, for the next guest of that home.
func (l *lines) keep(home id.Node, s *ferry.Stream) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.idle[home]) >= mostLines {
		go s.Close() // Close may wait for home
		return
	}
	if l.idle == nil {
		l.idle = map[id.Node][]*line{}
	}
	x := &line{s: s}
	x.late = time.AfterFunc(lineIdle, func() { l.drop(home, x) })
	l.idle[home] = append(l.idle[home], x)
}

// drop closes a connection that has waited for too long.
func (l *lines) drop(home id.Node, x *line) {
	l.mu.Lock()
	there := false
	for i, y := range l.idle[home] {
		if there = x == y; there {
			l.removeLocked(home, i)
			break
		}
	}
	l.mu.Unlock()
	if there {
		x.s.Close()
	}
}

func (l *lines) removeLocked(home id.Node, i int) {
	l.idle[home] = append(l.idle[home][:i:i], l.idle[home][i+1:]...)
	if len(l.idle[home]) == 0 {
		delete(l.idle, home)
	}
}

// take returns the connection with home that has waited longest, or nil.
func (l *lines) take(home id.Node) *ferry.Stream {
	for {
		l.mu.Lock()
		if len(l.idle[home]) == 0 {
			l.mu.Unlock()
			return nil
		}
		x := l.idle[home][0]
		l.removeLocked(home, 0)
		l.mu.Unlock()
		x.late.Stop()
		if x.s.Recheck() == nil {
			return x.s
		}
		x.s.Close()
	}
}

// connect opens a new service connection to home. Several guests can use it, one after the other.
func (h *Host) connect(home id.Node) (*ferry.Stream, error) {
	s, err := h.Dial(h.Context, home, transport.ProtoService)
	if err != nil {
		return nil, err
	}
	if err := s.Hello(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}
