package tracer

import (
	"errors"
	"fmt"
	"slices"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/seccomp"
	"mosix/internal/stub"
)

// A process at home may have seccomp filters of its own, which forbid some injected calls. Such a call
// passes with the filters suspended, from its entry stop to its exit stop. The process can write to
// the code and to the table of calls. So the registers are compared first, and a batch never passes.

// OpenGuest is like Open for a guest or a keeper. The only filter of such a process is that of the agent.
func OpenGuest(pid int, code *stub.Code) (*Process, error) {
	p, err := Open(pid, code)
	if err == nil {
		p.guest = true
	}
	return p, err
}

// IsGuest reports whether OpenGuest has returned p.
func (p *Process) IsGuest() bool { return p.guest }

// ErrFilter says that the filters of a process cannot be read or evaluated.
var ErrFilter = errors.New("cannot judge calls by its seccomp filter")

// Filter returns the seccomp filters that the held thread has.
func (t *Thread) Filter() (*seccomp.Filter, error) {
	p := t.Proc
	if t.filterRead || p.guest || p.SameFilter {
		return t.filter, nil
	}
	programs, err := kern.SeccompFilters(t.TID)
	if kern.IsGone(err) {
		return nil, gone(err)
	}
	if err != nil {
		if st, _ := procfs.Default.Status(t.TID); st.Seccomp == 0 { // it has none, and the agent may not ask
			err = nil
		}
	}
	if err == nil && !p.filter.Programs().Equal(programs) {
		p.filter, err = seccomp.Parse(programs)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFilter, err)
	}
	t.filter, t.filterRead = p.filter, true
	return t.filter, nil
}

// forbids reports whether the filters of the process would not let the call pass. If they are not known,
// every call counts as forbidden.
func (t *Thread) forbids(c stub.Call) bool {
	f, err := t.Filter()
	return err != nil || !f.Judge(uint32(c.Nr), c.Args).Allows()
}

// Allows reports whether the filters of the process let all these calls pass, whatever their arguments.
func (t *Thread) Allows(calls ...uint32) bool {
	f, err := t.Filter()
	return err == nil && !slices.ContainsFunc(calls, func(nr uint32) bool { return !f.Always(nr) })
}

// suspendFilter is called at the entry stop of the injected call r, whose registers are now cur.
func (t *Thread) suspendFilter(r, cur *abi.Regs) error {
	if cur.OrigRAX != r.RAX || cur.Args() != r.Args() {
		return fmt.Errorf("%w: thread %d made call %d instead of %d", ErrSpoiled, t.TID, cur.OrigRAX, r.RAX)
	}
	return gone(kern.SetOptions(t.TID, t.Proc.Options|kern.OptSuspendFilter))
}

// batchAround is Batch for calls of which the one at index i is forbidden.
func (t *Thread) batchAround(calls []stub.Call, i int) ([]int64, error) {
	out, err := t.Batch(calls[:i])
	if err != nil {
		return out, err
	}
	ret, err := t.Call(calls[i].Nr, calls[i].Args[:]...)
	if out = append(out, ret); err != nil {
		return out, err
	}
	rest, err := t.Batch(calls[i+1:])
	return append(out, rest...), err
}
