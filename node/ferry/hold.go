package ferry

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
	"mosix/migrator/pages"
	"mosix/migrator/thaw"
)

// refused returns a RefusedError with one refusal. It is for reasons that show only during the
// move, not in the earlier check of /proc.
func refused(what, why, evidence string) error {
	return &RefusedError{Refusals: image.Refusals{{What: what, Why: why, Evidence: evidence}}}
}

// locksAll refuses a process that has called mlockall with MCL_FUTURE.
func locksAll(evidence string) error {
	return refused(eligible.LockedMemory, "It locks all new memory (mlockall with MCL_FUTURE), which mosix does not set up on another node; it stays where it is.", evidence)
}

// CheckModes refuses a process that makes RDTSC or CPUID fault, has an LDT, or has locked the region that
// Plant has just mapped. Only the process itself can query these modes. The calls run in the leader,
// because other threads inherit the modes.
func (h *Holder) CheckModes() error {
	const getTSC, getCPUID, faults = 25, 0x1011, 2
	l, g := h.P.Leader(), h.P.Region
	at := uint64(g.Addr(stub.ScratchOff))
	clear(g.Scratch()[:16])
	out, err := l.Batch([]stub.Call{tracer.NewCall(abi.SysPrctl, getTSC, at), tracer.NewCall(abi.SysArchPrctl, getCPUID, 0),
		tracer.NewCall(abi.SysModifyLdt, 0, at+8, 8), tracer.NewCall(syscall.SYS_MSYNC, uint64(g.Base), mem.PageSize, syscall.MS_INVALIDATE)})
	switch {
	case err != nil:
		return err
	case out[0] == 0 && g.Scratch()[0] == faults:
		return refused(eligible.ProcessorMode, "It makes RDTSC fault (prctl PR_SET_TSC), which mosix does not set up on another node; it stays where it is.", "PR_GET_TSC is PR_TSC_SIGSEGV")
	case out[1] == 0:
		return refused(eligible.ProcessorMode, "It makes CPUID fault (arch_prctl ARCH_SET_CPUID), which mosix does not set up on another node; it stays where it is.", "ARCH_GET_CPUID is 0")
	case out[2] > 0:
		return refused(eligible.LDT, "It has segments of its own (modify_ldt), which mosix does not set up on another node; it stays where it is.", "modify_ldt returns entries")
	case out[3] == -int64(kern.EBUSY):
		return locksAll("msync of a new mapping fails with EBUSY")
	}
	return nil
}

// plant stops the first thread briefly, to find a place for the region and to start tracking the written
// pages. It removes the region again: the program would see it in /proc, and RLIMIT_AS would count it.
func (m *outward) plant(t *outMember) error {
	p := t.P
	l, err := t.StopLeader()
	if err != nil {
		return err
	}
	tids, err := p.TIDs()
	if err != nil {
		return err
	}
	const spare = 63 // slots for threads that the process creates while it is away
	if err := t.Plant(len(tids) + spare); err != nil {
		return err
	}
	if err := t.CheckModes(); err != nil {
		return err
	}
	t.place, t.slots = p.Region.Range(), p.Region.Slots
	if m.plan.Limit > 0 && pages.ReadsDirectly(p.PID) {
		m.env.Log.Info("cannot track pages that are filled by O_DIRECT reads; moving by stop-and-copy", "process", t.id)
		m.plan.Limit = 0
	}
	if m.plan.Limit > 0 {
		// No thread may change an area while it is registered, or get at the userfaultfd.
		if err := t.Stop(); err != nil {
			return err
		}
		if err := t.copy.Track(l); err != nil {
			m.env.Log.Info("cannot track written pages; moving by stop-and-copy", "process", t.id, "err", err)
			m.plan.Limit = 0
		}
	}
	return t.Release()
}

func (m *outward) pause() error {
	for _, t := range m.all {
		err := m.runners[t.n].stop(func(tid int) error {
			_, err := t.P.Seize(tid)
			return err
		})
		if t.mend(freeze.Waits{}); err != nil {
			return err
		}
	}
	return nil
}

func (m *outward) resume() (err error) {
	for _, t := range m.all {
		err = errors.Join(err, t.Resume())
	}
	return err
}

// freezeBetweenTicks is Freeze, but gives the process about 0.2 s to take an overdue signal of a timer.
func (t *outMember) freezeBetweenTicks() error {
	const longest = 200 * time.Millisecond
	for pause := 200 * time.Microsecond; ; pause *= 2 {
		if err := t.Freeze(t.foreign); err != nil || t.overdue == 0 || pause > longest {
			return err
		}
		if err := t.Resume(); err != nil {
			return err
		}
		kern.Nap(pause)
	}
}

// hold stops every thread of a process, and maps its region.
func (m *outward) hold(t *outMember) error {
	p := t.P
	if err := t.freezeBetweenTicks(); err != nil {
		return err
	}
	m.took.mark("interrupt")
	if p.Leader() == nil {
		return fmt.Errorf("the first thread of process %d has ended: it cannot move", p.PID)
	}
	if err := m.recheck(p.PID); err != nil {
		return t.blame(err)
	}
	m.took.mark("recheck")
	t.stopped = p.Leader().Halted // it comes from the ptrace stop itself, so it is up to date
	if err := t.plantAt(t.place.Start, t.slots); err != nil {
		return t.blame(err)
	}
	if err := t.CheckModes(); err != nil {
		return t.blame(err)
	}
	m.took.mark("region")
	if err := thaw.PlantCounts(p, len(m.all) > 1); err != nil {
		m.env.Log.Debug("cannot add the page of counts; getrusage and times will be forwarded home", "process", t.id, "err", err)
	}
	return nil
}

// recheck refuses a stopped process for what it has done while it was copied.
func (m *outward) recheck(pid int) error {
	rs, err := eligible.Recheck(pid, m.findings.Asker)
	switch {
	case err == nil && len(rs) == 0:
		return nil
	case tracer.IsKilled(pid):
		return tracer.ErrGone
	case err != nil:
		return err
	case rs[0].What == eligible.SharedSpace: // the child of vfork wakes its parent before it has new memory
		return errors.Join(ErrNewborn, &RefusedError{Refusals: rs})
	}
	return &RefusedError{Refusals: rs}
}
