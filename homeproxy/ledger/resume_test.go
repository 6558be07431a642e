package ledger

import (
	"syscall"
	"testing"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
)

// The signals of waiting: one has a handler with SA_RESTART, one without, and one has none.
const restarts, breaks, uncaught = 10, 12, 28

// waiting returns a process whose threads stand at the call nr, and a takeover with their results and signals.
func waiting(nr uint32, threads int, results []int64, signals ...byte) (*image.Process, *Takeover) {
	p, t := &image.Process{}, &Takeover{Kept: map[id.HomePID][]Outcome{}}
	p.Actions[restarts], p.Actions[breaks] = abi.SigAction{Handler: 64, Flags: abi.SARestart}, abi.SigAction{Handler: 64}
	for i := range threads {
		th := image.Thread{TID: id.HomePID(7 + i)}
		th.Regs.OrigRAX, th.Regs.RAX = uint64(nr), ^uint64(abi.ERestartNoInt-1)
		if nr != abi.SysFutex {
			th.Regs.RSI, th.Regs.RDX = mem.PageSize, 1
		}
		for _, ret := range results {
			t.Kept[th.TID] = append(t.Kept[th.TID], Outcome{Request: homeproxy.AppendRequest(nil, homeproxy.Request{Nr: nr, Args: th.Regs.Args()}),
				Result: homeproxy.AppendResult(nil, homeproxy.Result{Ret: ret})})
		}
		p.Threads = append(p.Threads, th)
	}
	for _, sig := range signals {
		t.Signals = append(t.Signals, Entry{Data: []byte{sig}})
	}
	return p, t
}

func TestInterruptedCalls(t *testing.T) {
	const eintr, sys, noInt, noHand = -int64(syscall.EINTR), -abi.ERestartSys, -abi.ERestartNoInt, -abi.ERestartNoHnd
	for name, c := range map[string]struct {
		nr      uint32
		results []int64
		signals []byte
		want    int64
	}{
		"never begun":                  {abi.SysRead, []int64{noInt}, []byte{breaks}, noInt},
		"begun, and then withdrawn":    {abi.SysRead, []int64{sys, noInt}, nil, sys},
		"SA_RESTART":                   {abi.SysRead, []int64{sys}, []byte{restarts, uncaught}, sys},
		"a later, lower SA_RESTART":    {abi.SysRead, []int64{sys}, []byte{breaks, restarts}, noHand},
		"complete before the signal":   {abi.SysRead, []int64{0}, []byte{breaks}, 0},
		"never restarted":              {syscall.SYS_MSGRCV, []int64{noHand}, []byte{restarts}, noHand},
		"EINTR that a stop can give":   {abi.SysEpollWait, []int64{eintr}, nil, noHand},
		"EINTR of a call that is over": {abi.SysClose, []int64{eintr}, nil, eintr},
		"futex":                        {abi.SysFutex, []int64{eintr}, []byte{restarts}, sys},
	} {
		p, take := waiting(c.nr, 1, c.results, c.signals...)
		err := take.Resume(p, make(buffer, 2*mem.PageSize))
		th := p.Threads[0]
		if got, pending := int64(th.Regs.RAX), len(p.Pending)+len(th.Pending); err != nil || got != c.want || pending != len(c.signals) {
			t.Errorf("%s: the result is %d, want %d; %d signals are pending; %v", name, got, c.want, pending, err)
		}
	}
}

// TestSignalEndsOneWait: a signal for the process ends the wait of the first thread that does not block it.
func TestSignalEndsOneWait(t *testing.T) {
	for taker := range 2 {
		p, take := waiting(abi.SysRead, 3, []int64{-abi.ERestartSys}, breaks)
		if taker == 1 {
			p.Threads[0].Mask = abi.SigBit(breaks)
		}
		if err := take.Resume(p, make(buffer, 2*mem.PageSize)); err != nil || len(p.Pending) > 0 {
			t.Fatalf("any thread can take %d signals; %v", len(p.Pending), err)
		}
		for i, th := range p.Threads {
			if ends := int64(th.Regs.RAX) == -abi.ERestartNoHnd; ends != (i == taker) || ends != (len(th.Pending) == 1) {
				t.Errorf("thread %d has the result %d and %d signals; thread %d must get the signal", i, int64(th.Regs.RAX), len(th.Pending), taker)
			}
		}
	}
}

// TestSignalEndsTransfer: a thread whose write has moved a part gets the signal, even one with SA_RESTART.
func TestSignalEndsTransfer(t *testing.T) {
	p, take := waiting(abi.SysWrite, 2, nil, restarts)
	p.Threads[0].Regs.RAX = 100
	if err := take.Resume(p, make(buffer, 2*mem.PageSize)); err != nil || len(p.Threads[0].Pending) != 1 || p.Threads[0].Regs.RAX != 100 {
		t.Errorf("the writer has %d signals and the result %d; %v", len(p.Threads[0].Pending), int64(p.Threads[0].Regs.RAX), err)
	}
}

// A takeover gives a queued signal to the thread that has received it.
func TestQueuedSignalKeepsItsThread(t *testing.T) {
	p, take := waiting(abi.SysRead, 2, nil)
	queued := []byte{breaks, 8: 0xff, 0xff, 0xff, 0xff} // SI_QUEUE is -1
	take.Signals = []Entry{{Kind: Signal, Size: int64(p.Threads[1].TID), Data: queued}}
	err := take.Resume(p, make(buffer, 2*mem.PageSize))
	if err != nil || len(p.Threads[1].Pending) != 1 || len(p.Pending) != 0 {
		t.Errorf("the thread has %d signals, and the process %d: %v", len(p.Threads[1].Pending), len(p.Pending), err)
	}
}
