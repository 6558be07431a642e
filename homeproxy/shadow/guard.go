package shadow

import (
	"context"
	"fmt"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/migrator/store"
)

// NoCopy is the fault point at which an error lets a call pass without a copy. A test of takeovers
// that still passes does not test them.
var NoCopy = fault.Register("effect-without-copy")

// Fault points before and after the result of an effect is recorded.
var (
	beforeResult = fault.Register("store-before-result")
	afterResult  = fault.Register("store-after-result")
)

// journal implements homeend.Store.
type journal struct {
	*store.Journal
	s *Shadow
}

func (j journal) Append(e ledger.Entry) error {
	if e.Kind == ledger.Ended && len(e.Data) > 0 {
		_ = beforeResult.Hit() // tests inject only crashes here
		defer func() { _ = afterResult.Hit() }()
	}
	return j.Journal.Append(e.Encode())
}

func (j journal) Take() error { return j.s.store.Take() }

func (j journal) IsValid() bool {
	phase, _ := j.s.store.Current()
	return phase == store.Keeping || phase == store.Taking
}

func (j journal) Failed(why error) { go j.s.OnDoubt(why) }

func (j journal) GiveUp() {
	if err := j.s.store.End(); err != nil {
		j.s.log.Error("cannot free the copy of a process", "process", j.s.Process, "err", err)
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
	_, c := st.Current()
	s.mu.Lock()
	defer s.unlock()
	s.store = st
	s.machine.Protect(journal{calls, s}, homeend.Copy{Number: c.Number, Cut: c.Cut, Serial: c.Serial}, entries)
	return nil
}

// Commit says that the store has the whole copy c.
func (s *Shadow) Commit(c store.Copy) error {
	s.mu.Lock()
	defer s.unlock()
	if s.closed {
		return ErrEnded
	}
	return s.machine.Commit(homeend.Copy{Number: c.Number, Cut: c.Cut, Serial: c.Serial})
}

// Settle waits until the machine is settled, and returns all that the copy lacks.
func (s *Shadow) Settle(ctx context.Context) (t *ledger.Takeover, err error) {
	err = s.await(ctx, func() bool {
		if s.machine.IsSettled() {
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
