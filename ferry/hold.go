package ferry

import (
	"errors"
	"time"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// mend lets the calls that the agent's stop has interrupted continue, here or on the target.
func (m *outward) mend(t *outMember, waits freeze.Waits) {
	for _, x := range t.p.Held() {
		if int64(x.Regs.RAX) != -abi.ERestartBlock || x.Regs.OrigRAX == abi.SysRestartSyscall {
			continue
		}
		if x.Allows(abi.SysRestartSyscall, abi.SysFutex) {
			t.cutShort[x.TID] = x.Regs
		} else { // the move will be refused, and the filter would judge the call that continues this one
			x.Regs.RAX = ^uint64(abi.ERestartNoHnd - 1)
		}
	}
	waits.Confirm(t.p)
	if err := freeze.Repair(t.p, waits); err != nil && !errors.Is(err, tracer.ErrGone) {
		m.env.Log.Warn("an interrupted call may return a partial count, or end late", "process", t.id, "err", err)
	}
}

// continues returns the call that restart_syscall continues in the held thread tid, or 0. The kernel
// does not show it if the thread has not yet fallen asleep again after an earlier stop.
func (t *outMember) continues(tid int) uint64 {
	was, now := t.cutShort[tid], &t.p.Thread(tid).Regs
	if t.restarted[tid] == 0 && was.RIP == now.RIP && was.Args() == now.Args() {
		return was.OrigRAX
	}
	return t.restarted[tid]
}

// restartWaits restarts the waits that the agent's stops have interrupted, each with its remaining
// timeout.
func (m *outward) restartWaits(t *outMember) {
	if err := freeze.Again(t.p); err != nil && !errors.Is(err, tracer.ErrGone) {
		m.env.Log.Info("an interrupted wait may start again with its full timeout", "process", t.id, "err", err)
	}
}

// refused returns a RefusedError with one refusal. It is for reasons that show only during the
// move, not in the earlier check of /proc.
func refused(what, why, evidence string) error {
	return &RefusedError{Refusals: image.Refusals{{What: what, Why: why, Evidence: evidence}}}
}

// checkModes refuses a process that makes RDTSC or CPUID fault, or that has an LDT. Only the
// process itself can query these modes. The calls run in the leader l, because other threads
// inherit the modes.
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

// plant stops the first thread briefly, to map the region into the process and to start tracking
// its written pages.
func (m *outward) plant(t *outMember) error {
	p := t.p
	waits := freeze.Waiting(p, []int{p.PID})
	l, err := p.Seize(p.PID)
	if err != nil {
		return err
	}
	if kern.Dispatches(l.TID) {
		freeze.Mend(p, waits) // m.mend may inject a call, which the program would get
		return refused(eligible.Dispatch, "It handles its own system calls (Syscall User Dispatch), as Wine does, which does not work on another node; it stays where it is.",
			"prctl PR_SET_SYSCALL_USER_DISPATCH")
	}
	m.mend(t, waits) // before any refusal, or the program would see EINTR
	if err := checkFilter(l); err != nil {
		return err
	}
	as, _, err := freeze.Areas(p)
	if err != nil {
		return err
	}
	tids, err := p.TIDs()
	if err != nil {
		return err
	}
	slots := len(tids) + 64 // for held writes, and for threads that the process creates while it is away
	if err := p.Plant(l, freeze.FreeBase(as, slots), slots); errors.Is(err, kern.EACCES) {
		return refused(eligible.WriteExec, "It may not map executable memory, which mosix needs for its own code in the process; see its SELinux policy, and vm.memfd_noexec.", err.Error())
	} else if errors.Is(err, kern.EMFILE) || errors.Is(err, kern.ENOMEM) {
		return refused(eligible.Limit, "It has used up its descriptors or its memory (ulimit -n, -v or -d), and a move needs a little of both; raise the limit.", err.Error())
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
	if m.plan.Limit > 0 && freeze.ReadsDirectly(p.PID) {
		m.env.Log.Info("cannot track pages that are filled by O_DIRECT reads; moving by stop-and-copy", "process", t.id)
		m.plan.Limit = 0
	}
	t.diskReads = freeze.DiskReads(p.PID)
	if m.plan.Limit > 0 && !l.Allows(abi.SysUserfaultfd) { // no thread of the program may get at that descriptor
		waits, err := m.stop(t)
		if m.mend(t, waits); err != nil {
			return err
		}
	}
	if m.plan.Limit > 0 {
		if err := t.copy.Track(l); err != nil {
			m.env.Log.Info("cannot track written pages; moving by stop-and-copy", "process", t.id, "err", err)
			m.plan.Limit = 0
		}
	}
	m.restartWaits(t)
	return p.ReleaseAll()
}

// Interrupt implements snapshot.Subject.
func (t *outMember) Interrupt(f func() error) error {
	if t.p.Leader() != nil {
		return f()
	}
	waits := freeze.Waiting(t.p, []int{t.p.PID})
	l, err := t.p.Seize(t.p.PID)
	if err != nil {
		return err
	}
	t.m.mend(t, waits)
	err = f()
	t.m.restartWaits(t)
	return errors.Join(err, l.Release())
}

func (m *outward) pause() error {
	for _, t := range m.all {
		err := m.runners[t.n].stop(func(tid int) error {
			_, err := t.p.Seize(tid)
			return err
		})
		if m.mend(t, freeze.Waits{}); err != nil {
			return err
		}
	}
	return nil
}

func (m *outward) resume() (err error) {
	for _, t := range m.all {
		m.restartWaits(t)
		err = errors.Join(err, t.p.ReleaseAll())
	}
	return err
}

// hold stops every thread of a process.
func (m *outward) hold(t *outMember) error {
	p := t.p
	var clocks *thaw.Clockwork
	// To single-step a thread out of the vDSO takes milliseconds. Short stops disturb the program
	// less, so they are tried first. steps is the number of the try that single-steps.
	steps := 40
	for try := 0; ; try++ {
		waits, err := m.stop(t)
		if m.mend(t, waits); err != nil {
			return err
		}
		m.took.mark("interrupt")
		if try == 0 {
			if clocks, err = thaw.ClockworkOf(p); err != nil {
				return err
			}
		}
		if try == steps {
			if err := clocks.Finish(); err != nil {
				return err
			}
		}
		if try == steps+20 || !clocks.Busy(t.foreign) {
			break
		}
		if len(p.Held()) > 1 { // another stop would hardly find all threads outside
			steps = min(steps, try+1)
		}
		m.restartWaits(t)
		if err := p.ReleaseAll(); err != nil {
			return err
		}
		kern.Nap(20 * time.Microsecond) // lets the threads run
	}
	m.took.mark("clocks")
	if l := p.Leader(); l != nil { // Halted comes from the ptrace stop itself, so it is up to date
		t.stopped = l.Halted
	}
	// The process may have read a file with O_DIRECT and closed it again. Its count of bytes read
	// from disks reveals that.
	if t.copy.Pages.Uffd != nil && (freeze.ReadsDirectly(p.PID) || freeze.DiskReads(p.PID) != t.diskReads) {
		m.env.Log.Debug("the process has read from a disk since precopy began; sending all of its memory again", "process", t.id)
		t.copy.Pages.Untrack()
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

// stop stops every thread of a process. It returns the waits that the stop has interrupted.
func (m *outward) stop(t *outMember) (waits freeze.Waits, err error) {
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
