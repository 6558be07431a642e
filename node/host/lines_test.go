package host

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"mosix/node/ferry"
)

// lineConn counts how often it was closed, and may fail its check.
type lineConn struct {
	net.Conn
	banned bool
	closed atomic.Int32
}

func (c *lineConn) Close() error {
	c.closed.Add(1)
	return nil
}

func (c *lineConn) Recheck() error {
	if c.banned {
		return errors.New("banned")
	}
	return nil
}

// TestLines: connections are used again in their order, each once, by guests of the same home, and only
// if both nodes still accept them. No more wait than allowed.
func TestLines(t *testing.T) {
	var l lines
	if l.take("n1") != nil {
		t.Error("there is a connection that nobody has made")
	}
	var conns []*lineConn
	var streams []*ferry.Stream
	for range mostLines + 1 {
		c := &lineConn{}
		conns, streams = append(conns, c), append(streams, ferry.NewStream(c))
		l.keep("n1", streams[len(streams)-1])
	}
	for late := time.Now().Add(10 * time.Second); conns[mostLines].closed.Load() == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(late) {
			t.Fatalf("%d connections wait, the limit is %d", mostLines+1, mostLines)
		}
	}
	if l.take("n2") != nil {
		t.Error("a guest got a connection with another home")
	}
	conns[1].banned = true
	for i := range mostLines {
		if i == 1 {
			continue
		}
		if l.take("n1") != streams[i] {
			t.Fatalf("connection %d is not the next one", i)
		}
		if conns[i].closed.Load() != 0 {
			t.Errorf("connection %d was closed", i)
		}
	}
	if conns[1].closed.Load() == 0 {
		t.Error("a connection that failed its check is still open")
	}
	if l.take("n1") != nil {
		t.Error("a connection was given twice")
	}
}

// TestLateLine: a connection for which no guest comes is closed.
func TestLateLine(t *testing.T) {
	var l lines
	c := &lineConn{}
	l.keep("n1", ferry.NewStream(c))
	x := l.idle["n1"][0]
	l.drop("n1", x)
	l.drop("n1", x)
	if c.closed.Load() != 1 || l.take("n1") != nil {
		t.Errorf("it was closed %d times", c.closed.Load())
	}
}
