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
// next guest. While guests create processes, one spare connection is kept ready.
type lines struct {
	mu    sync.Mutex
	idle  map[id.Node][]*line
	birth map[id.Node]time.Time // when the last guest of each home was created here
	spare map[id.Node]bool      // a spare connection is being made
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

// wantsSpare records that a guest of home was created here. It returns true if guests are created
// often and no connection is idle. The caller must then open a spare connection and call madeSpare.
func (l *lines) wantsSpare(home id.Node, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.birth == nil {
		l.birth, l.spare = map[id.Node]time.Time{}, map[id.Node]bool{}
	}
	often := now.Sub(l.birth[home]) < lineIdle
	l.birth[home] = now
	if !often || l.spare[home] || len(l.idle[home]) > 0 {
		return false
	}
	l.spare[home] = true
	return true
}

func (l *lines) madeSpare(home id.Node) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.spare, home)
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

// prepareLine makes a spare connection, if further guests of home are likely to be created soon.
func (h *Host) prepareLine(home id.Node) {
	if !h.lines.wantsSpare(home, time.Now()) {
		return
	}
	h.Spawn(func() {
		defer h.lines.madeSpare(home)
		if s, err := h.connect(home); err == nil {
			h.lines.keep(home, s)
		}
	})
}
