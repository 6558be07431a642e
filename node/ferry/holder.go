package ferry

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// Holder stops a process that runs at home, in such a way that its program does not notice. Its methods
// must run on one thread of tracer.Run.
type Holder struct {
	P *tracer.Process
	// Clocks has the clocks of the process minus those of this agent. They differ in a time namespace.
	Clocks procfs.ClockOffsets

	log       *slog.Logger
	restarted map[int]uint64   // for each thread in restart_syscall: the system call that it continues
	cutShort  map[int]abi.Regs // for each thread: the last sleep that this Holder has interrupted
	overdue   uint64           // result of freeze.Overdue at the last Stop
	backlog   bool             // the last Stop has found too many pending signals, so overdue is unknown
}

// NewHolder opens process pid. It does not stop the process. The caller closes P.
func NewHolder(pid int, code *stub.Code, log *slog.Logger) (*Holder, error) {
	p, err := tracer.Open(pid, code)
	if err != nil {
		return nil, err
	}
	p.Unattended, p.Impatient = true, true
	return &Holder{P: p, Clocks: procfs.Default.ClocksAhead(pid), log: log, cutShort: map[int]abi.Regs{}}, nil
}

// Overdue returns the result of freeze.Overdue at the last Stop.
func (h *Holder) Overdue() uint64 { return h.overdue }

// ShiftDeadlines changes the deadlines in a new image from the agent's clock to that of the process.
func (h *Holder) ShiftDeadlines(img *image.Process) {
	for i := range img.Threads {
		if th := &img.Threads[i]; th.Until != 0 {
			th.Until += int64(h.Clocks.Monotonic)
		}
	}
}

// mend lets the calls that the agent's stop has interrupted continue, here or elsewhere.
func (h *Holder) mend(waits freeze.Waits) {
	for _, x := range h.P.Held() {
		if int64(x.Regs.RAX) != -abi.ERestartBlock || x.Regs.OrigRAX == abi.SysRestartSyscall {
			continue
		}
		if x.Allows(abi.SysRestartSyscall, abi.SysFutex) {
			h.cutShort[x.TID] = x.Regs
		} else { // the move will be refused, and the filter would judge the call that continues this one
			x.Regs.RAX = ^uint64(abi.ERestartNoHnd - 1)
		}
	}
	waits.Confirm(h.P)
	if err := freeze.Repair(h.P, waits, int64(h.Clocks.Monotonic)); err != nil && !errors.Is(err, tracer.ErrGone) {
		h.log.Warn("an interrupted call may return a partial count, or end late", "err", err)
	}
}

// Continues returns the call that restart_syscall continues in the held thread tid, or 0. The kernel
// does not show it if the thread has not yet fallen asleep again after an earlier stop.
func (h *Holder) Continues(tid int) uint64 {
	was, now := h.cutShort[tid], &h.P.Thread(tid).Regs
	if h.restarted[tid] == 0 && was.RIP == now.RIP && was.Args() == now.Args() {
		return was.OrigRAX
	}
	return h.restarted[tid]
}

// restartWaits restarts the waits that the agent's stops have interrupted, each with its remaining
// timeout.
func (h *Holder) restartWaits() {
	if err := freeze.Again(h.P); err != nil && !errors.Is(err, tracer.ErrGone) {
		h.log.Info("an interrupted wait may start again with its full timeout", "err", err)
	}
}

// Resume lets all stopped threads run.
func (h *Holder) Resume() error {
	h.restartWaits()
	return h.P.ReleaseAll()
}

// StopLeader stops the first thread. It returns a RefusedError if no call can be injected into that.
func (h *Holder) StopLeader() (*tracer.Thread, error) {
	waits := freeze.Waiting(h.P, []int{h.P.PID})
	l, err := h.P.Seize(h.P.PID)
	if err != nil {
		return nil, err
	}
	if kern.Dispatches(l.TID) {
		waits.Confirm(h.P)
		freeze.Mend(h.P, waits) // h.mend may inject a call, which the program would get
		return nil, refused(eligible.Dispatch, "It handles its own system calls (Syscall User Dispatch), as Wine does, which does not work on another node; it stays where it is.",
			"prctl PR_SET_SYSCALL_USER_DISPATCH")
	}
	h.mend(waits) // before any refusal, or the program would see EINTR
	return l, checkFilter(l)
}

// Interrupt implements snapshot.Subject. It stops all threads, so that no mremap fails (decision 0022).
// If some were stopped before, all stay stopped until Resume.
func (h *Holder) Interrupt(f func() error) error {
	braked := len(h.P.Held()) > 0
	err := h.Stop()
	if err == nil {
		err = f()
	}
	if braked {
		return err
	}
	return errors.Join(err, h.Resume())
}

// Stop stops every thread.
func (h *Holder) Stop() error {
	tids, err := h.P.TIDs()
	if err != nil {
		return err
	}
	waits := freeze.Waiting(h.P, tids)
	h.restarted = freeze.Sleeping(h.P.PID, tids)
	err = h.P.SeizeAll()
	overdue, unread := freeze.Overdue(h.P) // other errors come again when the signals are added to the image
	h.overdue = overdue
	h.backlog = errors.Is(unread, freeze.ErrBacklog)
	h.mend(waits)
	return err
}

// stopKnown is Stop, but lets threads fall asleep again whose restart_syscall it cannot name. Such a thread
// has had no processor since an earlier stop.
func (h *Holder) stopKnown() error {
	const longest = 200 * time.Millisecond
	unknown := func(t *tracer.Thread) bool {
		return !t.Halted && t.Regs.OrigRAX == abi.SysRestartSyscall && int64(t.Regs.RAX) == -abi.ERestartBlock && h.Continues(t.TID) == 0
	}
	for pause := 100 * time.Microsecond; ; pause *= 2 {
		if err := h.Stop(); err != nil || pause > longest || !slices.ContainsFunc(h.P.Held(), unknown) {
			return err
		}
		if err := h.Resume(); err != nil {
			return err
		}
		kern.Nap(pause)
	}
}

// Freeze stops every thread at a place from which it can continue on another kernel. foreign says that
// the vDSO of that kernel may differ. A signal handler that is in the way gets about 0.2 s to return.
func (h *Holder) Freeze(foreign bool) error {
	const longest = 200 * time.Millisecond
	for pause := 200 * time.Microsecond; ; pause *= 2 {
		clocks, err := h.stopOutsideClocks(foreign)
		if err != nil {
			return err
		}
		if !clocks.ReturnsIntoEntry() {
			return thaw.RewindCPUClock(h.P)
		}
		if pause > longest {
			return refused(eligible.VDSO, "A signal has interrupted it just as it began to read a clock, and the handler still runs; try again later.", "a signal frame")
		}
		if err := h.Resume(); err != nil {
			return err
		}
		kern.Nap(pause)
	}
}

// stopOutsideClocks stops every thread, if possible while it reads no clock.
func (h *Holder) stopOutsideClocks(foreign bool) (*thaw.Clockwork, error) {
	p := h.P
	var clocks *thaw.Clockwork
	// To single-step a thread out of the vDSO takes milliseconds. Short stops disturb the program
	// less, so they are tried first. steps is the number of the try that single-steps.
	steps := 40
	for try := 0; ; try++ {
		err := h.stopKnown()
		if err == nil && try == 0 {
			clocks, err = thaw.ClockworkOf(p, foreign)
		}
		if err == nil && try == steps {
			err = clocks.Finish()
		}
		if err != nil {
			return nil, err
		}
		if try == steps+20 || !clocks.Busy(foreign) {
			break
		}
		if len(p.Held()) > 1 { // another stop would hardly find all threads outside
			steps = min(steps, try+1)
		}
		if err := h.Resume(); err != nil {
			return nil, err
		}
		kern.Nap(20 * time.Microsecond) // lets the threads run
	}
	return clocks, clocks.FinishEntries()
}

// Plant maps a region with so many slots into the process, whose first thread is stopped.
func (h *Holder) Plant(slots int) error {
	as, _, err := freeze.Areas(h.P)
	if err != nil {
		return err
	}
	return h.plantAt(freeze.FreeBase(as, slots), slots)
}

func (h *Holder) plantAt(base mem.Addr, slots int) error {
	p, l := h.P, h.P.Leader()
	if err := p.Plant(l, base, slots); errors.Is(err, kern.EACCES) {
		return refused(eligible.WriteExec, "It may not map executable memory, which mosix needs for its own code in the process; see its SELinux policy, and vm.memfd_noexec.", err.Error())
	} else if errors.Is(err, kern.EMFILE) || errors.Is(err, kern.ENOMEM) {
		return refused(eligible.Limit, "It has used up its descriptors or its memory (ulimit -n, -v or -d), and a move needs a little of both; raise the limit.", err.Error())
	} else if errors.Is(err, kern.EAGAIN) { // the region exceeds RLIMIT_MEMLOCK
		return locksAll(err.Error())
	} else if err != nil {
		return err
	}
	// If the process runs with the region, a child that it forks would share it, and could never move.
	_, err := l.MustCall("madvise", abi.SysMadvise, uint64(p.Region.Base), p.Region.Range().Len(), abi.MadvDontFork)
	return err
}

// Release removes the region, if there is one, and lets the process continue. It must not be parked.
func (h *Holder) Release() error {
	p := h.P
	if p.Region == nil {
		return h.Resume()
	}
	l := p.Leader()
	if l == nil {
		// The region must be removed, however long the leader takes to stop. The other threads do
		// not wait for that.
		err := h.Resume()
		if p.Impatient = false; err != nil && !errors.Is(err, tracer.ErrGone) {
			return err
		}
		waits := freeze.Waiting(p, []int{p.PID})
		if l, err = p.Seize(p.PID); err != nil {
			if errors.Is(err, tracer.ErrGone) {
				return nil
			}
			return err
		}
		h.mend(waits)
	}
	h.restartWaits()
	g := p.Region
	err := p.Uproot(l)
	g.Close()
	if err2 := p.ReleaseAll(); err == nil {
		err = err2
	}
	if errors.Is(err, tracer.ErrGone) {
		return nil
	}
	return err
}
