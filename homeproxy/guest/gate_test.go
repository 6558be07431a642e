package guest

import (
	"log/slog"
	"os"
	"slices"
	"testing"

	"mosix/homeproxy"
	"mosix/homeproxy/files"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/wire"
)

// recorder is a home that records the frames of a guest.
type recorder struct {
	noHome
	calls   []uint32
	cancels int
}

func (h *recorder) Call(_ id.HomePID, _ id.Seq, r homeproxy.Request, _ bool) {
	h.calls = append(h.calls, r.Nr)
}
func (h *recorder) Cancel(id.HomePID, id.Seq) { h.cancels++ }

const owingThread = 100

// owing returns a guest of one thread that owes home a write, as call 1.
func owing(t *testing.T) (*Guest, *recorder) {
	home := &recorder{}
	g := lonelyGuest(home)
	// An earlier agent has left this journal: one entry in the first batch, and its writer.
	const state, entry = 64, 4096
	for at, word := range map[int]uint64{0: 2, state + 8: 64, state + 56: owingThread, entry: 1<<32 | abi.SysWrite, entry + 16: 1, entry + 24: 'x'} {
		le.PutUint64(g.journal()[at:], word)
	}
	if err := g.Adopt(); err != nil || !slices.Equal(home.calls, []uint32{abi.SysWrite}) {
		t.Fatalf("calls %v, %v", home.calls, err)
	}
	return g, home
}

func notifOf(nr int32) kern.Notif {
	return kern.Notif{ID: 1, PID: nowhere + owingThread, Nr: nr, Arch: homeproxy.ArchAMD64}
}

// TestSignalBehindWrite: a signal arrives while wait4 waits for an earlier write. It must end that call.
func TestSignalBehindWrite(t *testing.T) {
	const alarm = 14
	g, home := owing(t)
	g.enter(notifOf(abi.SysWait4))
	g.Signal(wire.SignalBody{TID: owingThread, Number: 1, Info: abi.Siginfo{alarm}})
	if len(home.calls) != 1 {
		t.Fatalf("wait4 has overtaken the write: %v", home.calls)
	}
	g.Result(owingThread, 1, homeproxy.Result{Ret: 1})
	if len(home.calls) != 2 || home.cancels == 0 {
		t.Errorf("calls %v, %d cancelled: the signal waits for the end of wait4", home.calls, home.cancels)
	}
}

// noHome is a link that loses everything.
type noHome struct{ Link }

func (noHome) Call(id.HomePID, id.Seq, homeproxy.Request, bool) {}

func (noHome) Cancel(id.HomePID, id.Seq) {}

func (noHome) Delivered(uint64) {}

const nowhere = 1 << 30 // no process has this number

// lonelyGuest makes a guest whose only thread exists in this agent's tables alone.
func lonelyGuest(home Link) *Guest {
	g := &Guest{Leader: owingThread, PID: nowhere, Den: &Den{Keeper: &region.Region{B: make([]byte, stub.SlotsOff)}}, link: home, mapped: mappedFiles{},
		log: slog.New(slog.DiscardHandler), code: stub.Load(), Region: &region.Region{B: make([]byte, stub.SlotsOff)},
		threads: newThreads(map[id.HomePID]int{owingThread: nowhere + owingThread}), done: make(chan struct{})}
	g.Sandbox.g, g.table, g.machine = g, files.New(tableGuest{g}, g.journal()), hostend.New(kernel{g}, home, owingThread, nil)
	g.pid = os.Getpid() // so it does not count as killed
	g.machine.Add(owingThread)
	g.machine.Begin()
	return g
}
