package shadow

import (
	"bytes"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/late"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// results is an Output that records results.
type results struct {
	Output
	told []homeproxy.Result
}

func (r *results) Result(_ id.HomePID, _ id.Seq, res homeproxy.Result) { r.told = append(r.told, res) }
func (*results) Stopped(bool)                                          {}

const onlyThread = 1 << 23 // above the largest pid_max

// unparked returns a connected Shadow with one thread, whose stub makes no calls.
func unparked() (*Shadow, *results, *bytes.Buffer) {
	const slots = 4
	out, log := &results{}, &bytes.Buffer{}
	s := &Shadow{PID: onlyThread, Region: &region.Region{B: make([]byte, stub.SlotOff(slots)), Slots: slots}, slots: map[id.HomePID]*slot{},
		log: slog.New(slog.NewTextHandler(log, nil)), overspent: true}
	s.kernel.s, s.machine = s, homeend.New(&s.kernel, onlyThread, nil)
	s.addLocked(0, onlyThread, false)
	s.machine.Connect(out, 0)
	return s, out, log
}

// TestSlotOfCloneInProgress: two threads that call clone at the same time get different slots for
// their children, although the kernel has not written a TID into the first one yet.
func TestSlotOfCloneInProgress(t *testing.T) {
	const flags = syscall.CLONE_VM | syscall.CLONE_FS | syscall.CLONE_FILES | syscall.CLONE_SIGHAND | syscall.CLONE_THREAD
	s, out, _ := unparked()
	s.machine.Call(out, onlyThread, 1, homeproxy.Request{Nr: abi.SysClone, Args: [6]uint64{flags}}, false)
	if first, second := s.slots[onlyThread].job.child, s.freeSlot(); first != 1 || second != 2 {
		t.Errorf("the children get the slots %d and %d", first, second)
	}
}

// TestSerialNumbersDisagree: a call under a number that home has passed is not made. It gets an error,
// and the log says why. No thread waits for the answer to an owed write, so the process keeps that error.
func TestSerialNumbersDisagree(t *testing.T) {
	for _, req := range []homeproxy.Request{homeproxy.Clone{}.Request(0), {Nr: abi.SysWrite, Args: [6]uint64{1, 1, 1}, Owed: true}} {
		s, out, log := unparked()
		sl := s.slots[onlyThread]
		sl.Seq = 1499
		s.machine.Call(out, onlyThread, 1493, req, false)
		if len(out.told) != 1 || out.told[0].Ret != -int64(kern.EIO) || !out.told[0].Homeward || sl.Req != 0 ||
			!strings.Contains(log.String(), "level=ERROR") || late.In(s.Region).Pending() != req.Owed {
			t.Errorf("call %d: results %+v, %d calls made, log %q", req.Nr, out.told, sl.Req, log)
		}
	}
}
