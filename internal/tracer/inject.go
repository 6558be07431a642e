package tracer

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// ErrSpoiled says that the code for injected calls was unmapped from the process, or was changed.
// No call can be injected.
var ErrSpoiled = errors.New("the code for injected calls was overwritten")

// DuringCall is the fault point at which a thread runs an injected call, and this agent has not seen its end.
var DuringCall = fault.Register("ptrace-during-call")

// aim gives the thread the registers and the mask of an injected call. If this agent dies between the
// two steps, an epilogue restores the mask, and no signal may reach a shadow outside its loop.
func (t *Thread) aim(r *abi.Regs, mask uint64) error {
	r.EFlags &^= abi.TrapFlag // turn off single-stepping, even if the program has turned it on
	t.injected, t.dirty = true, true
	t.Proc.noteInjection(true)
	if t.Proc.Unattended {
		return gone(cmp.Or(kern.SetRegs(t.TID, r), kern.SetSigMask(t.TID, mask)))
	}
	return gone(cmp.Or(kern.SetSigMask(t.TID, mask), kern.SetRegs(t.TID, r)))
}

// settle restores the thread's own registers and mask after each injected call. So if this agent
// dies between two calls, the thread continues its program. The order is the reverse of aim's.
func (t *Thread) settle() error {
	if t.loan != nil && t.Proc.Unattended { // the epilogue closes the descriptor first
		return nil
	}
	t.injected, t.mask = false, t.Mask
	if t.Proc.Unattended {
		return gone(cmp.Or(kern.SetSigMask(t.TID, t.Mask), kern.SetRegs(t.TID, &t.Regs)))
	}
	if err := cmp.Or(kern.SetRegs(t.TID, &t.Regs), kern.SetSigMask(t.TID, t.Mask)); err != nil {
		return gone(err)
	}
	t.Proc.noteInjection(false)
	return nil
}

// noteInjection tells the next agent whether a thread of a guest has the registers or the mask of an injected call.
// No epilogue would restore them.
func (p *Process) noteInjection(yes bool) {
	if p.guest && p.Region != nil {
		p.Region.Header().NoteFragile(stub.InInjection, yes)
	}
}

// runTo continues the thread with the registers r until it reaches the stop that e describes. It
// returns the registers at that stop.
func (t *Thread) runTo(r abi.Regs, e end) (abi.Regs, error) {
	stop, mask := e.at, injectMask
	if e.sig != 0 {
		mask = ^abi.SigBit(e.sig)
	}
	if err := t.aim(&r, mask); err != nil {
		return r, err
	}
	for faults := 0; ; {
		var err error
		if stop == 0 {
			err = kern.Step(t.TID, t.takeStop())
		} else {
			err = kern.Cont(t.TID, t.takeStop())
		}
		if err != nil {
			return r, gone(err)
		}
		_ = DuringCall.Hit() // only a crash or a block is of use here
		s, err := t.wait(nil)
		if err != nil {
			return r, err
		}
		switch s.Kind {
		case SignalStop:
			cur, err := kern.GetRegs(t.TID)
			if err != nil {
				return r, gone(err)
			}
			if s.Signal == abi.SIGTRAP {
				if ended, err := t.isTrap(&r, &cur, e); err != nil {
					return r, err
				} else if ended {
					return cur, t.settle()
				}
				if stop == 0 && cur.RIP == r.RIP {
					if err := kern.SetRegs(t.TID, &r); err != nil {
						return r, gone(err)
					}
				}
				continue
			}
			if s.Signal != e.sig || mem.Addr(cur.RIP) != stop {
				if s.Signal == abi.SIGSEGV || s.Signal == abi.SIGBUS || s.Signal == abi.SIGILL {
					// The program may have faulted just before the stop. The kernel delivers that
					// fault with the trap that ends a call, although its signal is blocked. Only a
					// fault of the injected code repeats.
					if faults++; faults > 3 {
						return r, fmt.Errorf("%w: thread %d got signal %d at %#x", ErrSpoiled, t.TID, s.Signal, cur.RIP)
					}
				}
				if err := t.keepSignal(); err != nil {
					return r, err
				}
				if stop == 0 && cur.RIP == r.RIP {
					if err := kern.SetRegs(t.TID, &r); err != nil {
						return r, gone(err)
					}
				}
				continue
			}
			return cur, t.settle()
		case Event:
			if err := t.event(s); err != nil {
				return r, err
			}
			if stop == 0 {
				continue // the single step is not finished
			}
		case Interrupted, GroupStop, SyscallStop:
			if stop == 0 { // the single step has not happened
				if err := kern.SetRegs(t.TID, &r); err != nil {
					return r, gone(err)
				}
			}
		}
	}
}

// Call makes the thread execute one system call and returns the kernel's result. All arguments are
// in registers.
func (t *Thread) Call(nr uint64, args ...uint64) (int64, error) {
	r := t.Regs
	r.SetCall(nr, args...)
	e, ok := t.putEpilogue()
	if !ok && t.runsOtherProgram() {
		return 0, ErrSpoiled
	}
	if g := t.Proc.Region; ok {
		r.RIP, r.R12 = uint64(e.code), t.loan.register()
	} else if g != nil {
		r.RIP = uint64(g.At(t.Proc.Code.At.Single))
		e.at = mem.Addr(r.RIP) + 3
	} else {
		if err := t.Proc.FindSyscall(t); err != nil {
			return 0, err
		}
		r.RIP, e.call = uint64(t.Proc.syscallAt), true
	}
	forbidden := t.forbids(stub.Call{Nr: nr, Args: r.Args()})
	if ok && e.sig == 0 || !ok && (forbidden || t.mustAvoidTraps(NewCall(nr, args...))) {
		if !ok && t.Proc.Region != nil {
			r.RIP = uint64(t.Proc.callAt())
		}
		out, err := t.throughCall(r, forbidden)
		if err == nil && ok && t.loan.opens() { // the next epilogue would not keep the descriptor
			out.R12 = out.RAX
			err = gone(kern.SetRegs(t.TID, &out))
		}
		if err == nil {
			err = t.leaveCall()
		}
		return int64(out.RAX), err
	}
	if forbidden { // the rest of the epilogue follows
		var err error
		if r, err = t.throughCall(r, true); err != nil {
			return 0, err
		}
		r.OrigRAX = abi.NoCall
	}
	out, err := t.runTo(r, e)
	if ok {
		return int64(out.R15), err
	}
	return int64(out.RAX), err
}

// errExecuted says that the call was an execve that succeeded.
var errExecuted = errors.New("the process executes another program")

// Exec makes the only thread of a process execute a program: args are the arguments of execveat. If
// done is true, the thread is still held, before the first instruction of the new program and with
// signal mask t.Mask. The region is gone.
func (t *Thread) Exec(args ...uint64) (ret int64, done bool, err error) {
	if t.forbids(NewCall(abi.SysExecveat, args...)) {
		return 0, false, ErrFilter
	}
	if err := kern.SetOptions(t.TID, t.Proc.Options|kern.OptTraceExec); err != nil {
		return 0, false, gone(err)
	}
	ret, err = t.Call(abi.SysExecveat, args...)
	if !errors.Is(err, errExecuted) {
		return ret, false, errors.Join(err, kern.SetOptions(t.TID, t.Proc.Options))
	}
	t.Proc.noteInjection(false) // a parent may share the old region
	t.Proc.Region, t.Proc.syscallAt = nil, 0
	// This stop is still inside execveat, whose return would overwrite RAX. Continue to a stop
	// after the call.
	if err := kern.Interrupt(t.TID); err != nil {
		return 0, true, gone(err)
	}
	if err := kern.Cont(t.TID, t.takeStop()); err != nil {
		return 0, true, gone(err)
	}
	mask := t.Mask
	if err := t.awaitStop(time.Time{}); err != nil {
		return 0, true, err
	}
	t.Mask, t.mask, t.injected, t.dirty = mask, injectMask, true, true
	return 0, true, kern.SetOptions(t.TID, t.Proc.Options)
}

// MustCall is Call for calls that do not fail in a healthy process. A negative result becomes an
// error that names the call.
func (t *Thread) MustCall(what string, nr uint64, args ...uint64) (uint64, error) {
	ret, err := t.Call(nr, args...)
	if err != nil {
		return 0, fmt.Errorf("inject %s into %d: %w", what, t.TID, err)
	}
	if abi.IsErr(ret) {
		return 0, fmt.Errorf("inject %s into %d: %w", what, t.TID, kern.Errno(-ret))
	}
	return uint64(ret), nil
}

// NewCall returns one entry of the list of calls for Batch.
func NewCall(nr uint64, args ...uint64) stub.Call {
	c := stub.Call{Nr: nr}
	copy(c.Args[:], args)
	return c
}

// Batch makes the thread execute calls in order, without a stop between them, and returns their
// results. The table of calls lies in memory that the process can write. So if the process is not
// trusted, all its threads must be held.
func (t *Thread) Batch(calls []stub.Call) ([]int64, error) {
	if i := slices.IndexFunc(calls, t.forbids); i >= 0 {
		return t.batchAround(calls, i)
	}
	g := t.Proc.Region
	out := make([]int64, 0, len(calls))
	for len(calls) > 0 {
		n := min(len(calls), stub.TableCalls)
		g.PutCalls(calls[:n])
		r := t.Regs
		r.RIP = uint64(g.At(t.Proc.Code.At.Batch))
		e, ok := t.putEpilogue()
		if !ok && t.runsOtherProgram() {
			return out, ErrSpoiled
		}
		if ok && e.sig == 0 || !ok && t.mustAvoidTraps(calls...) {
			more, err := t.batchByStops(calls, cmp.Or(e.code, t.Proc.callAt()))
			return append(out, more...), err
		}
		if !ok {
			e.at = g.At(t.Proc.Code.At.BatchEnd)
		}
		r.R15, r.R14, r.R13, r.OrigRAX = uint64(g.Addr(stub.TableOff)), uint64(n), uint64(e.code), abi.NoCall
		if ok {
			r.R13 += syscallSize // skip the epilogue's first instruction, which is a syscall
			r.R12 = t.loan.register()
		}
		r.RSP = uint64(g.Addr(stub.ScratchOff)) // sigaltstack fails for a thread that is on its alternate stack
		if _, err := t.runTo(r, e); err != nil {
			return out, err
		}
		for i := range n {
			out = append(out, g.Returned(i))
		}
		calls = calls[n:]
	}
	return out, nil
}

// MustBatch is Batch for calls that do not fail in a healthy process.
func (t *Thread) MustBatch(what string, calls []stub.Call) ([]int64, error) {
	out, err := t.Batch(calls)
	if err != nil {
		return out, fmt.Errorf("inject %s into %d: %w", what, t.TID, err)
	}
	for i, ret := range out {
		if abi.IsErr(ret) {
			return out, fmt.Errorf("inject %s into %d: call %d of %d, number %d(%#x, %#x, %#x, %#x): %w", what, t.TID, i+1, len(calls),
				calls[i].Nr, calls[i].Args[0], calls[i].Args[1], calls[i].Args[2], calls[i].Args[3], kern.Errno(-ret))
		}
	}
	return out, nil
}

// Plant maps a region with the given number of slots into the process at base. The held thread t
// makes the calls.
func (p *Process) Plant(t *Thread, base mem.Addr, slots int) error {
	if p.Region != nil {
		return nil
	}
	defer t.Roomy()()
	defer t.Return()
	var fd uint64
	err := t.withBytes(append([]byte(stub.Name), 0), func(name mem.Addr) (err error) {
		const cloexecSealing = 1 | 2
		fd, err = t.Borrow("memfd_create", abi.SysMemfdCreate, uint64(name), cloexecSealing)
		return err
	})
	if err != nil {
		return err
	}
	f, err := kern.PidfdGetfd(p.Pidfd, int(fd), stub.Name)
	if err != nil {
		return err
	}
	size := stub.RegionSize(slots)
	if err := kern.SizeAndSeal(f, region.FileSize(slots)); err != nil {
		f.Close()
		return err
	}
	g, err := region.Init(f, base, slots, p.Code)
	if err != nil {
		f.Close()
		return err
	}
	at, err := t.MustCall("mmap", abi.SysMmap, uint64(base), size, abi.ProtRead|abi.ProtWrite, abi.MapShared|abi.MapFixedNoReplace, fd, 0)
	if err == nil && mem.Addr(at) != base {
		err = fmt.Errorf("the kernel mapped the region of %d at %#x instead of %v: it is too old for MAP_FIXED_NOREPLACE", p.PID, at, base)
	}
	if err == nil { // PR_SET_MDWE would forbid an mprotect
		if _, err = t.MustCall("mmap", abi.SysMmap, uint64(base), stub.CodeSize, abi.ProtRead|abi.ProtExec, abi.MapShared|abi.MapFixed, fd, 0); err != nil {
			_, _ = t.Call(abi.SysMunmap, uint64(base), size) // fails only if the process has ended
		}
	}
	if err != nil {
		g.Close()
		return err
	}
	t.Return()
	p.Region = g
	return nil
}

// Uproot injects calls, whose arguments may point into the region, and then unmaps the region from
// the process. The agent's own mapping stays until Region.Close.
func (p *Process) Uproot(t *Thread, calls ...stub.Call) error {
	g := p.Region
	if g == nil {
		return nil
	}
	p.Region = nil // munmap cannot return into the memory that it unmaps
	if err := p.FindSyscall(t); err != nil {
		p.Region = g
		return err
	}
	p.Unattended = true
	for _, c := range append(calls, NewCall(abi.SysMunmap, uint64(g.Base), uint64(len(g.B)))) {
		if _, err := t.MustCall(fmt.Sprintf("call %d, which removes the region,", c.Nr), c.Nr, c.Args[:]...); err != nil {
			return err
		}
	}
	return nil
}

// PutBack restores the thread's own registers and mask, and queues its signals again. The thread
// stays held.
func (t *Thread) PutBack() error {
	for _, si := range t.Stash {
		if err := t.queueSelf(si); err != nil {
			return err
		}
	}
	t.Stash = nil
	if err := t.QueueLate(); err != nil {
		return err
	}
	if err := kern.SetRegs(t.TID, &t.Regs); err != nil {
		return gone(err)
	}
	if t.injected || t.mask != t.Mask {
		if err := kern.SetSigMask(t.TID, t.Mask); err != nil {
			return gone(err)
		}
		t.injected, t.mask = false, t.Mask
	}
	t.dirty = false
	t.Proc.noteInjection(false)
	return nil
}

// SetRegs sets t.Regs, and writes the registers to the thread at once.
func (t *Thread) SetRegs(r abi.Regs) error {
	t.Regs = r
	return gone(kern.SetRegs(t.TID, &r))
}

// SetMask sets t.Mask, and makes it the thread's signal mask at once.
func (t *Thread) SetMask(mask uint64) error {
	if t.Mask = mask; !t.injected && t.mask == mask {
		return nil
	}
	t.injected, t.mask = false, mask
	return gone(kern.SetSigMask(t.TID, mask))
}

// queueSelf makes the thread queue a signal to itself. The kernel accepts a siginfo that names the
// kernel or a user as sender only from the thread's own process.
func (t *Thread) queueSelf(si abi.Siginfo) error { return t.QueueSignal(si, false) }

// QueueSignal makes the thread queue si to itself, or to its process if process is true.
func (t *Thread) QueueSignal(si abi.Siginfo, process bool) error {
	t.Proc.willQueue(si)
	tgid, tid, err := t.ownIDs()
	if err != nil {
		return err
	}
	return t.withBytes(si[:], func(at mem.Addr) error {
		if process {
			_, err = t.MustCall("rt_sigqueueinfo", abi.SysRtSigqueueinfo, tgid, uint64(si.Signo()), uint64(at))
		} else {
			_, err = t.MustCall("rt_tgsigqueueinfo", abi.SysRtTgsigqueue, tgid, tid, uint64(si.Signo()), uint64(at))
		}
		return err
	})
}

// QueueSignals queues several signals in one batch, so that other signals hardly ever come between
// them. The process must have a region.
func (t *Thread) QueueSignals(infos []abi.Siginfo, process bool) error {
	if len(infos) == 0 {
		return nil
	}
	t.Proc.willQueue(infos...)
	tgid, tid, err := t.ownIDs()
	if err != nil {
		return err
	}
	g := t.Proc.Region
	const size = uint64(len(abi.Siginfo{}))
	for len(infos) > 0 {
		n := min(len(infos), stub.ScratchSize/int(size))
		calls := make([]stub.Call, 0, n)
		for i, si := range infos[:n] {
			at := uint64(g.Addr(stub.ScratchOff)) + uint64(i)*size
			copy(g.Scratch()[uint64(i)*size:], si[:])
			if process {
				calls = append(calls, NewCall(abi.SysRtSigqueueinfo, tgid, uint64(si.Signo()), at))
			} else {
				calls = append(calls, NewCall(abi.SysRtTgsigqueue, tgid, tid, uint64(si.Signo()), at))
			}
		}
		if _, err := t.MustBatch("signals", calls); err != nil {
			return err
		}
		infos = infos[n:]
	}
	return nil
}

// TakeSignal makes the thread dequeue one signal sig that is pending for it or for its process. ok
// is false if none was pending. The process must have a region.
func (t *Thread) TakeSignal(sig int) (si abi.Siginfo, ok bool, err error) {
	if sig == abi.SIGTRAP {
		t.Proc.avoidTraps = true
		if len(t.ownTraps) > 0 { // a SIGTRAP arrived during an injected call
			si, t.ownTraps = t.ownTraps[0], t.ownTraps[1:]
			return si, true, nil
		}
	}
	const setOff, zeroOff, infoOff = 9216, 9216 + 16, 9216 + 64
	g := t.Proc.Region
	binary.LittleEndian.PutUint64(g.Scratch()[setOff:], abi.SigBit(sig))
	clear(g.Scratch()[zeroOff : zeroOff+16])
	ret, err := t.Call(abi.SysRtSigtimedwait, uint64(g.Addr(stub.ScratchOff+setOff)), uint64(g.Addr(stub.ScratchOff+infoOff)), uint64(g.Addr(stub.ScratchOff+zeroOff)), 8)
	copy(si[:], g.Scratch()[infoOff:])
	return si, err == nil && ret == int64(sig), err
}

// ownIDs returns the PID and the TID of the thread in its own PID namespace.
func (t *Thread) ownIDs() (tgid, tid uint64, err error) {
	if t.ids == [2]uint64{} {
		if tgid, err = t.MustCall("getpid", abi.SysGetpid); err != nil {
			return 0, 0, err
		}
		if tid, err = t.MustCall("gettid", abi.SysGettid); err != nil {
			return 0, 0, err
		}
		t.ids = [2]uint64{tgid, tid}
	}
	return t.ids[0], t.ids[1], nil
}

// withBytes calls f with the address of a copy of b in the process. The copy is in the region, or
// in a temporary page if there is no region. The program's own memory cannot be used, because other
// threads may be using it.
func (t *Thread) withBytes(b []byte, f func(mem.Addr) error) error {
	if g := t.Proc.Region; g != nil {
		copy(g.Scratch(), b)
		return f(g.Addr(stub.ScratchOff))
	}
	page, err := t.MustCall("mmap", abi.SysMmap, 0, mem.PageSize, abi.ProtRead|abi.ProtWrite, abi.MapPrivate|abi.MapAnonymous, ^uint64(0), 0)
	if err != nil {
		return err
	}
	if _, err = t.Proc.WriteMemory(mem.Addr(page), b); err == nil {
		err = f(mem.Addr(page))
	}
	if _, err2 := t.MustCall("munmap", abi.SysMunmap, page, mem.PageSize); err == nil {
		err = err2
	}
	return err
}

// Release restores the thread as PutBack does, and lets it run.
func (t *Thread) Release() error {
	err := t.release()
	released(t)
	return err
}

// released calls the onRelease functions of threads that were just released, and then restores the
// timeouts of sockets.
func released(threads ...*Thread) {
	late := time.Now().Add(200 * time.Millisecond)
	for _, t := range threads {
		if t.onRelease != nil {
			t.onRelease(late)
			t.onRelease = nil
		}
	}
	if len(threads) > 0 {
		threads[0].Proc.restoreSockets()
	}
}

func (t *Thread) release() error {
	delete(t.Proc.threads, t.TID)
	if !t.stopped {
		t.Proc.hurry.unboost(t.TID)
		return nil
	}
	err := t.PutBack()
	if errors.Is(err, ErrGone) {
		return err
	}
	return errors.Join(err, t.detach())
}

// detach lets the thread run after PutBack.
func (t *Thread) detach() error {
	var err error
	if t.mustEnter() {
		if err = t.enterCall(); errors.Is(err, ErrGone) {
			return err
		}
	}
	t.Proc.hurry.unboost(t.TID)
	if t.Proc.followed {
		if !t.mustEnter() {
			_ = kern.Interrupt(t.TID) // the next stop shows whether the process is stopped by a signal
		}
		return errors.Join(err, gone(kern.ToCall(t.TID, t.takeStop())))
	}
	return errors.Join(err, t.untrace())
}

// untrace detaches the thread. In a stopped process the thread is runnable until it has stopped again. For a
// shadow untrace waits for that, or its agent would take the state R for a SIGCONT, and continue the guest.
func (t *Thread) untrace() error {
	p := t.Proc
	shadow := !p.guest && !p.Unattended && p.Region != nil
	if err := kern.Detach(t.TID, t.takeStop()); err != nil || !t.Halted || t.TID != p.PID || !shadow {
		return gone(err)
	}
	for late := time.Now().Add(time.Second); time.Now().Before(late); kern.Nap(100 * time.Microsecond) {
		if st, err := procfs.Default.TaskStat(t.TID, t.TID); err != nil || st.State != 'R' {
			break
		}
	}
	return nil
}

// Abandon lets the thread run with the registers that the caller has set. If calls were injected
// since the last PutBack, its signals stay blocked. So do those of a thread that rests.
func (t *Thread) Abandon() error {
	delete(t.Proc.threads, t.TID)
	if t.dirty && t.Mask != restMask {
		if err := kern.SetSigMask(t.TID, injectMask); err != nil {
			return gone(err)
		}
	}
	t.Proc.hurry.unboost(t.TID)
	return t.untrace()
}

// Go lets the thread run after PutBack, as Release does.
func (t *Thread) Go() error {
	delete(t.Proc.threads, t.TID)
	return t.detach()
}

// ReleaseAll releases every held thread. It returns ErrGone only if no thread had another error.
func (p *Process) ReleaseAll() error {
	var first error
	held := p.Held()
	for _, t := range held {
		if err := t.release(); err != nil && (first == nil || errors.Is(first, ErrGone)) {
			first = err
		}
	}
	released(held...)
	return first
}

// Swallow removes a pending signal sig of the held thread: it lets the thread run until the kernel
// delivers the signal, and suppresses it.
func (t *Thread) Swallow(sig int) error {
	r := t.Regs
	if err := kern.SetRegs(t.TID, &r); err != nil {
		return gone(err)
	}
	for {
		if err := kern.Cont(t.TID, t.takeStop()); err != nil {
			return gone(err)
		}
		s, err := t.wait(nil)
		if err != nil {
			return err
		}
		switch {
		case s.Kind == SignalStop && s.Signal == sig:
			return nil
		case s.Kind == SignalStop:
			if err := t.keepSignal(); err != nil {
				return err
			}
		}
	}
}
