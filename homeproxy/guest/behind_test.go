package guest

import (
	"testing"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// cancels is a home that counts Cancel frames.
type cancels struct {
	noHome
	n int
}

func (h *cancels) Cancel(id.HomePID, id.Seq) { h.n++ }

// TestSignalBehindWrite: a signal arrives while wait4 waits for an earlier write. It must end that call.
func TestSignalBehindWrite(t *testing.T) {
	const tid, wait4, alarm = 100, 61, 14
	g, home := threadsOf(tid, tid), &cancels{}
	g.link, g.Den.Keeper.B, g.running = home, make([]byte, stub.NoticesOff), true
	g.late.sent = 1
	g.handle(kern.Notif{ID: 1, PID: nowhere + tid, Nr: wait4, Arch: homeproxy.ArchAMD64})
	g.Signal(tid, signalOf(alarm, 0), false)
	g.late.sent = 0
	g.beginAllWaiting()
	if home.n == 0 {
		t.Error("wait4 waits at home, and the signal waits for its end")
	}
}
