package shadow

import (
	"context"
	"fmt"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/store"
)

// NoOutbox is the fault point at which an error lets a call pass without a copy. A test of takeovers
// that still passes does not test them.
var NoOutbox = fault.Register("outbox-off")

// heldSlot returns the slot whose data area takes the bytes of held calls. Only the thread of a latch runs in it.
func heldSlot(g *region.Region) int { return g.Slots - 1 }

// Fault points before and after the result of an effect is recorded, and before a held call is recorded as made.
var (
	beforeResult = fault.Register("store-before-result")
	afterResult  = fault.Register("store-after-result")
	afterHeld    = fault.Register("store-after-output")
)

// journal implements homeend.Store.
type journal struct {
	*store.Journal
	s *Shadow
}

func (j journal) Append(e ledger.Entry) error {
	if e.Kind == ledger.Made {
		_ = afterHeld.Hit() // tests inject only crashes here
	} else if e.Kind == ledger.Ended && len(e.Data) > 0 {
		_ = beforeResult.Hit() // here too
		defer func() { _ = afterResult.Hit() }()
	}
	return j.Journal.Append(e.Encode())
}

func (j journal) Take() error { return j.s.store.Take() }

func (j journal) IsValid() bool {
	phase, _, _ := j.s.store.Current()
	return phase == store.Keeping || phase == store.Taking
}

func (j journal) GiveUp(why error) {
	if err := j.s.store.End(); err != nil {
		j.s.log.Error("cannot free the copy of a process", "process", j.s.Process, "err", err)
	}
	if why != nil {
		go j.s.OnDoubt(why)
	}
}

// Protect makes s keep the copy in st valid. It continues the work of an earlier agent. It must be
// called before the first call, if the process has ever been protected.
func (s *Shadow) Protect(st *store.Store) error {
	var entries []ledger.Entry
	calls, err := st.Calls(func(record []byte) error {
		e, err := ledger.Decode(record)
		entries = append(entries, e)
		return err
	})
	if err != nil {
		return fmt.Errorf("read the calls of %v since its copy: %w", s.Process, err)
	}
	_, strict, c := st.Current()
	s.mu.Lock()
	defer s.unlock()
	s.store = st
	s.machine.Protect(journal{calls, s}, homeend.Copy{Number: c.Number, Cut: c.Cut, Serial: c.Serial}, strict, entries)
	return nil
}

// Commit says that the store has the whole copy c.
func (s *Shadow) Commit(c store.Copy) error {
	s.mu.Lock()
	defer s.unlock()
	if s.closed {
		return ErrEnded
	}
	s.kernel.copied = true
	return s.machine.Commit(homeend.Copy{Number: c.Number, Cut: c.Cut, Serial: c.Serial})
}

// Output implements homeend.Thread.
func (sl *slot) Output(e ledger.Entry) homeend.Work {
	g, j := sl.s.Region, sl.own(tracer.NewCall(uint64(e.Nr), uint64(e.FD), uint64(e.N)))
	switch e.Nr {
	case abi.SysMunmap:
		sl.s.planUnmap(j, []homeproxy.Blob{{Data: e.Data}})
	case abi.SysRtSigaction:
		sl.s.mirror(heldSlot(g), j, homeproxy.Request{Nr: e.Nr, Args: j.plan.Args, In: []homeproxy.Blob{{Data: e.Data}}})
		j.onFile, sl.job = true, j
		return j
	case abi.SysWrite, abi.SysPwrite64, abi.SysRead:
		j.marked = e.IsOutput()
		copy(g.SlotData(heldSlot(g)), e.Data)
		j.plan.Args = [6]uint64{uint64(e.FD), uint64(g.SlotAddr(heldSlot(g)) + stub.SlotDataOff), uint64(len(e.Data)), uint64(e.N)}
	}
	if e.IsInput() {
		j.plan.Args[2] = uint64(sl.s.kernel.unreadOf(e))
	}
	j.Owed, j.onFile, j.started, sl.job = !isChannel(e), e.NeverWaits(), time.Now(), j
	j.then = func(int64) (res homeproxy.Result, ok bool) {
		res.Ret = sl.Ret
		j.keepError(&res.Ret)
		return res, true
	}
	return j
}

// AwaitOutbox waits until the held calls that are due are made.
func (s *Shadow) AwaitOutbox(ctx context.Context) error {
	s.Step(func(m *homeend.Machine) { m.Hurry(1) })
	defer s.Step(func(m *homeend.Machine) { m.Hurry(-1) })
	return s.await(ctx, func() bool { return !s.machine.HasDue() })
}

// AwaitRelays waits until the agent has made all writes that it has taken from the outbox.
func (s *Shadow) AwaitRelays(ctx context.Context) error {
	return s.await(ctx, func() bool { return len(s.kernel.relays) == 0 })
}

// Settle waits until the machine is settled, and returns all that the copy lacks.
func (s *Shadow) Settle(ctx context.Context) (t *ledger.Takeover, err error) {
	err = s.await(ctx, func() bool {
		if s.machine.IsSettled() && len(s.kernel.relays) == 0 {
			t = s.machine.Settle()
		}
		return t != nil
	})
	return t, err
}

// Died is Machine.Died.
func (s *Shadow) Died(status int) (ends bool) {
	s.mu.Lock()
	defer s.unlock()
	if ends = s.machine.Died(status); ends {
		s.exits = status != abi.SIGKILL
	}
	return ends
}

// EndsByItself reports whether the guest has ended otherwise than by SIGKILL.
func (s *Shadow) EndsByItself() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.exits
}
