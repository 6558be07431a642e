package hostend

import (
	"testing"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// The threads of pair.
const (
	receiver id.HomePID = 1
	sender   id.HomePID = 2
)

// pair is a guest with two threads, its home and its tracer. The receiver makes rt_sigaction, which the host's kernel
// makes after home. The sender signals it. A method that the test does not expect panics.
type pair struct {
	Process
	Home
	m      *Machine
	seq    id.Seq // of the receiver's request
	queued bool   // the tracer was asked to queue the signals
}

func (*pair) Now() int64                       { return 0 }
func (*pair) Signals(id.HomePID) SignalState   { return SignalState{Caught: abi.SigBit(abi.SIGTERM)} }
func (*pair) IsStopped() bool                  { return false }
func (*pair) IsKilled() bool                   { return false }
func (*pair) Refusal(id.HomePID) *Step         { return nil }
func (*pair) Sending(*Call)                    {}
func (*pair) Received(*Call, homeproxy.Result) {}
func (*pair) Respond(*Call, int64, bool)       {}
func (*pair) NoteFragile(bool)                 {}
func (*pair) Cancel(id.HomePID, id.Seq)        {}
func (*pair) Stop(id.HomePID, *Call)           {}

func (*pair) Continue(*Call, homeproxy.Result) Step { return Proceed }

func (p *pair) Call(_ id.HomePID, seq id.Seq, _ homeproxy.Request, _ bool) { p.seq = seq }

func (p *pair) Decide(c *Call, _ bool) Step {
	if c.TID == receiver {
		return Forward(homeproxy.Request{Nr: c.Nr})
	}
	info := func() (abi.Siginfo, bool) { return abi.Siginfo{abi.SIGTERM}, true }
	return p.m.Kill(c, Target{TID: receiver}, abi.SIGTERM, info, nil)
}

func (*pair) Await(_ time.Duration, done func() bool) bool { return done() }
func (*pair) AwaitMemory() error                           { return nil }
func (*pair) AwaitOwed() bool                              { return true }
func (*pair) Repair()                                      {}

// StopThreads lets home's result arrive after the interrupt.
func (p *pair) StopThreads(interrupted func()) error {
	interrupted()
	p.m.Result(receiver, p.seq, homeproxy.Result{})
	return nil
}

func (*pair) Held() (all []Held) {
	for _, tid := range []id.HomePID{receiver, sender} {
		all = append(all, Held{TID: tid, Regs: &abi.Regs{OrigRAX: abi.NoCall}, Mask: new(uint64)})
	}
	return all
}

func (p *pair) QueueSignals() bool {
	p.queued = true
	return true
}

// TestSignalPrecedesCallThatEndsInCopy: tgkill has returned, so its receiver must not run on without the signal.
func TestSignalPrecedesCallThatEndsInCopy(t *testing.T) {
	p := &pair{}
	p.m = New(p, p, receiver, nil)
	p.m.Add(receiver)
	p.m.Add(sender)
	p.m.Protect(nil)
	p.m.Begin()
	p.m.Enter(Notice{TID: receiver, ID: 1, Nr: abi.SysRtSigaction})
	p.m.Enter(Notice{TID: sender, ID: 2, Nr: abi.SysTgkill})
	p.m.Interrupted(sender) // it gets its answer in a stop, but cannot queue the signal of another thread
	p.m.Stopped(p.Held()[1])
	p.m.Return(true)
	if state := p.m.State(sender); state != Computing {
		t.Fatalf("after tgkill the sender is %s", state)
	}
	freeze, err := p.m.Freeze(p, true)
	if err != nil {
		t.Fatal(err)
	}
	freeze.Thaw(FirstCopy+1, true)
	if !p.queued {
		t.Error("the receiver runs on, and its signal still waits")
	}
}
