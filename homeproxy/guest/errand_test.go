package guest

import (
	"testing"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// TestParkedCallKeepsDeadline: a timed call continues after a stop, and must wait for another thread's close.
func TestParkedCallKeepsDeadline(t *testing.T) {
	const tid, until = 100, 12345
	g := threadsOf(tid, tid)
	g.Den.Keeper.B = make([]byte, stub.NoticesOff)
	th, waited := g.threads.of(tid), waitedCall{abi.SysEpollWait, -abi.ERestartBlock}
	th.restartBlock, th.until, th.waited = abi.SysEpollWait, until, waited
	g.names.open.closes = true
	g.decideNow(tid, kern.Notif{PID: uint32(th.host), Nr: abi.SysRestartSyscall, Arch: homeproxy.ArchAMD64})
	if len(g.names.open.waiting) != 1 || th.until != until || th.waited != waited {
		t.Errorf("%d calls wait; the thread has the deadline %d, and has waited in %+v", len(g.names.open.waiting), th.until, th.waited)
	}
}
