package ferry

import (
	"errors"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// restartWaits restarts the waits that our stops have interrupted, with the time that remains of
// them.
func (m *source) restartWaits(t *traveller) {
	if err := freeze.Again(t.p); err != nil && !errors.Is(err, tracer.ErrGone) {
		m.env.Log.Info("an interrupted wait may start again with its full timeout", "process", t.id, "err", err)
	}
}

// refused returns a refusal for a reason that /proc does not show: the process must be stopped to
// find it.
func refused(what, why, evidence string) error {
	return &RefusedError{Refusals: image.Refusals{{What: what, Why: why, Evidence: evidence}}}
}

// checkModes refuses a process that has set a mode which only it can query. It asks the first
// thread, since threads inherit these modes.
func checkModes(l *tracer.Thread) error {
	const getTSC, getCPUID, faults = 25, 0x1011, 2
	g := l.Proc.Region
	at := uint64(g.Addr(stub.ScratchOff))
	clear(g.Scratch()[:16])
	out, err := l.Batch([]stub.Call{tracer.NewCall(abi.SysPrctl, getTSC, at), tracer.NewCall(abi.SysArchPrctl, getCPUID, 0),
		tracer.NewCall(abi.SysModifyLdt, 0, at+8, 8)})
	switch {
	case err != nil:
		return err
	case out[0] == 0 && g.Scratch()[0] == faults:
		return refused(eligible.ProcessorMode, "It makes RDTSC fault (prctl PR_SET_TSC), which mosix does not set up on another node; it stays where it is.", "PR_GET_TSC is PR_TSC_SIGSEGV")
	case out[1] == 0:
		return refused(eligible.ProcessorMode, "It makes CPUID fault (arch_prctl ARCH_SET_CPUID), which mosix does not set up on another node; it stays where it is.", "ARCH_GET_CPUID is 0")
	case out[2] > 0:
		return refused(eligible.LDT, "It has segments of its own (modify_ldt), which mosix does not set up on another node; it stays where it is.", "modify_ldt returns entries")
	}
	return nil
}

// stopAndCopy ends precopy: all other memory is sent while the processes are stopped.
func (m *source) stopAndCopy() {
	m.env.Rounds = 0
	m.out.Stats.Strategy = strategy(0)
}

// plant stops the first thread briefly, to map the region into the process and to start tracking
// its written pages.
func (m *source) plant(t *traveller) error {
	p := t.p
	waits := freeze.Waiting(p, []int{p.PID})
	l, err := p.Seize(p.PID)
	if err != nil {
		return err
	}
	if kern.Dispatches(l.TID) {
		return errors.Join(refused(eligible.Dispatch, "It handles its own system calls (Syscall User Dispatch), as Wine does, which does not work on another node; it stays where it is.",
			"prctl PR_SET_SYSCALL_USER_DISPATCH"), l.Release())
	}
	as, _, err := freeze.Areas(p)
	if err != nil {
		return err
	}
	tids, err := p.TIDs()
	if err != nil {
		return err
	}
	freeze.Mend(p, waits)
	slots := len(tids) + 64 // for threads that it creates while it is away
	if err := p.Plant(l, freeze.FreeBase(as, slots), slots); errors.Is(err, kern.EACCES) {
		return refused(eligible.WriteExec, "It may not make memory executable (prctl PR_SET_MDWE, systemd's MemoryDenyWriteExecute), which mosix needs for its own code in the process; start it without.", err.Error())
	} else if err != nil {
		return err
	}
	// A child that is forked during precopy would share the region, and could never move.
	if _, err := l.MustCall("madvise", abi.SysMadvise, uint64(p.Region.Base), p.Region.Range().Len(), abi.MadvDontFork); err != nil {
		return err
	}
	if err := checkModes(l); err != nil {
		return err
	}
	if m.env.Rounds > 0 && freeze.ReadsDirectly(p.PID) {
		m.env.Log.Info("cannot track what the process reads with O_DIRECT; moving by stop-and-copy", "process", t.id)
		m.stopAndCopy()
	}
	t.diskReads = freeze.DiskReads(p.PID)
	if m.env.Rounds > 0 {
		if err := t.src.Track(l); err != nil {
			m.env.Log.Info("cannot track written pages; moving by stop-and-copy", "process", t.id, "err", err)
			m.stopAndCopy()
		} else if err := m.register(t); err != nil {
			return err
		}
	}
	if freeze.Partial(p) { // it stays stopped: released here, its call would return a partial result
		m.stopAndCopy()
		return nil
	}
	m.restartWaits(t)
	return l.Release()
}

// register starts tracking written pages in the current areas of a process with only one thread,
// which is stopped. For other processes pages.Source.Round does so.
func (m *source) register(t *traveller) error {
	tids, err := t.p.TIDs()
	if err != nil {
		return err
	}
	if t.src.Held = len(tids) == 1; !t.src.Held {
		return nil
	}
	as, _, err := freeze.Areas(t.p)
	if err != nil {
		return err
	}
	t.src.Register(as, m.common.has)
	return nil
}

// registerMore stops a process with one thread briefly, to track written pages in what it has
// mapped since.
func (m *source) registerMore(t *traveller) error {
	waits := freeze.Waiting(t.p, []int{t.p.PID})
	l, err := t.p.Seize(t.p.PID)
	if err != nil {
		return err
	}
	freeze.Mend(t.p, waits)
	if freeze.Partial(t.p) { // it stays stopped: released here, its call would return a partial result
		m.stopAndCopy()
		return nil
	}
	err = m.register(t)
	m.restartWaits(t)
	return errors.Join(err, l.Release())
}

// missedMuch is how many bytes in untracked areas are worth a stop.
const missedMuch = 1 << 20

// hold stops every thread of a process.
func (m *source) hold(t *traveller) error {
	p := t.p
	var clocks *thaw.Clockwork
	for try := 0; ; try++ {
		waits, err := m.stop(t)
		if err != nil {
			return err
		}
		freeze.Mend(p, waits)
		m.took.mark("interrupt")
		if try == 0 {
			if clocks, err = thaw.ClockworkOf(p); err != nil {
				return err
			}
			if err := clocks.Finish(); err != nil {
				return err
			}
		}
		if partial := freeze.Partial(p); partial || try == 20 || !clocks.Busy(t.foreign) {
			break
		}
		m.restartWaits(t)
		if err := p.ReleaseAll(); err != nil {
			return err
		}
	}
	m.took.mark("clocks")
	if l := p.Leader(); l != nil { // reported with the stop itself, so it is not out of date
		t.stopped = l.Halted
	}
	// A file that was read with O_DIRECT may be closed again: the bytes read from disks show it.
	if t.src.Uffd != nil && (freeze.ReadsDirectly(p.PID) || freeze.DiskReads(p.PID) != t.diskReads) {
		m.env.Log.Debug("the process has read from a disk since precopy began; sending all of its memory again", "process", t.id)
		t.src.Untrack()
	}
	if err := clocks.FinishEntries(); err != nil {
		return err
	}
	if err := thaw.RewindCPUClock(p); err != nil {
		return err
	}
	if err := thaw.PlantCounts(p, len(m.all) > 1); err != nil {
		m.env.Log.Debug("cannot add the page of counts; getrusage and times will be forwarded home", "process", t.id, "err", err)
	}
	return nil
}

// stop stops every thread of a process. It returns the waits that this has interrupted.
func (m *source) stop(t *traveller) (waits freeze.Waits, err error) {
	p := t.p
	tids, err := p.TIDs()
	if err != nil {
		return nil, err
	}
	waits = freeze.Waiting(p, tids)
	t.restarted = freeze.Sleeping(p.PID, tids)
	m.env.Log.Debug("threads in restart_syscall", "process", t.id, "threads", t.restarted)
	return waits, p.SeizeAll()
}
