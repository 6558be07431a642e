package homeend

import (
	"errors"
	"fmt"
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// guard is the state of a process that is protected, or was.
type guard struct {
	*ledger.Ledger
	store   Store
	copy    Copy // the complete one; its Number is 0 while a newer one is on its way
	wish    wish
	writer  *thread
	hurried int        // see Hurry
	save    *splitSave // the last one, or nil
	stall   *stall     // likewise
	ending  bool       // a signal has asked the process to end
	failed  bool       // see fail
}

// Copy is the place of a copy among the calls.
type Copy struct {
	Number uint64                // the host's
	Cut    int64                 // in the journal
	Serial map[id.HomePID]id.Seq // the last call of each thread
}

// ErrStale says that a later connection has replaced the one of a copy.
var ErrStale = errors.New("the copy comes on an earlier connection")

var errUnprotected = errors.New("the process is not protected")

// Protect makes m keep the copy c in st valid. journal has the entries of earlier agents. Protect must come
// before the first call, if the process has ever been protected.
func (m *Machine) Protect(st Store, c Copy, strict bool, journal []ledger.Entry) {
	g := &guard{Ledger: ledger.New(strict), store: st, copy: c}
	for _, e := range journal {
		if g.Add(e); e.Kind == ledger.Cut && e.At > c.Cut {
			g.copy.Number = 0
		}
	}
	if g.Commit(c.Cut); !st.IsValid() {
		if !g.Holds() && !g.OwesTruncation() {
			return
		}
		g.Add(ledger.Entry{Kind: ledger.Released})
	}
	if m.events.Note("commit", 0, id.Seq(g.copy.Number), c.Cut); g.IsReleased() {
		m.events.Note("release", 0, 0, 0)
	}
	m.guard = g
	g.AssumeLook()
	if g.Waits() {
		g.wish.raise(Soon)
	}
	m.restoreSignals()
	m.resumeOutbox()
	m.attend()
}

// Protects reports whether m keeps a copy valid.
func (m *Machine) Protects() bool { return m.guard != nil && !m.guard.IsReleased() }

// record adds entries to the journal and to the ledger. If the journal does not take them, the protection ends,
// unless a takeover needs the copy now.
func (m *Machine) record(entries ...ledger.Entry) {
	g, protected := m.guard, m.Protects()
	for _, e := range entries {
		e.At = g.store.End()
		if err := g.store.Append(e); err != nil && !g.IsReleased() && !m.taking {
			g.store.GiveUp(err)
			g.Add(ledger.Entry{Kind: ledger.Released})
		}
		g.Add(e)
	}
	if protected && g.IsReleased() {
		m.events.Note("release", 0, 0, 0)
		m.again = true // all held calls are due
	}
}

// verdict is what becomes of the oldest call of an idle thread.
type verdict uint8

const (
	begins  verdict = iota
	waits           // for the outbox
	handled         // it leaves the queue
)

// admit decides the call j.
func (m *Machine) admit(t *thread, j *job) verdict {
	g := m.guard
	if g == nil || j.Nr == abi.SysClone {
		return begins
	}
	_, exits := g.Exit()
	if j.Nr == abi.SysExitGroup && g.Holds() && !exits {
		m.record(ledger.Entry{Kind: ledger.Exits, N: int64(j.Args[0] & 0xff << 8)})
	}
	switch {
	case exits && j.Nr != abi.SysExitGroup, g.IsReleased() && g.Holds():
		return waits
	case g.IsReleased(), j.Nr == abi.SysExitGroup, j.nature == Harmless:
		return begins
	case j.nature == Loads && !g.Holds(): // it must not overtake held output
		return begins
	}
	j.Room = j.Room && !g.Full()
	c := ledger.Call{TID: t.tid, Seq: j.Seq, Request: j.Request}
	switch {
	case j.probed != nil:
		return m.obey(t, j, c, g.SortProbed(c, *j.probed))
	case j.nature == Swaps && !g.HoldsAction():
		return m.obey(t, j, c, g.SortSwap())
	case j.nature == Disarms && (g.wish.signalled || g.wish.answers > 0): // SIGKILL may follow before a copy would end
		return m.obey(t, j, c, g.SortDisarm(c))
	}
	return m.obey(t, j, c, g.Sort(c, m.process))
}

// obey carries out the ledger's verdict v.
func (m *Machine) obey(t *thread, j *job, c ledger.Call, v ledger.Verdict) verdict {
	g := m.guard
	stands := c.Copy != 0 && c.Copy == g.copy.Number
	if v.Action != ledger.Sleep || !stands {
		m.enact(v)
	}
	for _, e := range v.Entries {
		if e.Kind == ledger.Closes || e.Kind == ledger.Dups {
			m.process.Forget(c.Request)
		}
	}
	switch {
	case v.Action == ledger.Probe: // to open a FIFO or a device is an effect
		m.help(t, Probing, j, t.Probe(&j.Call))
		return handled
	case v.Action == ledger.Answer && c.Nr == abi.SysExit:
		return handled
	case v.Action == ledger.Answer:
		j.Answered, j.answer, j.input = true, v.Ret, v.Data
	case v.Action == ledger.Make, v.Action == ledger.Sleep && !stands, j.Owed:
	case m.HasDue() && v.Action != ledger.Sleep && !m.awaitsSave():
		return waits
	case m.HasDue() && v.Action != ledger.Sleep && stands:
		g.save.over, m.again = true, true
		return waits
	case !stands || v.Action != ledger.Sleep && g.Disturbs(c):
		m.decline(t, j, homeproxy.Result{Ret: -abi.ERestartNoInt, NeedsCopy: true})
		return handled
	case v.Action != ledger.Sleep && m.process.HasLateError() && !m.process.ReturnsLateError(c.Nr, c.Args):
		m.fail()
		return waits
	default:
		if c.Nr == abi.SysRtSigaction { // the copy has the old action
			m.record(g.SortSwap().Entries...)
		}
		m.events.Note("effect", t.tid, j.Seq, int64(c.Copy))
		e := ledger.Entry{Kind: ledger.Acts, TID: c.TID, Seq: c.Seq, Data: homeproxy.AppendRequest(nil, c.Request)}
		if v.Defers {
			e.N = 1
		}
		m.record(e)
		m.process.Forget(c.Request)
	}
	if v.Defers {
		j.Request = homeproxy.WithoutTruncation(j.Request)
	}
	return begins
}

// enact records the entries of v.
func (m *Machine) enact(v ledger.Verdict) {
	m.record(v.Entries...)
	for _, e := range v.Entries {
		if e.Kind == ledger.Held {
			m.process.Holds(e)
			m.hasten(e, v)
		}
	}
}

// keep records the result of call seq of t, if the ledger needs it. It reports whether a takeover would
// give that result to the thread.
func (m *Machine) keep(t *thread, seq id.Seq, res homeproxy.Result) bool {
	if m.guard == nil {
		return false
	}
	began, ok := m.guard.Awaits(t.tid)
	if !ok || began.Seq != seq {
		return false
	}
	e := ledger.Entry{Kind: ledger.Ended, TID: t.tid, Seq: seq, N: res.Ret}
	kept := began.Kind == ledger.Acts && !m.guard.Repeats(t.tid, res.Ret)
	if kept {
		e.Data = homeproxy.AppendResult(nil, res)
	} else if began.Kind == ledger.Acts {
		e.Data = homeproxy.AppendResult(nil, notMade)
	}
	if res.Ret >= 0 && (began.Kind == ledger.Opens || began.LacksTruncation()) {
		m.process.Opened(int32(res.Ret))
		if began.LacksTruncation() {
			m.enact(m.guard.Truncation(began, int32(res.Ret), m.process))
		}
	}
	m.record(e)
	return kept
}

// Cut says that the guest stands still for a copy, and has all signals up to number heard. The calls of the
// threads lasting go on.
func (m *Machine) Cut(from Host, number, heard uint64, lasting []id.HomePID) (c Copy, err error) {
	if from != m.host {
		return c, ErrStale
	}
	if m.closed || !m.Protects() {
		return c, errUnprotected
	}
	g := m.guard
	carried, ok := g.Carried(lasting)
	if !ok {
		return c, fmt.Errorf("one of the threads %v is not in the call that its host names", lasting)
	}
	c = Copy{Number: number, Cut: g.store.End(), Serial: map[id.HomePID]id.Seq{}}
	for _, t := range m.threads {
		c.Serial[t.tid] = t.Slot().Seq
	}
	m.events.Note("cut", 0, id.Seq(number), c.Cut)
	g.copy.Number = 0
	g.wish.beforeCut = min(max(g.wish.beforeCut, g.wish.urgency), Soon)
	g.wish.cut, g.wish.urgency, g.wish.asked = c.Cut, 0, Urgent // only output after this cut needs a further copy
	m.record(slices.Concat([]ledger.Entry{{Kind: ledger.Cut}}, g.Unheard(heard), carried)...)
	m.attend()
	return c, nil
}

// LastCut is Cut for the last image of a homecoming. ok is false if there is no copy for it to replace.
// partial says that the host has sent only the pages that the copy lacks.
func (m *Machine) LastCut(partial bool) (c Copy, ok bool, err error) {
	if m.guard != nil && m.guard.store.IsValid() {
		c, err = m.Cut(m.host, 0, m.signals.sent(), nil)
		return c, err == nil, err
	}
	if partial {
		err = errors.New("it has lost its copy on the way")
	}
	return c, false, err
}

// Commit says that the store has the whole copy c. The held calls before its cut are due.
func (m *Machine) Commit(c Copy) error {
	g := m.guard
	m.events.Note("commit", 0, id.Seq(c.Number), c.Cut)
	g.copy, g.wish.asked, g.wish.beforeCut = c, 0, 0
	err := g.store.Trim(g.Ledger.Commit(c.Cut))
	m.attend()
	return err
}

// Release ends the protection. The held calls are made, and then all calls pass. why is for Store.GiveUp.
func (m *Machine) Release(why error) {
	if m.guard != nil && !m.closed {
		m.guard.store.GiveUp(why)
		m.record(ledger.Entry{Kind: ledger.Released})
		m.attend()
	}
}

// Died says that the guest has ended with a wait status. It returns false if home must take over instead of
// ending the process. An older host reports SIGTRAP if its agent has died in an injected call; a program's own
// trap comes again.
func (m *Machine) Died(status int) (ends bool) {
	if m.taking || m.Protects() && (status == abi.SIGKILL || status == abi.SIGTRAP) {
		return false
	}
	if _, exits := m.Exit(); m.guard != nil && !m.closed && !exits {
		m.guard.ending = m.guard.ending || status&0x7f != 0
		m.record(ledger.Entry{Kind: ledger.Exits, N: int64(status)})
		m.attend()
	}
	return true
}

// Inputs is ledger.Ledger.Inputs. cut is the position of the last cut.
func (m *Machine) Inputs() (all []ledger.Entry, cut int64) {
	if !m.Protects() {
		return nil, 0
	}
	return m.guard.Inputs(), m.guard.wish.cut
}

// Exit returns the wait status with which the process ends when the outbox is empty.
func (m *Machine) Exit() (status int, ok bool) {
	if m.guard == nil {
		return 0, false
	}
	return m.guard.Exit()
}
