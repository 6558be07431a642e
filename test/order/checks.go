package order

import (
	"syscall"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/hostend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/wire"
)

// This file checks single actions of the machines. A wrong one would harm the program only after further rare steps.

// checkDecide is called when a call begins.
func (h *host) checkDecide(c *hostend.Call, plain bool) {
	t := h.p.task(c.TID)
	if h.resigned {
		broken(LawEnds, "an agent begins a call that it cannot finish")
	}
	if plain && (h.halted || h.m.IsFreezing() || h.stopping == c.TID || t.regs.OrigRAX == abi.SysRestartSyscall) {
		broken(LawRests, "the caches may answer a call although a stop is due")
	}
	if t.regs.OrigRAX != abi.SysRestartSyscall && h.y.notes[c.TID].blocked {
		broken(LawInterrupts, "restart_syscall would continue an earlier call")
	}
}

// checkRequest is called for each request.
func (h *host) checkRequest(c *hostend.Call) {
	h.checkTimeout(c)
	if c.Request.Copy != 0 {
		h.checkStands(h.p.task(c.TID), c.Request.Copy)
	}
	if h.m.IsFreezing() || h.stopping == c.TID || c.Nr == abi.SysClone && h.preparing {
		broken(LawTransfers, "a call begins at home although its thread is being stopped")
	}
	if c.Data != nil && homeproxy.Lookup(c.Nr).NeedsMask(c.Args) && c.Request.Mask&maskOf(c.TID) != maskOf(c.TID) {
		broken(LawSignals, "a request lacks the mask of its thread")
	}
}

// checkAnswer is called when t gets the answer ret.
func (h *host) checkAnswer(t *task, c *hostend.Call, ret int64) {
	switch {
	case ret == -abi.EAGAIN && kindOf(c.Args[0]) == fdTimed:
		h.checkTimedOut(t)
	case ret == -abi.EINVAL && t.wait.begun:
		broken(LawLasts, "a thread that has waited for a semaphore misses its removal")
	case ret == -abi.ERestartNoInt && t.wait.begun:
		broken(LawBegins, "a handler would no longer end a wait")
	}
	t.wait.begun = abi.IsRestart(ret) && ret != -abi.ERestartNoInt
}

// checkStop is called when the machine begins a stop of its own.
func (h *host) checkStop() {
	if h.borrowers > 0 || h.Now() == h.failedAt || h.y.guest == nil && h.told {
		broken(LawEnds, "the machine's stops leave no time for other tracers")
	}
}

// checkFrozen is called before an image is taken.
func (h *host) checkFrozen(copying bool) {
	if h.table.Sending() {
		broken(LawOnce, "an image is ahead of the owed calls")
	}
	if len(h.held()) == 0 {
		broken(LawEnds, "no thread can make the calls of the capture")
	}
	if l := h.link; !copying && (l == nil || !l.paused) {
		broken(LawSignals, "signals can follow the last image")
	}
	for _, t := range h.p.tasks {
		if h.born[t.tid] || h.y.notes[t.tid].unborn && h.w.had[hostDies] == 0 {
			broken(LawThreads, "an image lacks a thread that may exist at home")
		}
		if !t.held && (!copying || t.at != notified || len(t.pending) > 0) {
			broken(LawFinal, "an image lacks the state of a thread")
		}
	}
}

// checkProd is called when tgkill returns. A receiver that computes must have the signal.
func (p *process) checkProd() {
	t := p.task(leader)
	if p.w.hadOnly() && !p.w.script.Protect && p.handled[sigProd] == 0 && len(t.pending) == 0 && t.at == inUser && !t.held && !t.interrupt {
		broken(LawSignalFirst, "tgkill returns before its signal is pending")
	}
}

// checkSignal is called when home forwards a signal.
func (l *link) checkSignal(s homeend.Signal) {
	if l.paused || l.home.y.outdated && l.host.link == l {
		broken(LawSignals, "a signal goes to a guest that may get it only at home")
	}
	if s.Info.Signo() == sigAwaited {
		l.lastAwaited = s.Number
	}
}

// checkInterrupt is called when home begins to interrupt the call of s.
func (s *stub) checkInterrupt() {
	h, w := s.y.home, s.y.w
	switch {
	case s.call == nil || w.had[stops] > 0:
	case s.call.Copy != 0 && h.m.Protects() && !h.taking && !s.Sleeps() && w.now < time.Second/2 && w.had[hostDies] == 0:
		broken(LawBegins, "a call that has waited for its copy is cancelled before it begins")
	}
}

// checkAdmitted is called when the stub gets a call of the guest.
func (h *home) checkAdmitted(k *work) {
	overtakes := h.link != nil && k.Heard < h.link.lastAwaited
	switch {
	case k.Nr == abi.SysRtSigtimedwait && (overtakes || k.s.blocked == 0):
		broken(LawSignals, "rt_sigtimedwait can overtake a signal")
	case !h.m.Protects():
	case k.Nr == syscall.SYS_OPEN && k.s.Probed().Watched && k.Copy == 0:
		broken(LawFinal, "a watcher sees an open that a takeover would repeat")
	}
}

// checkSettled checks what a takeover knows about the calls since the copy.
func (h *home) checkSettled(t *ledger.Takeover) {
	for _, s := range h.y.stubs {
		if !s.exited && h.has[s.tid] && len(t.Kept[s.tid]) == 0 && t.Diverged[s.tid] != (s.slot.Seq > h.Serial[s.tid]) {
			broken(LawDeadline, "a takeover mistakes the restart block of a thread")
		}
	}
}

// checkCut checks the place of a new copy.
func (h *home) checkCut(c homeend.Copy) {
	for _, s := range h.y.stubs {
		if h.has[s.tid] && c.Serial[s.tid] == 0 && s.slot.Seq > 1 {
			broken(LawFinal, "a copy lacks the last call of a thread")
		}
	}
}

// checkPop checks that a signal stays in the ring, which outlives the agent, unless it can go on or is in the way.
func (h *home) checkPop() {
	_, exits := h.m.Exit()
	inTheWay := len(h.y.ring) >= ringSize && h.link != nil
	if !h.m.Forwards() && !inTheWay && !exits && !h.taking && h.w.had[homeDies] == 0 {
		broken(LawSignals, "a signal leaves the ring although no host gets it")
	}
}

// checkImage checks the image s of the held threads, and the signals that belong to it.
func (h *host) checkImage(s *snapshot, signals []wire.Returned) {
	for _, th := range s.Threads {
		t, ret := h.p.task(th.TID), int64(th.Regs.RAX)
		nr, _ := h.m.Restarted(t.tid)
		if h.w.opOf(t).nr == abi.SysNanosleep && th.Regs.OrigRAX != abi.NoCall && ret == -abi.ERestartBlock && nr != abi.SysNanosleep || ret == abi.SysRestartSyscall {
			broken(LawDeadline, "an image needs a restart block of the host's kernel")
		}
		if t.wait.homeward && ret >= 0 && !(h.m.KnowsTooMuch() && h.y.fragile) {
			broken(LawFinal, "the guest could run on with a result for home")
		}
	}
	for _, sig := range signals {
		if h.p.task(sig.TID) == nil {
			broken(LawEnds, "a signal waits for a thread that has ended")
		}
	}
}
