package guest

import (
	"testing"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/stub"
)

// lastCall is a home that remembers only the last call, as the slot of a shadow's thread does.
type lastCall struct {
	Link
	seq id.Seq
}

func (h *lastCall) Call(_ id.HomePID, seq id.Seq, _ homeproxy.Request, _ bool) {
	h.seq = max(h.seq, seq)
}

// TestPositionsAfterLostResults: home gets all positions although each result is lost once.
func TestPositionsAfterLostResults(t *testing.T) {
	const tid, files = 100, 3
	g, home := threadsOf(tid, tid), &lastCall{}
	g.link, g.Den.Keeper.B = home, make([]byte, stub.NoticesOff)
	o := &g.names.open
	o.positions = map[int32]*position{}
	for fd := range int32(files) {
		o.positions[fd] = &position{fd: fd, at: 10, entry: g.positionLog().add(fd, 10)}
	}
	for range files {
		g.flushFiles(func() bool { return true }, true)
		g.Resend()
		g.Result(tid, home.seq, homeproxy.Result{Ret: 10})
	}
	if g.wg.Wait(); len(o.positions) > 0 {
		t.Errorf("%d positions wait for a result that home no longer has", len(o.positions))
	}
}
