package guest

import (
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/files"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// call is a system call of a guest, from its seccomp notification to its answer.
type call struct {
	tid     id.HomePID
	host    int
	notif   kern.Notif
	nr      uint32
	started time.Time

	seq     id.Seq // serial number of its request, while home has not answered; otherwise 0
	c       *homeproxy.Call
	req     homeproxy.Request
	ticket  files.Ticket
	cancels bool // a Cancel frame was sent for the request

	answer   *int64 // the answer, kept until the thread is interrupted
	parked   bool   // wakeLocked decides the call again
	copy     uint64 // see homeproxy.Request.Copy
	uncopied bool   // the call is parked until home has a copy
	lasts    lasts
	homeward string // why the process goes home before the thread gets the result

	restart bool // home continues the call by restart_syscall
	// continued says that the thread is in restart_syscall, and nr is the call that it continues.
	continued bool
	// until is the call's deadline, in ns of home's CLOCK_MONOTONIC. It is 0 if the call has no
	// timeout, or if home's kernel keeps track of it.
	until   int64
	expired bool // this agent has cancelled the call at its deadline
	// waitCode is the restart code of the previous attempt, if the thread had begun to wait in that
	// attempt. Otherwise it is 0.
	waitCode int64

	mask   uint64
	own    uint64 // the signal mask that a call such as ppoll has as an argument
	hasOwn bool
	awaits uint64    // the signals for which rt_sigtimedwait waits
	sent   uint64    // signals that other threads have just sent to this one (see watchForSignalLocked)
	sentAt time.Time // when the latest of those signals was sent

	filling *filling
	wish    *homeproxy.Clone
	retired bool // exit of the leading thread; answered only to let the thread stop
	exec    bool
	tries   int // how often home could not execute the program
}

// atHome reports whether the call waits for a result from home.
func (c *call) atHome() bool { return c.seq != 0 }

// continues makes c, a restart_syscall, the call that thread t continues. Home's kernel has no
// restart block for the calls of abi.TimeoutOf. After a restart of this agent their deadline is
// unknown, and their timeout starts again.
func (c *call) continues(t *thread) {
	c.nr, c.until, c.continued = t.restartBlock, t.until, true
	t.readsOn = c.nr == abi.SysRead // the call may have to wait, and begin again
	c.restart = c.until == 0 && abi.TimeoutOf(uint64(c.nr)) == abi.TimeoutNone
}

// step is what happens next to a call.
type step struct {
	kind stepKind
	ret  int64
	req  homeproxy.Request
	why  string
	work func()
}

type stepKind uint8

const (
	stepAnswer stepKind = iota
	stepProceed
	stepForward
	stepComeHome
	stepPark
	stepHold
	stepWork
)

var (
	// proceed lets the guest's own kernel make the call.
	proceed = step{kind: stepProceed}
	// repeat stops the thread, which then repeats the call.
	repeat = answer(-abi.ERestartNoInt)
	// park lets the call wait until wakeLocked runs. If the thread is stopped before, it repeats the call.
	park = step{kind: stepPark}
)

// answer ends the call with the result ret.
func answer(ret int64) step { return step{kind: stepAnswer, ret: ret} }

// forward sends req home. Guest.resultLocked gets the result.
func forward(req homeproxy.Request) step { return step{kind: stepForward, req: req} }

// comeHome moves the process home, where the thread repeats the call. why is for the log.
func comeHome(why string) step { return step{kind: stepComeHome, why: why} }

// hold lets the call wait, and starts work, which may be nil. If the thread is stopped, it repeats
// the call. So work must check that the call is still in Guest.calls.
func hold(work func()) step { return step{kind: stepHold, work: work} }

// busy starts work, which must soon take the next step. The thread cannot stop until then.
func busy(work func()) step { return step{kind: stepWork, work: work} }

// waitedCall is a call that this agent answered with a restart code after the thread had begun to
// wait in it. A signal that comes before the thread repeats the call must have the same effect as a
// signal during the wait.
type waitedCall struct {
	nr  uint32
	ret int64 // -ERESTARTSYS, -ERESTARTNOHAND or -ERESTART_RESTARTBLOCK
}

func isWaitCode(ret int64) bool { return abi.IsRestart(ret) && ret != -abi.ERestartNoInt }

// interruptedLocked reports whether a thread is being stopped. Such a thread must not begin a call
// at home.
func (g *Guest) interruptedLocked(host int) bool { return g.leaving || g.threads.onHost(host).stopping }

// awaitsAnswerLocked reports whether a thread was sent PTRACE_INTERRUPT. Such a thread stops only
// when its call is answered.
func (g *Guest) awaitsAnswerLocked(host int) bool {
	return g.leaving && !g.holding || g.threads.onHost(host).stopping
}

// isInjected reports whether this agent has injected the call n into the thread.
func (t *thread) isInjected(n *kern.Notif) bool {
	if n.Arch != homeproxy.ArchAMD64 {
		return false
	}
	switch n.Nr {
	case abi.SysClone:
		return t.cloning != nil && [5]uint64(n.Args[:5]) == *t.cloning
	case abi.SysUserfaultfd, abi.SysClose, abi.SysRtSigaction, abi.SysRtSigqueueinfo, abi.SysRtTgsigqueue, abi.SysRtSigtimedwait:
		return t.injecting
	}
	return t.injecting && asksOwnAddress(n)
}

// restartUnnotified corrects the result of calls that were interrupted before this agent received
// their notifications. The kernel sets ERESTARTSYS, which becomes EINTR if a handler without
// SA_RESTART runs. With ERESTARTNOINTR the held threads repeat the call in any case. If the thread
// had begun to wait in an earlier attempt, the call keeps the restart code of that attempt.
func (g *Guest) restartUnnotified(ts ...*tracer.Thread) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range ts {
		r := &t.Regs
		local := homeproxy.Lookup(uint32(r.OrigRAX)).Class == homeproxy.Guest && g.Den.Filter.Always(uint32(r.OrigRAX)) &&
			// The filter may notify these two calls: see blocksSIGILL and unknownRseq.
			r.OrigRAX != abi.SysRtSigprocmask && r.OrigRAX != abi.SysRseq
		// With anchored memory the filter may notify any call. Only a futex wait can also get
		// ERESTARTSYS from the call itself.
		if local && g.anchors.faults != nil {
			local = homeproxy.WaitsAtFutex(uint32(r.OrigRAX), r.Args())
		}
		if r.OrigRAX == abi.NoCall || int64(r.RAX) != -abi.ERestartSys || local {
			continue
		}
		ret := int64(-abi.ERestartNoInt)
		if was := g.threads.onHost(t.TID).waited; was.ret != 0 && (uint64(was.nr) == r.OrigRAX || r.OrigRAX == abi.SysRestartSyscall) {
			ret = was.ret
		}
		r.RAX = uint64(ret)
	}
}
