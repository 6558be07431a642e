package shadow

import (
	"syscall"
	"testing"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// untraced is a slot whose thread the test stops itself.
type untraced struct{ *slot }

func (untraced) Interrupt() {}

// TestCancelsDoNotStarve: a signal cancels each attempt of a call before a busy home has run its thread.
func TestCancelsDoNotStarve(t *testing.T) {
	const result, withdrawn = 4711, -abi.ERestartNoInt
	s, out, _ := unparked()
	s.Region.Code = stub.Load()
	sl, at := s.slots[onlyThread], s.Region.Code.At
	s.machine.Add(onlyThread, untraced{sl}, false)
	for i, attempt := range []struct {
		name            string
		patient, halted bool
		want            int64
	}{
		{"the first attempt", true, false, withdrawn},
		{"the second attempt", true, false, result},
		{"a thread that never runs", false, false, withdrawn},
		{"a stopped process", true, true, withdrawn},
	} {
		seq := id.Seq(i + 1)
		s.machine.Call(out, onlyThread, seq, homeproxy.Request{Nr: syscall.SYS_GETPGID}, false)
		s.machine.Cancel(onlyThread, seq)
		thread := &tracer.Thread{TID: onlyThread, Halted: attempt.halted, Regs: abi.Regs{RIP: uint64(at.Loop), OrigRAX: abi.NoCall}}
		if !s.cut(sl, thread, attempt.patient) { // the thread runs on, and makes the call
			sl.Ret, sl.Done = result, sl.Req
		}
		s.machine.Interrupted(onlyThread, true)
		if len(out.told) != i+1 || out.told[i].Ret != attempt.want {
			t.Fatalf("%s: results %+v, want %d last", attempt.name, out.told, attempt.want)
		}
	}
}
