package peer

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"

	"github.com/hashicorp/memberlist"

	"mosix/internal/id"
)

// maxStreams is the maximum number of TCP connections that memberlist serves at the same time.
// memberlist has no limit itself, and non-members can open connections.
const maxStreams = 128

// wire is memberlist's network transport. It limits the number of connections.
type wire struct {
	*memberlist.NetTransport
	streams chan net.Conn
	places  chan struct{}
	done    chan struct{}
}

var _ memberlist.NodeAwareTransport = (*wire)(nil)

func newWire(t *memberlist.NetTransport) *wire {
	w := &wire{NetTransport: t, streams: make(chan net.Conn), places: make(chan struct{}, maxStreams), done: make(chan struct{})}
	go w.admit()
	return w
}

func (w *wire) admit() {
	for {
		select {
		case <-w.done:
			return
		case c := <-w.NetTransport.StreamCh():
			select {
			case w.places <- struct{}{}:
			default:
				c.Close()
				continue
			}
			select {
			case w.streams <- &placed{Conn: c, places: w.places}:
			case <-w.done:
				c.Close()
				return
			}
		}
	}
}

// StreamCh implements memberlist.Transport.
func (w *wire) StreamCh() <-chan net.Conn { return w.streams }

// Shutdown implements memberlist.Transport.
func (w *wire) Shutdown() error {
	// NetTransport.Shutdown waits for its listeners, which block until their connections and
	// datagrams are received.
	stopped := make(chan struct{})
	go func() {
		for {
			select {
			case <-stopped:
				return
			case c := <-w.NetTransport.StreamCh():
				c.Close()
			case <-w.NetTransport.PacketCh():
			}
		}
	}()
	close(w.done)
	err := w.NetTransport.Shutdown()
	close(stopped)
	return err
}

// placed is a connection that frees its slot in wire.places when it is closed.
type placed struct {
	net.Conn
	places chan struct{}
	once   sync.Once
}

func (c *placed) Close() error {
	c.once.Do(func() { <-c.places })
	return c.Conn.Close()
}

// logs receives the log lines of memberlist. These lines are the only sign of a failed probe,
// because memberlist has no callback for suspect members.
type logs struct {
	log     *slog.Logger
	suspect func(id.Node)
	other   func(host string) // called if the node at host uses another cluster key
}

var _ io.Writer = logs{}

// Write implements io.Writer. Package log calls it once for each line.
func (l logs) Write(b []byte) (int, error) {
	line := string(bytes.TrimSpace(b))
	if n, ok := suspected(line); ok {
		l.suspect(n)
	}
	if host, ok := stranger(line); ok {
		l.other(host)
	}
	// All lines are logged at debug level, so that non-members cannot fill the log. Most errors of
	// memberlist concern nodes that are gone or are not members. Peer.Problems and the metrics
	// report those too.
	l.log.Debug(line)
	return len(b), nil
}

// suspected returns the name of the node from a log line of memberlist about a failed probe.
func suspected(line string) (id.Node, bool) {
	_, rest, ok := strings.Cut(line, "memberlist: Suspect ")
	if !ok {
		return "", false
	}
	name, _, ok := strings.Cut(rest, " has failed, no acks received")
	return id.Node(name), ok
}
