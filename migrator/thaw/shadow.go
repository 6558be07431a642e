package thaw

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/pages"
)

// Hold stops every thread of a parked shadow. The caller must first cancel or answer the guest's
// system calls, because the threads' work in the stub is lost. The state of the program is in the
// record or in an image.
//
// Some signals are neither in the ring nor in the kernel then: a thread waits for room in the ring, or its
// stop has dequeued one. Hold returns them for Enqueue, behind those of the ring. It first passes each to
// keep, which may be nil, with its ticket or that of the signal before.
func Hold(p *tracer.Process, g *region.Region, keep func(region.Signal, uint32)) (taken []region.Signal, err error) {
	take := func(sig region.Signal, ticket uint32) bool {
		if taken = append(taken, sig); keep != nil {
			keep(sig, ticket)
		}
		return true
	}
	p.Region = g
	if err := p.SeizeAll(); err != nil {
		return nil, err
	}
	for range recordSteps {
		busy := slices.DeleteFunc(p.Held(), func(t *tracer.Thread) bool { return !Records(t) })
		if len(busy) == 0 {
			break
		}
		g.OfferSignals(take)
		for _, t := range busy {
			if err := t.Advance(); err != nil {
				return taken, err
			}
		}
	}
	for _, t := range p.Held() {
		t.Stash = slices.DeleteFunc(t.Stash, func(si abi.Siginfo) bool {
			if abi.DefaultStops(si.Signo()) { // it may be meant for the shadow itself
				return false
			}
			g.OfferSignals(take)
			return take(region.Signal{TID: t.TID, Info: si}, atomic.LoadUint32(&g.Header().RingTail)-1)
		})
	}
	return taken, nil
}

// recordSteps is more than the system calls that a thread needs to record a signal, even behind the
// signals of all other threads.
const recordSteps = 64

// Records reports whether the held thread t of a shadow is in the recorder, the handler of its signals.
func Records(t *tracer.Thread) bool {
	g, at := t.Proc.Region, mem.Addr(t.Regs.RIP)
	return at >= g.At(g.Code.At.Recorder) && at < g.At(g.Code.At.Keeper)-8
}

// Rescue puts threads of a shadow back into the stub's loop if an agent died while they executed a
// system call that it had injected. Other threads are not touched, because they may be in system
// calls of the guest.
func Rescue(p *tracer.Process, g *region.Region) error {
	for i := range g.Slots {
		tid := int(g.Slot(i).TID)
		if tid == 0 || !orphaned(p.PID, tid, g) {
			continue
		}
		t, err := p.Seize(tid)
		if err != nil {
			return err
		}
		r := t.Regs
		r.OrigRAX, r.RAX = abi.NoCall, 0
		r.RIP, r.R15 = uint64(g.At(g.Code.At.Loop)), uint64(g.SlotAddr(i))
		r.RSP = uint64(g.SlotAddr(i)) + stub.SlotSP
		if err := kern.SetRegs(tid, &r); err != nil {
			return err
		}
		if err := t.Abandon(); err != nil {
			return err
		}
	}
	return nil
}

// orphaned reports whether a thread waits after an injected system call.
func orphaned(pid, tid int, g *region.Region) bool {
	s, err := procfs.Default.Syscall(pid, tid)
	return err == nil && s.NR != abi.NoCall && s.PC >= uint64(g.At(g.Code.At.Single)) && s.PC < uint64(g.At(g.Code.At.Batch))
}

// Fill gives the stopped shadow the areas of image m, and writes the pages stored in shelf into
// them. known is the result of Known from before any page was written. The process is still a
// shadow afterwards, and can be released into its loop.
func Fill(p *tracer.Process, m *image.Process, shelf *pages.Shelf, known Memory) error {
	l := p.Leader()
	if l == nil {
		return fmt.Errorf("the shadow of %d has lost its leading thread: %w", m.PID, tracer.ErrGone)
	}
	own, err := kern.GetXState(l.TID)
	if err == nil {
		err = rejoin(p.Region, m, own)
	}
	if err != nil {
		return err
	}
	defer l.Roomy()()
	h := &homeLayout{p: p, l: l, shelf: shelf}
	if err := h.layOut(m.Areas, known); err != nil {
		return fmt.Errorf("lay out the memory of %d at home: %w", m.PID, err)
	}
	if err := h.empty(shelf.Zaps()); err != nil {
		return err
	}
	shelf.Within(mem.Normalize(image.Ranges(slices.DeleteFunc(slices.Clone(m.Areas), image.Area.StaysHome))))
	lost, err := shelf.Write(p.PID, p.Mem)
	if err != nil {
		return fmt.Errorf("write the pages of process %d into its shadow: %w", m.PID, err)
	}
	var inFiles []mem.Range // truncating a file also discards private pages past its end
	for _, at := range lost {
		if a := image.Find(m.Areas, at); a == nil || !a.File || a.Shared {
			return fmt.Errorf("cannot write %d pages of process %d into its shadow, such as %#x", len(lost), m.PID, uint64(at))
		}
		inFiles = append(inFiles, mem.Range{Start: at, End: at + mem.PageSize})
	}
	if err := pages.CheckSkipped(p.PID, inFiles); err != nil {
		return err
	}
	if err := h.finish(); err != nil {
		return err
	}
	if err := unite(p, l, m.Areas, shelf.Save); err != nil {
		return err
	}
	widenRseq(p.Region, m)
	_, err = l.MustBatch("guard pages", installCalls(m.Areas, m.Guards))
	return err
}

// ErrTooManySignals means that the process runs, but has lost signals, because its user's
// RLIMIT_SIGPENDING was too low for all pending signals.
var ErrTooManySignals = errors.New("more signals wait for the process than RLIMIT_SIGPENDING allows its user; some are lost")

// AtRequeued is the fault point at which Back has queued the signals, and the threads still rest.
var AtRequeued = fault.Register("restore-after-signals")

// Back restores the process in its stopped shadow from image f, and lets it run. It ends a
// homecoming or an aborted move. The caller must have restored the memory. If kin is nil, the
// stored CPU time of the children is unchanged. follower may be nil.
func Back(p *tracer.Process, f *image.Family, kin Kin, follower tracer.Follower) error {
	m, l := &f.Members[0], p.Leader()
	if err := dropThreads(p, m); err != nil {
		return err
	}
	if l == nil || len(p.Held()) != len(m.Threads) {
		return fmt.Errorf("the shadow of %v has %d threads, its image %d", f.Process, len(p.Held()), len(m.Threads))
	}
	var stopped []abi.Siginfo // signals that our own stop has taken from the shadow
	for _, t := range p.Held() {
		stopped = append(stopped, t.Stash...)
		t.Stash = nil
	}
	// The threads rest until the last step. If this agent dies, the recorder handles the trap of an
	// injected system call, and a new agent starts again from the record.
	h := p.Region.Header()
	h.FamilyPID, h.State = 0, stub.StateParked
	for _, t := range p.Held() {
		if err := t.Rest(); err != nil {
			return err
		}
	}
	if err := unwind(p, f); err != nil {
		return err
	}
	recorded := p.Region.TakeSignals() // signals that the shadow has not forwarded to the guest
	waits, err := waitingFor(p, f, recorded, stopped)
	if err != nil {
		return err
	}
	done := l.Roomy() // PR_SET_MM_MAP fails if the heap exceeds RLIMIT_DATA
	err = restoreProcess(l, m, asOriginal)
	if done(); err != nil {
		return err
	}
	owns := map[int]abi.Regs{}
	var tooMany error // set if signals are lost because of RLIMIT_SIGPENDING
	defer kern.LiftLimit(p.PID, kern.LimitSigpending)()
	narrow := sync.OnceFunc(l.Roomy()) // LiftLimit needs CAP_SYS_RESOURCE
	defer narrow()
	var children *Children
	if kin != nil {
		children = kin.Children()
	}
	if m.Away.Run > 0 || children != nil && (children.Gone.Run > 0 || len(children.Each) > 0) {
		_ = showAway(p, m, children) // if it fails, the process sees only CPU time used at home
	}
	if kin != nil {
		kin.AtHome(m.Away)
	}
	for i := range m.Threads {
		th := &m.Threads[i]
		t := p.Thread(int(th.TID))
		if t == nil {
			return fmt.Errorf("thread %d of %v is not in its shadow: %w", th.TID, f.Process, tracer.ErrGone)
		}
		rest, mask := t.Regs, t.Mask
		if err := restoreThread(t, th, asOriginal); err != nil {
			return err
		}
		t.Regs, t.Mask, t.Stash = rest, mask, nil
		owns[t.TID] = continuation(t, th)
	}
	h.State = stub.StateResting
	for _, t := range p.Held() {
		if t == l {
			continue // its signals are queued below, with those of the process
		}
		if err := t.Requeue(rewindTimers(t, waits.own[t.TID]), nil); errors.Is(err, kern.EAGAIN) {
			tooMany = err
		} else if err != nil {
			return err
		}
	}
	if err := l.Requeue(rewindTimers(l, waits.own[l.TID]), rewindTimers(l, waits.shared)); errors.Is(err, kern.EAGAIN) {
		tooMany = err
	} else if err != nil {
		return err
	}
	if err := AtRequeued.Hit(); err != nil {
		return err
	}
	if err := p.Follow(follower); err != nil {
		return err
	}
	narrow()
	for _, t := range p.Held() {
		if err := t.QueueLate(); err != nil {
			return err
		}
	}
	h.State = stub.StateParking
	if err := wake(p, m, owns); err != nil || tooMany == nil {
		return err
	}
	return fmt.Errorf("%w: %w", ErrTooManySignals, tooMany)
}

// unwind gives each thread of f that is in a transfer the program's own call, with all that is done. The
// record then no longer depends on the thread's detour, which continuation overwrites.
func unwind(p *tracer.Process, f *image.Family) error {
	changed := false
	for i := range f.Members[0].Threads {
		th := &f.Members[0].Threads[i]
		before := th.Regs
		if th.Begun > 0 {
			th.Regs.RAX, th.Begun = th.Begun, 0
		}
		_ = p.Leader().Unwind(&th.Regs) // on error, the detour ends by itself
		changed = changed || th.Regs != before
	}
	if !changed {
		return nil
	}
	return p.Region.PutRecord(f.Encode())
}

// continuation returns the registers with which the resting thread t continues the program at th.
func continuation(t *tracer.Thread, th *image.Thread) abi.Regs {
	rest, own := t.Regs, th.Regs
	defer func() { t.Regs = rest }()
	_ = t.CarryOn(&own, true)                          // on error, the call returns what is done
	if t.Regs, t.Until = own, th.Until; t.Until != 0 { // the image has it by the clock of the process
		t.Until -= int64(procfs.Default.ClocksAhead(t.Proc.PID).Monotonic)
	}
	_ = t.Again(kern.Now(kern.ClockMonotonic)) // on error, the full timeout applies
	return t.Regs
}

// Wake lets a stopped process in StateParking continue its program. m is its record.
func Wake(p *tracer.Process, m *image.Process) error {
	if p.Leader() == nil {
		return tracer.ErrGone
	}
	owns := map[int]abi.Regs{}
	for i := range m.Threads {
		if t := p.Thread(int(m.Threads[i].TID)); t != nil && t.Rests() {
			owns[t.TID] = continuation(t, &m.Threads[i])
		}
	}
	return wake(p, m, owns)
}

// wake gives threads the registers in owns and their masks in m. Then it removes the region, and lets
// the process run.
func wake(p *tracer.Process, m *image.Process, owns map[int]abi.Regs) error {
	for i := range m.Threads {
		th := &m.Threads[i]
		if own, ok := owns[int(th.TID)]; ok {
			if err := p.Thread(int(th.TID)).Wake(own, th.Mask); err != nil {
				return err
			}
		}
	}
	if err := uproot(p, m); err != nil {
		return err
	}
	// The program runs as soon as one thread is released, and may exit before the last thread is
	// released.
	if err := p.ReleaseAll(); !errors.Is(err, tracer.ErrGone) {
		return err
	}
	return nil
}

// uproot gives a stopped process its action for SIGTRAP, which injected calls use, and removes the region.
func uproot(p *tracer.Process, m *image.Process) error {
	at, b := scratchAt(p, 0)
	m.Actions[abi.SIGTRAP].Put(b)
	return p.Uproot(p.Leader(), tracer.NewCall(abi.SysRtSigaction, abi.SIGTRAP, at, 0, 8))
}

// dropThreads ends each thread of the shadow whose counterpart in the guest has ended.
func dropThreads(p *tracer.Process, m *image.Process) error {
	live := map[int]bool{}
	for i := range m.Threads {
		live[int(m.Threads[i].TID)] = true
	}
	for _, t := range p.Held() {
		if live[t.TID] || t.TID == p.PID {
			continue
		}
		t.Regs.SetCall(abi.SysExit, 0)
		t.Regs.RIP = uint64(p.Region.At(p.Code.At.Single))
		if err := t.Release(); err != nil && !errors.Is(err, tracer.ErrGone) {
			return err
		}
		for range 1000 { // wait for the exit, because the stub's code is about to be unmapped
			if _, err := os.Stat(fmt.Sprintf("/proc/%d/task/%d", p.PID, t.TID)); err != nil {
				break
			}
			time.Sleep(100 * time.Microsecond)
		}
	}
	return nil
}
