package ferry

import (
	"net"
	"slices"
	"testing"
	"time"

	"mosix/internal/wire"
)

// lossy is a connection whose packets arrive only when TCP repeats them. Close drops those that are still under way,
// as a reset does.
type lossy struct {
	net.Conn
	packets chan packet
}

type packet struct {
	bytes []byte
	due   time.Time
}

func newLossy(t *testing.T, conn net.Conn) *lossy {
	c := &lossy{conn, make(chan packet, 1000)}
	go func() {
		for {
			select {
			case p := <-c.packets:
				time.Sleep(time.Until(p.due))
				_, _ = conn.Write(p.bytes) // it fails after Close
			case <-t.Context().Done():
				return
			}
		}
	}()
	return c
}

func (c *lossy) Write(b []byte) (int, error) {
	c.packets <- packet{slices.Clone(b), time.Now().Add(200 * time.Millisecond)}
	return len(b), nil
}

func TestLastWordOfTheTargetSurvivesALoss(t *testing.T) {
	for _, word := range []wire.Type{wire.Running, wire.Abort, wire.Refuse} {
		near, far := net.Pipe()
		from, to := NewStream(near), NewStream(newLossy(t, far))
		from.guard(nil, 0)
		to.guard(nil, 0)
		if err := to.Send(word, 0, nil); err != nil {
			t.Fatal(err)
		}
		finished := make(chan struct{})
		go func() {
			to.Finish()
			close(finished)
		}()
		if f, err := from.Recv(stepTime); err != nil || f.Type != word {
			t.Errorf("the source gets a frame of type %d, want %d: %v", f.Type, word, err)
		}
		from.Close()
		<-finished
	}
}
