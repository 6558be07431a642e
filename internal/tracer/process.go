package tracer

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
	"time"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/seccomp"
	"mosix/internal/stub"
)

// Process is a process of which some or all threads are held.
type Process struct {
	PID     int
	Mem     *os.File // /proc/PID/mem, which ignores the protection of pages
	Pidfd   *os.File
	FS      procfs.FS // reads the files that each capture needs
	Options int       // ptrace options for the threads that are seized next
	Code    *stub.Code
	Region  *region.Region // the region in which injected calls run; nil before Plant
	Quit    func() bool    // polled while waiting for threads to stop; true ends the wait with ErrQuit
	// Impatient makes Seize and SeizeAll fail with ErrNoStop if a thread still sleeps after
	// StopTime. The kernel drops the request to stop when Run returns.
	Impatient bool
	// Spared has the threads that SeizeAll leaves alone. The caller must keep them from running.
	Spared  map[int]bool
	NewTask int // ID of the thread or process that the last injected clone created
	// Unattended says that the process runs its own program, at home. If this agent dies during an
	// injected call, the program must continue: see epilogue.
	Unattended bool

	threads      map[int]*Thread
	unstopped    map[int]bool                   // threads that are attached, but for whose stop the wait was given up
	single       bool                           // the leader was the only thread when it was stopped
	shortSockets map[socketTimeout]*shortSocket // sockets whose timeout is shortened now
	timespecs    map[int]int                    // index of each thread's timespec, by TID: see timespecAt
	syscallAt    mem.Addr                       // a syscall instruction in the process, for calls before Plant
	epilogueAt   mem.Addr                       // address of the epilogue in the process; 0: not known yet
	uncaught     uint64                         // signals without a handler; valid if signalsRead is set
	avoidTraps   bool                           // the program uses SIGTRAP itself: see mustAvoidTraps
	signalsRead  bool
	SameFilter   bool            // it has only the filters of its tracer, which can neither read nor suspend them
	guest        bool            // see OpenGuest
	filter       *seccomp.Filter // that of the last thread that was asked
	followed     bool            // released threads stay traced: see Follow
	hurry        hurry
}

// Thread is a thread that is held.
type Thread struct {
	TID  int
	Proc *Process

	Regs  abi.Regs // registers at the stop; Release restores them
	Mask  uint64
	Stash []abi.Siginfo // signals that the thread's stops have dequeued; Release queues them again
	Until int64         // deadline of the interrupted call, by home's CLOCK_MONOTONIC, ns; 0: none

	taken    int           // length of Stash at the last call of Taken
	ownTraps []abi.Siginfo // the program's own SIGTRAPs that arrived during injected calls

	Halted bool // the process is stopped by a signal (group-stop)

	filter      *seccomp.Filter // valid if filterRead is set
	filterRead  bool
	loan        *loan                // see Borrow
	onRelease   func(late time.Time) // called after the release; must return by the time late
	stopped     bool
	stopDue     int       // SIGSTOP if one arrived while the thread was held, else 0: see takeStop
	injected    bool      // its signals are blocked for injected calls
	dirty       bool      // calls were injected since the last PutBack
	trapChecked bool      // mustAvoidTraps has checked for a pending, blocked SIGTRAP
	mask        uint64    // the signal mask in the kernel, unless injected is set
	ids         [2]uint64 // PID and TID in its own PID namespace; 0: not known yet
}

// injectMask blocks every signal but SIGTRAP during injected calls that end with a trap. If SIGTRAP
// were blocked too, the trap would reset its action to the default.
const injectMask = ^uint64(0) &^ (1 << (abi.SIGTRAP - 1))

// Open opens the pidfd and the memory of process pid. It does not stop the process.
func Open(pid int, code *stub.Code) (*Process, error) {
	pidfd, err := kern.PidfdOpen(pid)
	if err != nil {
		if kern.IsGone(err) {
			err = fmt.Errorf("%w (%v)", ErrGone, err)
		}
		return nil, err
	}
	m, err := kern.OpenMem(pid)
	if err != nil {
		if pidfd.Close(); errors.Is(err, os.ErrNotExist) { // it was reaped after PidfdOpen
			return nil, fmt.Errorf("%w (%v)", ErrGone, err)
		}
		return nil, gone(err)
	}
	return &Process{PID: pid, Mem: m, Pidfd: pidfd, FS: procfs.Default, Code: code, threads: map[int]*Thread{}, unstopped: map[int]bool{}, hurry: hurry{pid: pid}}, nil
}

// Close releases the threads that are still held and closes the files. The region stays in the
// process.
func (p *Process) Close() {
	for _, t := range p.Held() {
		_ = t.Release()
	}
	p.Mem.Close()
	p.Pidfd.Close()
}

// Held lists the threads that are held, the leader first.
func (p *Process) Held() []*Thread {
	out := make([]*Thread, 0, len(p.threads))
	for _, t := range p.threads {
		out = append(out, t)
	}
	sort.Slice(out, func(i, j int) bool {
		if l := out[i].TID == p.PID; l != (out[j].TID == p.PID) {
			return l
		}
		return out[i].TID < out[j].TID
	})
	return out
}

// Leader returns the thread-group leader if it is held, or nil.
func (p *Process) Leader() *Thread { return p.threads[p.PID] }

// Thread returns a held thread, or nil.
func (p *Process) Thread(tid int) *Thread { return p.threads[tid] }

// TIDs lists the threads in /proc/PID/task, in ascending order.
func (p *Process) TIDs() ([]int, error) {
	if p.guest && kern.Threads(p.PID) == 1 { // cheaper than the list
		return []int{p.PID}, nil
	}
	tids, err := procfs.Default.Tasks(p.PID)
	if err != nil {
		return nil, fmt.Errorf("%w (%v)", ErrGone, err)
	}
	return tids, nil
}

// seize attaches to tid. For a zombie the kernel returns EPERM, as it does for a thread that has a
// tracer. In the case of a zombie, the error of seize also matches ESRCH.
func (p *Process) seize(tid int) error {
	if p.unstopped[tid] {
		delete(p.unstopped, tid)
		return nil
	}
	p.hurry.begin(tid)
	err := kern.Seize(tid, p.Options)
	p.hurry.end()
	p.hurry.unboost(tid)
	if errors.Is(err, kern.EPERM) && ended(tid) {
		return fmt.Errorf("%w: the thread has ended (%w)", err, kern.ESRCH)
	}
	return err
}

func ended(tid int) bool {
	st, err := procfs.Default.Stat(tid)
	return err != nil || st.State == 'Z' || st.State == 'X'
}

func sleeps(tid int) bool {
	st, err := procfs.Default.TaskStat(tid, tid)
	return err == nil && (st.State == 'D' || st.State == 'S')
}

// describe says where a thread waits, for an error.
func describe(tid int) string {
	in, _ := os.ReadFile(fmt.Sprintf("/proc/%d/wchan", tid)) // empty if the thread has ended
	call, _ := procfs.Default.Syscall(tid, tid)
	return fmt.Sprintf("thread %d (system call %d, wchan %s)", tid, int64(call.NR), in)
}

// Seize stops thread tid.
func (p *Process) Seize(tid int) (*Thread, error) { return p.SeizeWith(tid, nil) }

// SeizeWith stops thread tid. It calls the function between after PTRACE_INTERRUPT, and before it
// waits for the stop. A guest's thread that waits in a forwarded call stops only after the call is
// answered. between can send that answer.
func (p *Process) SeizeWith(tid int, between func() error) (*Thread, error) {
	if err := p.seize(tid); err != nil {
		return nil, gone(err)
	}
	if err := kern.Interrupt(tid); err != nil {
		p.checkLeader()
		return nil, gone(err)
	}
	if between != nil {
		if err := between(); err != nil {
			return nil, err
		}
	}
	t := &Thread{TID: tid, Proc: p}
	p.threads[tid] = t
	return t, t.awaitStop(p.deadline())
}

// Adopt takes over a thread that is attached and about to stop, such as a child of an injected clone.
func (p *Process) Adopt(tid int) (*Thread, error) {
	t := &Thread{TID: tid, Proc: p}
	p.threads[tid] = t
	return t, t.awaitStop(p.deadline())
}

// SeizeAll stops all threads of the process, including threads that are created during the call.
func (p *Process) SeizeAll() error { return p.SeizeAllWith(nil) }

// SeizeAllWith is like SeizeAll, but calls the function between as SeizeWith does.
func (p *Process) SeizeAllWith(between func() error) error {
	for {
		tids, err := p.TIDs()
		if err != nil {
			return err
		}
		var fresh []*Thread
		for _, tid := range tids {
			if p.threads[tid] != nil || p.Spared[tid] {
				continue
			}
			if err := p.seize(tid); err != nil {
				if kern.IsGone(err) {
					continue
				}
				return err
			}
			t := &Thread{TID: tid, Proc: p}
			p.threads[tid] = t
			fresh = append(fresh, t)
		}
		if len(fresh) == 0 {
			if !p.hasOnly(tids) { // a thread may have created another one, and ended
				continue
			} else if len(p.threads) == 0 {
				return ErrGone
			}
			return nil
		}
		if i := slices.Index(fresh, p.Leader()); i > 0 { // TIDs have wrapped
			fresh[0], fresh[i] = fresh[i], fresh[0]
		}
		for _, t := range slices.Backward(fresh) { // the leader last: by an execve another thread takes its TID
			if err := kern.Interrupt(t.TID); err != nil && !kern.IsGone(err) {
				return err
			}
		}
		if between != nil {
			if err := between(); err != nil {
				return err
			}
		}
		// After an error the other threads are still collected: the caller must repair the system
		// calls that their stops have interrupted.
		late := p.deadline()
		for _, t := range fresh {
			if e := t.awaitStop(late); errors.Is(e, ErrGone) && t.TID != p.PID {
				delete(p.threads, t.TID)
			} else if errors.Is(e, ErrGone) {
				return e
			} else if err == nil {
				err = e
			}
		}
		if err != nil || p.single {
			return err
		}
	}
}

// hasOnly reports whether the process has exactly the threads tids, zombies included.
func (p *Process) hasOnly(tids []int) bool {
	return kern.Threads(p.PID) <= len(tids) && !slices.ContainsFunc(tids, func(tid int) bool {
		return p.threads[tid] == nil && kern.IsGone(kern.Tgkill(p.PID, tid, 0))
	})
}

// deadline returns the time at which a stop that begins now is given up. Zero means never.
func (p *Process) deadline() (late time.Time) {
	if p.Impatient {
		late = time.Now().Add(StopTime)
	}
	return late
}

// AwaitEnd waits until all attached threads of a process that is being killed have ended. Its parent
// can reap it only after that.
func (p *Process) AwaitEnd() {
	for tid := range p.unstopped {
		p.threads[tid] = &Thread{TID: tid, Proc: p}
	}
	clear(p.unstopped)
	for _, t := range slices.Backward(p.Held()) { // the leader last: it ends after all others
		p.hurry.begin(t.TID)
		for {
			if _, err := waitFor(t.TID, 0); err != nil {
				break
			}
		}
		p.hurry.end()
		p.hurry.unboost(t.TID)
		delete(p.threads, t.TID)
	}
}

// IsKilled is like CheckKilled, but is true in doubt.
func IsKilled(pid int) bool {
	yes, err := CheckKilled(pid)
	return yes || err != nil
}

// CheckKilled reports whether process pid has got SIGKILL, or its first thread has begun to exit.
func CheckKilled(pid int) (bool, error) {
	if _, err := kern.GetSigMask(pid); err == nil { // the caller holds that thread, and SIGKILL would end the stop
		return false, nil
	}
	status, err := procfs.Default.Status(pid) // first, because the signal is pending before the exit
	stat, err2 := procfs.Default.Stat(pid)
	if err = errors.Join(err, err2); errors.Is(err, procfs.ErrGone) {
		return true, nil
	}
	return (status.SigPnd|status.ShdPnd)&abi.SigBit(abi.SIGKILL) != 0 || stat.Exits(), err
}

func gone(err error) error {
	if kern.IsGone(err) {
		return fmt.Errorf("%w (%v)", ErrGone, err)
	}
	return err
}

// awaitStop waits for the requested stop, and then reads registers and mask. After the time late,
// unless it is zero, it waits only for a thread that needs nothing but a processor.
func (t *Thread) awaitStop(late time.Time) error {
	p, quit, asleep := t.Proc, t.Proc.Quit, false
	if !late.IsZero() {
		quit = func() bool {
			asleep = time.Now().After(late) && sleeps(t.TID)
			return asleep || p.Quit != nil && p.Quit()
		}
	}
	next := waitPassing
	if p.guest { // its agent decides when it gets a signal
		next = waitFor
	}
	p.single = false // it may have created threads since its last stop
	s, err := t.waitBy(next, quit)
	if errors.Is(err, ErrQuit) {
		p.hurry.unboost(t.TID)
		delete(p.threads, t.TID)
		if p.unstopped[t.TID] = true; asleep {
			err = ErrNoStop
		}
		return fmt.Errorf("%s: %w", describe(t.TID), err)
	}
	if err != nil {
		p.checkLeader()
		return err
	}
	t.stopped, t.Halted = true, s.Kind == GroupStop
	if t.TID == t.Proc.PID {
		t.Proc.single = kern.Threads(t.TID) == 1
	}
	if s.Kind == SignalStop {
		if err := t.keepSignal(); err != nil {
			return err
		}
	}
	if t.Regs, err = kern.GetRegs(t.TID); err != nil {
		return gone(err)
	}
	if err := t.abortSequence(); err != nil {
		return err
	}
	t.Mask, err = kern.GetSigMask(t.TID)
	t.mask = t.Mask
	return gone(err)
}

// keepSignal stores the signal for which the thread has stopped, because it is no longer in the
// kernel's queue.
func (t *Thread) keepSignal() error {
	si, err := kern.GetSiginfo(t.TID)
	if err != nil {
		return gone(err)
	}
	switch {
	case si.Signo() == abi.SIGSTOP:
		t.stopDue = abi.SIGSTOP
	case !isFault(si):
		t.Stash = append(t.Stash, si)
	}
	return nil
}

// takeStop returns SIGSTOP if that signal must be delivered when the thread continues, or 0.
// SIGSTOP cannot be blocked, so it can arrive while the thread is held. After its delivery other
// processes see a stopped process, but the traced thread still runs injected calls. The thread
// stops when it is released, unless the kernel has seen a SIGCONT.
func (t *Thread) takeStop() (sig int) {
	sig, t.stopDue = t.stopDue, 0
	return sig
}

// isFault reports whether an instruction that faulted caused the signal. Such a signal need not be
// stored: the thread executes the instruction again when it continues, and gets the same signal.
func isFault(si abi.Siginfo) bool {
	const siKernel = 0x80
	switch si.Signo() {
	case abi.SIGSEGV, abi.SIGILL, abi.SIGFPE:
		return si.Code() > 0 && si.Code() < siKernel
	case abi.SIGBUS:
		return si.Code() > 0 && si.Code() <= 3 // higher codes are memory errors of the machine
	}
	return false
}

// ReadMemory copies memory of the process into b. It can also read pages that the process itself
// may not read.
func (p *Process) ReadMemory(a mem.Addr, b []byte) (int, error) {
	n, err := kern.ReadVM(p.PID, b, mem.Range{Start: a, End: a + mem.Addr(len(b))})
	if n < len(b) {
		return p.Mem.ReadAt(b, int64(a))
	}
	return n, err
}

// WriteMemory copies b into the process. It can also write to read-only pages.
func (p *Process) WriteMemory(a mem.Addr, b []byte) (int, error) { return p.Mem.WriteAt(b, int64(a)) }

// FindSyscall finds a syscall instruction in the process: in its vDSO, or before the instruction
// pointer of t if t is in a system call.
func (p *Process) FindSyscall(t *Thread) error {
	if p.syscallAt != 0 {
		return nil
	}
	aux, _ := procfs.Default.Auxv(p.PID)
	if at, ok := aux.Get(procfs.AtSysinfoEhdr); ok {
		base := mem.Addr(at)
		b := make([]byte, 2*mem.PageSize)
		for len(b) > 0 {
			if n, err := kern.ReadVM(p.PID, b, mem.Range{Start: base, End: base + mem.Addr(len(b))}); err == nil && n == len(b) {
				break
			}
			b = b[:len(b)-mem.PageSize]
		}
		if i := bytes.Index(b, []byte{0x0f, 0x05}); i >= 0 {
			p.syscallAt = base + mem.Addr(i)
			return nil
		}
	}
	// A thread that is in a system call has a syscall instruction right before its RIP.
	var b [2]byte
	if at := mem.Addr(t.Regs.RIP) - 2; t.Regs.OrigRAX != abi.NoCall {
		if _, err := p.ReadMemory(at, b[:]); err == nil && b == [2]byte{0x0f, 0x05} {
			p.syscallAt = at
			return nil
		}
	}
	if _, err := kern.GetRegs(t.TID); err != nil {
		return gone(err)
	}
	return fmt.Errorf("cannot inject calls into process %d: it has no vDSO, and thread %d is not in a system call", p.PID, t.TID)
}

// SetSyscall sets the address of a syscall instruction in the process, for a caller that knows one.
func (p *Process) SetSyscall(a mem.Addr) { p.syscallAt = a }
