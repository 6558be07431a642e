package shadow

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/migrator/store"
	"mosix/migrator/thaw"
)

// This file carries out the decisions of package ledger about the calls of a protected guest.

// NoOutbox is the fault point at which an error lets a call pass without a copy. A test of takeovers
// that still passes does not test them.
var NoOutbox = fault.Register("outbox-off")

// Fault points before and after the result of an effect is recorded.
var (
	beforeResult = fault.Register("store-before-result")
	afterResult  = fault.Register("store-after-result")
)

// guard is the state of a shadow whose guest is protected, or was. Shadow.mu guards it.
type guard struct {
	*ledger.Ledger
	store   *store.Store
	journal *store.Journal
	number  uint64 // the host's number for the complete copy; 0: a newer one is on its way
	asked   bool   // the host was told that the next copy is needed soon
	taking  bool   // home takes over
	files   descriptors
	outbox
}

// Protect makes s keep the copy in st valid. It continues the work of an earlier agent. It must be
// called before the first call, if the process has ever been protected.
func (s *Shadow) Protect(st *store.Store) (err error) {
	phase, strict, c := st.Current()
	g := &guard{Ledger: ledger.New(strict), store: st, number: c.Number, files: descriptors{s: s}, outbox: outbox{ends: map[ledger.File]*os.File{}}}
	g.journal, err = st.Calls(func(record []byte) error {
		e, err := ledger.Decode(record)
		if g.Add(e); e.Kind == ledger.Cut && e.At > c.Cut {
			g.number = 0
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("read the calls of %v since its copy: %w", s.Process, err)
	}
	g.Commit(c.Cut)
	s.mu.Lock()
	defer s.unlock()
	if phase != store.Keeping && phase != store.Taking {
		if !g.Holds() {
			return nil
		}
		g.Add(ledger.Entry{Kind: ledger.Released})
	}
	if kept := g.Unheard(0); len(kept) > 0 { // an agent may have died before it took the last one from the ring
		s.Region.OfferSignals(func(_ region.Signal, ticket uint32) bool { return int64(ticket) == kept[len(kept)-1].N })
	}
	s.guard = g
	s.resumeOutboxLocked()
	return nil
}

// recordLocked adds entries to the journal and to the ledger. If the journal does not take them, the
// protection ends.
func (s *Shadow) recordLocked(entries ...ledger.Entry) {
	g := s.guard
	for _, e := range entries {
		e.At = g.journal.End()
		err := g.journal.Append(e.Encode())
		if err != nil && !g.IsReleased() {
			err = errors.Join(err, g.store.End())
			g.Add(ledger.Entry{Kind: ledger.Released})
			go s.OnDoubt(err)
		}
		g.Add(e)
	}
	s.askForCopyLocked()
}

func (s *Shadow) askForCopyLocked() {
	if g := s.guard; g != nil && s.out != nil && !g.asked && g.WantsCopy() {
		g.asked = true
		s.out.WantsCopy()
	}
}

// submit calls proceed when the guest's call j may be made. Under protection that is decided when the
// slot is free.
func (s *Shadow) submit(sl *slot, j *job, req homeproxy.Request, proceed func()) {
	if s.guard == nil {
		proceed()
		return
	}
	j.begins = req.Copy != 0
	j.decide = func() bool { return s.admitLocked(sl, j, req, proceed) }
	s.push(sl, j)
}

// admitLocked makes, answers or declines the call j. It returns false if j must wait for the outbox.
func (s *Shadow) admitLocked(sl *slot, j *job, req homeproxy.Request, proceed func()) bool {
	g := s.guard
	_, exits := g.Exit()
	switch {
	case g.taking:
		return false
	case req.Nr == abi.SysExitGroup && g.Holds():
		if !exits {
			s.recordLocked(ledger.Entry{Kind: ledger.Exits, N: int64(req.Args[0] & 0xff << 8)})
			s.sendOutboxLocked()
		}
		if g.Holds() {
			return false
		}
		proceed()
		return true
	case exits && req.Nr != abi.SysExitGroup, g.IsReleased() && g.Holds():
		return false
	case g.IsReleased(), req.Nr == abi.SysExitGroup, NoOutbox.Hit() != nil:
		proceed()
		return true
	}
	c := ledger.Call{TID: sl.tid, Seq: j.seq, Request: req}
	c.Owed, j.room = j.owed, j.room && !g.Full()
	v := g.Sort(c, &g.files)
	if s.readsRingLocked(req) {
		v.Action = ledger.Make
	}
	if v.Action == ledger.Probe {
		s.probeLocked(sl, j, c, proceed)
		return true
	}
	return s.obeyLocked(sl, j, c, v, proceed)
}

// obeyLocked carries out the verdict v. It returns false if j must wait for the outbox.
func (s *Shadow) obeyLocked(sl *slot, j *job, c ledger.Call, v ledger.Verdict, proceed func()) bool {
	g := s.guard
	stands := c.Copy != 0 && c.Copy == g.number
	s.recordLocked(v.Entries...)
	for _, e := range v.Entries {
		if e.Kind == ledger.Held {
			s.keepEndLocked(e)
		} else if e.Kind == ledger.Closes {
			g.files.forget(c.Request)
		}
	}
	_, due := g.Due()
	switch {
	case v.Action == ledger.Answer && c.Nr == abi.SysExit:
	case v.Action == ledger.Answer:
		j.answer, j.plan = &v.Ret, homeproxy.Plan{Nr: abi.SysGetpid}
		s.push(sl, j)
	case v.Action == ledger.Make, v.Action == ledger.Sleep && !stands, j.owed:
		proceed()
	case due && v.Action != ledger.Sleep:
		return false
	case !stands || v.Action != ledger.Sleep && g.Disturbs(c):
		s.decline(sl, j, homeproxy.Result{Ret: -abi.ERestartNoInt, NeedsCopy: true})
	default:
		s.recordLocked(ledger.Entry{Kind: ledger.Acts, TID: c.TID, Seq: c.Seq, Data: homeproxy.AppendRequest(nil, c.Request)})
		g.files.forget(c.Request)
		proceed()
	}
	return true
}

// probeLocked lets the shadow look at the file that j opens, and then decides j. To open a FIFO or a
// device is an effect.
func (s *Shadow) probeLocked(sl *slot, j *job, c ledger.Call, proceed func()) {
	const newfstatat, noFollow, atNoFollow, pathOff = 262, 0x20000, 0x100, 256
	dir, path, flags := homeproxy.Opened(c.Request)
	at := uint64(s.dataAddr(sl))
	plan := homeproxy.Plan{Nr: newfstatat, Args: [6]uint64{dir, at + pathOff, at}, Writes: []homeproxy.Write{{Off: pathOff, Data: append(path[:len(path):len(path)], 0)}}}
	if flags&noFollow != 0 {
		plan.Args[3] = atNoFollow
	}
	s.start(sl, &job{own: true, next: j, plan: plan, then: func(ret int64) {
		t := ledger.Closed
		if ret == 0 {
			t = s.guard.files.typeOfStat(s.Region.SlotData(sl.i))
		} else if ret == -int64(kern.EINTR) || abi.IsRestart(ret) {
			t = ledger.Other
		}
		if sl.restoreResult(); !j.dropped {
			j.decide = func() bool { return !s.guard.taking && s.obeyLocked(sl, j, c, s.guard.SortOpen(c, t), proceed) }
			s.push(sl, j)
		}
	}})
}

// endLocked records the result of call seq of sl, if the ledger needs it. It reports whether a takeover
// would give that result to the thread.
func (s *Shadow) endLocked(sl *slot, seq id.Seq, res homeproxy.Result) (kept bool) {
	if s.guard == nil {
		return false
	}
	began, ok := s.guard.Awaits(sl.tid)
	if !ok || began.Seq != seq {
		return false
	}
	e := ledger.Entry{Kind: ledger.Ended, TID: sl.tid, Seq: seq, N: res.Ret}
	if kept = began.Kind == ledger.Acts; kept {
		e.Data = homeproxy.AppendResult(nil, res)
		_ = beforeResult.Hit() // tests inject only crashes here
		defer func() { _ = afterResult.Hit() }()
	} else if began.Kind == ledger.Opens && res.Ret >= 0 {
		s.guard.files.opened(int32(res.Ret))
	}
	s.recordLocked(e)
	return kept
}

// savePagesLocked saves the pages of the copy that the call j is about to overwrite.
func (s *Shadow) savePagesLocked(j *job) {
	if s.guard == nil || len(j.plan.InPlace) == 0 {
		return
	}
	if err := s.guard.store.Save(pageRanges(j.plan.InPlacePages()), true); err != nil {
		s.releaseOutboxLocked()
		go s.OnDoubt(err)
	}
}

// keepSignalLocked records a signal that was sent to the host with the given number.
func (s *Shadow) keepSignalLocked(sig region.Signal, ticket uint32, number uint64) {
	if s.guard == nil || s.guard.IsReleased() {
		return
	}
	e := ledger.Entry{Kind: ledger.Signal, Seq: id.Seq(number), N: int64(ticket), Data: sig.Info[:]}
	if thaw.Directed(s.PID, sig.TID, s.Region, &sig.Info) {
		e.TID = id.HomePID(sig.TID)
	}
	s.recordLocked(e)
}

// KeepSignal records a signal as sent to the host with the given number. It may be called after Close.
func (s *Shadow) KeepSignal(sig region.Signal, ticket uint32, number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keepSignalLocked(sig, ticket, number)
}

// Signals returns the signals that were sent to the host since the copy, by their numbers.
func (s *Shadow) Signals(each func(number uint64, sig region.Signal)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guard == nil {
		return
	}
	for _, e := range s.guard.Unheard(0) {
		sig := region.Signal{TID: s.PID}
		if copy(sig.Info[:], e.Data); e.TID != 0 {
			sig.TID = int(e.TID)
		}
		each(uint64(e.Seq), sig)
	}
}

// Lasts reports whether call seq of thread tid waits in the kernel, and may go on during copies.
func (s *Shadow) Lasts(tid id.HomePID, seq id.Seq) bool {
	s.letBegin(tid, seq)
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.closed && s.protectsLocked() && s.guard.Lasts(tid, seq)
}

// Cut notes that the guest stands still for a copy, and has all signals up to number heard. The calls of
// the threads lasting go on. Cut returns the description of that copy, without the image.
func (s *Shadow) Cut(number, heard uint64, lasting []id.HomePID) (c store.Copy, err error) {
	s.mu.Lock()
	defer s.unlock()
	g := s.guard
	if s.closed || g == nil || g.IsReleased() {
		return c, errors.New("the process is not protected")
	}
	carried, ok := g.Carried(lasting)
	if !ok {
		return c, fmt.Errorf("one of the threads %v is not in the call that its host names", lasting)
	}
	c = store.Copy{Number: number, Cut: g.journal.End(), At: kern.Now(kern.ClockBoottime), Serial: map[id.HomePID]id.Seq{}}
	for tid, sl := range s.slots {
		c.Serial[tid] = id.Seq(sl.Seq)
	}
	g.number, g.asked = 0, true // only output after this cut needs a further copy
	s.recordLocked(slices.Concat([]ledger.Entry{{Kind: ledger.Cut}}, g.Unheard(heard), carried)...)
	return c, nil
}

// Commit says that the store has the whole copy c. The outbox is sent up to its cut.
func (s *Shadow) Commit(c store.Copy) error {
	s.mu.Lock()
	defer s.unlock()
	g := s.guard
	if s.closed || g == nil {
		return errors.New("the process is not protected")
	}
	g.number, g.asked = c.Number, false
	g.files.watched = nil
	err := g.journal.Trim(g.Ledger.Commit(c.Cut))
	s.askForCopyLocked()
	s.sendOutboxLocked()
	return err
}

// Holds reports whether the outbox has calls.
func (s *Shadow) Holds() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.guard != nil && s.guard.Holds()
}

// protectsLocked reports whether the shadow keeps a copy valid.
func (s *Shadow) protectsLocked() bool { return s.guard != nil && !s.guard.IsReleased() }

// heldSlot returns the slot whose data area takes the bytes of held writes. No thread uses it.
func heldSlot(g *region.Region) int { return g.Slots - 1 }
