package order

import (
	"fmt"
	"slices"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
)

// process is an instance of the program with its part of a kernel: the guest, or the original while it runs.
type process struct {
	memory
	w        *world
	isGuest  bool
	tasks    []*task
	pending  []abi.Siginfo
	halted   bool
	overruns int64 // of the last sigTimer that this instance has handled
}

// task is a thread. Each of its calls has an instruction before it and one behind it.
type task struct {
	tid     id.HomePID
	regs    abi.Regs
	pending []abi.Siginfo
	at      place
	setMask uint64 // by a tracer

	interrupt bool // PTRACE_INTERRUPT
	held      bool
	notice    uint64 // ID of its last notification
	unmapped  bool   // it has called munmap
	napping   bool   // restart_syscall continues its short sleep
	succeeded bool   // its last call
	delayed   bool   // its touch waits for a copy
	wait      timedWait
	call      *sysCall
	data      *homeproxy.Call
}

func (t *task) mask() uint64 { return t.setMask | maskOf(t.tid) }

const callSize = 2

// index returns the number of calls that t has finished.
func (t *task) index() int { return int(t.regs.RIP / (2 * callSize)) }

// prepared in RBX says that the registers have the next call.
const prepared = 1

type place uint8

const (
	inUser    place = iota
	entering        // the agent has not received its notification
	notified        // only the agent's answer ends its wait
	inKernel        // its own kernel makes the call
	returning       // RAX has the result
)

func (p *process) task(tid id.HomePID) *task {
	for _, t := range p.tasks {
		if t.tid == tid {
			return t
		}
	}
	return nil
}

func setOf(lists ...[]abi.Siginfo) (set uint64) {
	for _, list := range lists {
		for i := range list {
			set |= abi.SigBit(list[i].Signo())
		}
	}
	return set
}

// takes returns the signals that t would dequeue. Those for the process wake the leader if it admits them.
func (p *process) takes(t *task) (private, shared uint64) {
	if private, shared = ^t.mask(), ^t.mask(); t.tid != leader {
		shared &= maskOf(leader)
	}
	return setOf(t.pending) & private, setOf(p.pending) & shared
}

func (p *process) hasSignal(t *task) bool {
	private, shared := p.takes(t)
	return private|shared != 0
}

// wakes returns a thread that takes the process's signal si on its way to the agent, or 0. The held thread that
// queues si blocks all signals, so the kernel may choose any other.
func (p *process) wakes(si abi.Siginfo) id.HomePID {
	for _, t := range p.tasks {
		if t.at == entering && t.mask()&abi.SigBit(si.Signo()) == 0 {
			return t.tid
		}
	}
	return 0
}

// dequeue removes and returns up to most signals in set.
func dequeue(list *[]abi.Siginfo, set uint64, most int) (taken []abi.Siginfo) {
	*list = slices.DeleteFunc(*list, func(si abi.Siginfo) bool {
		takes := abi.SigBit(si.Signo())&set != 0 && len(taken) < most
		if takes {
			taken = append(taken, si)
		}
		return takes
	})
	return taken
}

// queue makes a signal pending for thread tid or, if that is 0, for the process.
func (p *process) queue(tid id.HomePID, si abi.Siginfo) {
	if t := p.task(tid); t != nil {
		t.pending = append(t.pending, si)
	} else if tid == 0 {
		p.pending = append(p.pending, si)
	}
}

func (p *process) list() {
	for _, t := range p.tasks {
		if p.canRun(t) {
			p.w.can("thread", t.tid, func() { p.run(t) })
		}
	}
}

func (p *process) canRun(t *task) bool {
	switch {
	case t.held, t.at == notified, p.halted && !t.interrupt:
		return false
	case t.interrupt, p.hasSignal(t), t.at == returning:
		return true
	case p.touches(t):
		return false
	case t.at == inKernel:
		return p.w.things.isReady(t.call, p.pending)
	}
	// The leader ends the process only when it is alone. Without a last call of its own, it waits for the checks.
	nr := p.w.opOf(t).nr
	return t.at == inUser && (nr != abi.SysExitGroup && nr != abi.SysTkill || len(p.tasks) == 1 && (p.w.mayEnd || t.index() < len(p.w.script.Threads[0])))
}

func (p *process) run(t *task) {
	r := &t.regs
	switch p.w.busyAt = p.w.now; {
	case t.at == entering:
		t.finish(-abi.ERestartSys)
	case t.at == inKernel && (t.interrupt || p.hasSignal(t)) && p.w.opOf(t).blocks:
		t.napping = true
		t.wait.sleeps = true
		p.scatter(t, t.call.interrupted())
	case t.at == inKernel:
		p.execute(t)
	case t.interrupt:
		t.interrupt, t.held = false, true
		t.delayed = false
	case r.OrigRAX != abi.NoCall, p.hasSignal(t):
		p.leave(t)
	case r.RBX != prepared:
		p.checkMayCompute(t)
		p.prepare(t)
	case r.RAX == touchNr:
		t.endTouch()
	case p.isGuest:
		p.w.nonce, r.RIP = p.w.nonce+1, r.RIP+callSize
		r.OrigRAX, t.at, t.notice = r.RAX, entering, p.w.nonce
	default:
		r.OrigRAX, r.RIP = r.RAX, r.RIP+callSize
		p.begin(t, 0)
	}
}

func (t *task) finish(ret int64) { t.regs.RAX, t.at = uint64(ret), returning }

// showRestart is tracer.Thread.ShowRestart.
func (t *task) showRestart() {
	if r := &t.regs; r.RAX == abi.SysRestartSyscall {
		r.OrigRAX, r.RIP = r.RAX, r.RIP+callSize
		t.finish(-abi.ERestartBlock)
	} else if r.OrigRAX == abi.SysRestartSyscall && abi.IsRestart(int64(r.RAX)) {
		t.finish(-abi.ERestartBlock)
	}
}

// leave takes t back to the program, as the kernel does: with its handlers, and the rules for restart codes.
func (p *process) leave(t *task) {
	private, shared := p.takes(t)
	r, ret := &t.regs, int64(t.regs.RAX)
	handlers := append(dequeue(&t.pending, private, 1<<10), dequeue(&p.pending, shared, 1<<10)...)
	switch {
	case r.OrigRAX == abi.NoCall:
	case !abi.IsRestart(ret):
		p.complete(t, ret, handlers)
	case len(handlers) > 0 && ret != -abi.ERestartNoInt && (ret != -abi.ERestartSys || handlers[0].Signo() != sigDirected && handlers[0].Signo() != sigPoke):
		p.complete(t, -abi.EINTR, handlers)
	case ret == -abi.ERestartBlock:
		r.RAX, r.RIP = abi.SysRestartSyscall, r.RIP-callSize
	default:
		if r.RAX, r.RIP = r.OrigRAX, r.RIP-callSize; len(handlers) > 0 && p.isGuest {
			p.w.stay.checkBegun(t)
		}
	}
	for _, si := range handlers {
		p.handle(t, si)
	}
	p.w.asleep = p.w.asleep && (p.isGuest || t.tid != leader) // at home the thread repeats its call at once
	t.at, r.OrigRAX = inUser, abi.NoCall
}

// begin lets the kernel of p make the call of t, of which done bytes are transferred.
func (p *process) begin(t *task, done int64) {
	nr := t.regs.OrigRAX
	if nr == abi.SysNanosleep && p.isGuest && t.wait.sleeps && p.w.hadOnly(copies) {
		broken(LawDeadline, "a short sleep begins again after a copy")
	}
	if nr == abi.SysRestartSyscall {
		if nr = p.w.opOf(t).nr; p.isGuest && (nr != abi.SysNanosleep || !t.napping) {
			t.finish(-abi.EINTR) // this kernel has no restart block
			return
		}
	}
	t.at, t.data = inKernel, homeproxy.NewCall(uint32(nr), t.regs.Args())
	t.call = &sysCall{tid: t.tid, Request: homeproxy.Request{Nr: uint32(nr), Args: t.regs.Args()}}
	if t.data.GoOn(done); t.data.Class() == homeproxy.Home {
		t.call.Request, _, _ = t.data.Gather(p)
	}
}

func (p *process) execute(t *task) {
	if p.isGuest && t.call.Nr == abi.SysRtSigqueueinfo {
		broken(LawSignals, "a signal is pending on the host, where the signalfd cannot read it")
	}
	switch c := t.call; c.Nr {
	case abi.SysClone:
		p.bear(t)
	case abi.SysExit:
		p.tasks = slices.DeleteFunc(p.tasks, func(x *task) bool { return x == t })
	case abi.SysExitGroup, abi.SysTkill:
		if p.isGuest {
			p.w.stay.endGuest(abi.SIGSEGV)
		} else {
			p.checkEnd()
			p.w.ended = true
		}
	case abi.SysTgkill:
		p.queue(leader, infoOf(int(c.Args[2]), abi.SITkill, 0))
		t.finish(0)
	default:
		if ret, done := p.w.things.make(c, &p.pending); done {
			p.scatter(t, ret)
		}
	}
}

func (p *process) scatter(t *task, ret int64) {
	ret, _ = t.data.Scatter(t.call.result(ret), p)
	t.finish(ret)
}

// bear ends the clone of t.
func (p *process) bear(t *task) {
	p.tasks = append(p.tasks, &task{tid: id.HomePID(t.regs.RSI), regs: abi.Regs{OrigRAX: abi.NoCall}})
	t.finish(int64(t.regs.RSI))
}

// snapshot is a process that stands still.
type snapshot struct {
	memory
	image.Process
}

// capture takes a snapshot of the threads ts.
func (p *process) capture(ts []*task) *snapshot {
	s := &snapshot{p.memory, image.Process{PID: leader, Pending: slices.Clone(p.pending)}}
	for sig := range s.Actions {
		s.Actions[sig].Handler = abi.SigIgn + 1
	}
	s.Actions[sigDirected].Flags, s.Actions[sigPoke].Flags = abi.SARestart, abi.SARestart
	s.Actions[sigOneShot].Flags = abi.SAResetHand
	for _, t := range ts {
		if t.mask() != maskOf(t.tid) {
			broken(LawSignals, "an image has a mask that the program has not set")
		}
		s.Threads = append(s.Threads, image.Thread{TID: t.tid, Regs: t.regs, Mask: maskOf(t.tid), Pending: slices.Clone(t.pending)})
	}
	return s
}

func (s *snapshot) clone() *snapshot {
	c := *s
	c.Pending, c.Threads = slices.Clone(c.Pending), slices.Clone(c.Threads)
	for i := range c.Threads {
		c.Threads[i].Pending = slices.Clone(c.Threads[i].Pending)
	}
	return &c
}

// restore returns a process that continues from s. At home an interrupted transfer goes on, unless a handler runs.
func (w *world) restore(s *snapshot, isGuest bool) *process {
	s.becomesFinal()
	s = s.clone()
	p := &process{memory: s.memory, w: w, isGuest: isGuest, pending: s.Pending}
	for _, th := range s.Threads {
		t, r := &task{tid: th.TID, regs: th.Regs, pending: th.Pending}, th.Regs
		if p.tasks = append(p.tasks, t); r.OrigRAX == abi.NoCall {
			continue
		}
		if t.at = returning; r.OrigRAX == abi.SysFutex {
			broken(LawInterrupts, fmt.Sprintf("thread %d continues another call than its own", t.tid))
		} else if isPartial(r) {
			p.begin(t, int64(r.RAX))
		}
	}
	return p
}

func isPartial(r abi.Regs) bool {
	return (r.OrigRAX == abi.SysSendto || r.OrigRAX == abi.SysRead) && r.RAX > 0 && r.RAX < r.RDX
}

// checkMayCompute checks that the host has not heard of a stop. It can act on that only at the end of a freeze.
func (p *process) checkMayCompute(t *task) {
	if p.isGuest && p.w.had[hostDies] == 0 && p.w.stay.notes[t.tid].blocked && t.succeeded && p.w.stay.notes[t.tid].block == abi.SysClockNanosleep {
		broken(LawInterrupts, "restart_syscall would continue a call that has ended")
	}
	if p.isGuest && hasHost(p.w) && p.w.stay.host.halted && p.w.stay.host.freezes == 0 {
		broken(LawRests, "the guest runs on")
	}
}
