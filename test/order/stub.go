package order

import (
	"syscall"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// ringSize is small, so that threads often wait for room.
const ringSize = 2

// stub is a thread of the shadow with its slot. It implements homeend.Thread and homeend.Stopped.
type stub struct {
	y       *away
	tid     id.HomePID
	slot    homeend.Slot
	call    *sysCall // the one that the thread makes, or nil
	last    *sysCall // the guest's last one
	begun   bool
	passed  bool   // the call has ended, and the thread is about to publish that
	own     bool   // it is the agent's
	aimed   bool   // see homeend.Call
	blocked uint64 // see homeend.Thread.Block
	short   bool
	pending []abi.Siginfo
	exited  bool
}

// records returns the list from which the thread records a signal next, or nil.
func (s *stub) records() (list *[]abi.Siginfo) {
	if len(s.pending) > 0 {
		return &s.pending
	}
	if s.tid == leader && setOf(s.y.pending)&^s.mask() != 0 {
		return &s.y.pending
	}
	return nil
}

// mask returns the signals that the thread does not record now. rt_sigtimedwait of any thread takes its own first.
func (s *stub) mask() (set uint64) {
	if s.call != nil && s.begun && !s.passed && !s.own {
		set = maskOf(s.tid)
	}
	for _, x := range s.y.stubs {
		set |= x.blocked
	}
	return set
}

func (s *stub) isReady() bool {
	return s.y.w.things.isReady(s.call, s.y.pending)
}

func (s *stub) canRun() bool {
	if s.records() != nil {
		return len(s.y.ring) < ringSize
	}
	return s.call != nil && (!s.begun || s.passed || s.isReady())
}

func (s *stub) run() {
	switch list := s.records(); {
	case list != nil:
		if s.record(list); s.call != nil && s.begun && !s.passed {
			s.slot.Ret, s.passed = s.call.interrupted(), true
		}
	case s.passed:
		s.call, s.slot.Busy, s.y.rung = nil, false, true
	case s.isReady():
		s.execute()
	default:
		s.y.w.asleep = s.y.w.asleep || s.tid == leader && !s.own
		s.begun = true
	}
}

func (s *stub) record(list *[]abi.Siginfo) {
	y := s.y
	si := dequeue(list, ^s.mask(), 1)[0]
	y.ring = append(y.ring, homeend.Signal{TID: s.tid, Info: si, Directed: si.Code() == abi.SITkill, Own: si.Signo() == abi.SIGPIPE, Ticket: y.popped + uint32(len(y.ring))})
	y.rung = true
}

func (s *stub) execute() {
	y, c, to := s.y, s.call, &s.y.pending
	if c.Nr == syscall.SYS_SEMOP && !s.begun && y.w.things.removed {
		s.slot.Ret, s.passed = -abi.EINVAL, true
		return
	}
	switch s.begun = true; c.Nr {
	case abi.SysExit:
		s.exited, s.call = true, nil
	case abi.SysExitGroup:
		y.exit()
	case abi.SysClone:
		y.stubs = append(y.stubs, &stub{y: y, tid: id.HomePID(c.Args[1])})
		s.slot.Ret, s.passed = int64(c.Args[1]), true
	default:
		if s.aimed || c.Nr == abi.SysWrite {
			to = &s.pending
		} else if c.Nr == abi.SysClose && !s.own && c.Args[0] == fdWatched+2 && y.w.things.open[c.Args[0]] && y.guest != nil { // the watcher reads the log
			y.guest.checkStream(fdLog+uint64(s.tid), true)
		}
		if s.slot.Ret, s.passed = y.w.things.make(c, to); s.passed && c.Nr == abi.SysRtSigtimedwait {
			s.blocked = 0
		}
	}
}

func (s *stub) act() { s.y.home.act() }

func (s *stub) Slot() homeend.Slot {
	at := s.slot
	if !at.Saved {
		at.Result = at.Ret
	}
	return at
}

func (s *stub) Exists() bool { return !s.exited }
func (s *stub) Sleeps() bool { return s.call != nil && s.begun && !s.canRun() }
func (s *stub) Probed() ledger.Descriptor {
	return ledger.Descriptor{Type: ledger.Disk, File: ledger.File{Inode: fdWatched}, Watched: s.tid == 3}
}

func (s *stub) Save() {
	s.act()
	s.slot.Result, s.slot.Saved = s.Slot().Result, true
}

func (s *stub) Restore() {
	s.act()
	s.slot.Ret, s.slot.Saved = s.slot.Result, false
}

func (s *stub) Answer(seq id.Seq, ret int64) {
	s.act()
	s.slot.Seq, s.slot.Ret, s.slot.Saved, s.last, s.short = seq, ret, false, &sysCall{}, false
}

func (s *stub) Lose(c *homeend.Call) int64 {
	if s.y.w.had[skipsSerial] == 0 {
		broken(LawOnce, "home and host disagree on a serial number")
	}
	if c.Owed && c.Nr == abi.SysWrite {
		s.y.w.things.failed[c.Args[0]] = true
	}
	return -int64(syscall.EIO)
}

func (s *stub) Interrupt() {
	h := s.y.home
	h.trace()
	s.checkInterrupt()
	h.spawn("home interrupts", func(wait waiter) {
		wait(func() bool { return !h.m.Interrupts(s.tid) || s.slot.Busy && (s.records() == nil || h.w.stopped) })
		ok := !h.stuck
		if h.stuck = false; ok && h.m.Interrupts(s.tid) && !s.exited {
			h.m.EndCall(s)
			if s.call != nil || s.slot.Busy {
				broken(LawOnce, "a thread would end its call a second time")
			}
		}
		wait(always)
		h.traced = false
		h.m.Interrupted(s.tid, ok)
	})
}

func (s *stub) Pass() {
	s.act()
	switch c := s.call; {
	case s.passed:
		s.short = s.short || c.Nr == abi.SysKill && s.y.w.stopped && s.slot.Ret == 0
	case s.begun:
		s.slot.Ret, s.short = c.interrupted(), c.Nr == abi.SysRead && len(c.moved) > 0
	case s.y.w.stopped && kindOf(c.Args[0]) != fdPipe && c.Nr == abi.SysWrite:
		s.execute()
	default:
		s.slot.Ret = -abi.ERestartNoInt
	}
	s.passed = true
}

func (s *stub) Publish() {
	s.act()
	s.slot.Busy, s.y.rung = false, true
}

func (s *stub) Rest() {
	s.act()
	s.call = nil
}

func (s *stub) Examine(c *homeend.Call) homeend.Nature {
	switch c.Nr {
	case syscall.SYS_GETSID:
		return homeend.OnlyAtHome
	case syscall.SYS_UMASK:
		return homeend.Harmless
	case abi.SysRtSigaction:
		if c.Args[0] != abi.SIGTERM {
			return homeend.Harmless
		}
	}
	if c.Nr != abi.SysKill {
		return homeend.Plain
	} else if c.Args[0] == 0 {
		return homeend.SignalsSelf
	}
	return homeend.Aimable
}

func (s *stub) Plan(c *homeend.Call) (homeend.Work, bool) {
	inPlace := c.Nr == abi.SysClockNanosleep
	return &work{s: s, Call: *c, prepares: inPlace && !c.Repeated}, inPlace
}

// help returns work of the agent.
func (s *stub) help(nr uint32) *work {
	return &work{s: s, Call: homeend.Call{Request: homeproxy.Request{Nr: nr}}}
}

func (s *stub) Probe(*homeend.Call) homeend.Work { return s.help(abi.SysNewfstatat) }

func (s *stub) Block(_, set uint64) homeend.Work {
	k := s.help(abi.SysGetpid)
	k.blocks = set
	return k
}

// work implements homeend.Work.
type work struct {
	homeend.Call
	s        *stub
	prepares bool
	blocks   uint64
}

func (k *work) Start() homeend.State {
	s, c, state := k.s, &sysCall{tid: k.s.tid, Request: k.Request}, homeend.Calling
	if s.act(); s.slot.Busy {
		broken(LawOnce, "a call replaces another one in its slot")
	}
	s.y.home.checkStart(k)
	switch {
	case k.Nr == abi.SysFork, k.Seq != 0 && !k.Owed && k.Nr != abi.SysExit && s.y.home.refuses:
		s.y.home.refuses = false
		return homeend.Idle
	case k.prepares:
		k.prepares, c.Nr, state = false, abi.SysMprotect, homeend.Preparing
	case k.Seq != 0:
		s.slot.Seq, s.slot.Saved, s.last, s.short = k.Seq, false, c, false
	}
	if k.Nr != abi.SysRtSigtimedwait {
		s.blocked = k.blocks
	}
	s.slot.Busy, s.call, s.begun, s.passed, s.own, s.aimed = true, c, false, false, k.Seq == 0, k.Aimed
	return state
}

func (k *work) Result() (homeproxy.Result, bool) {
	s, ret := k.s, k.s.Slot().Result
	if k.Seq == 0 {
		return homeproxy.Result{}, true
	}
	if s.blocked = 0; k.Nr == abi.SysClone && ret > 0 && !s.y.home.has[ret] {
		s.y.home.add(s.y.stub(id.HomePID(ret)), true)
	}
	return (&sysCall{Request: k.Request, moved: s.last.moved}).result(ret), true
}

func (k *work) Complete(res *homeproxy.Result, used bool) {
	h := k.s.y.home
	if !used && (h.link != nil || h.taking && h.runs("takeover")) {
		broken(LawOnce, "the shadow does not learn that its result is used")
	}
	if k.Nr == syscall.SYS_OPEN && res.Ret > 0 && k.Copy == 0 && !k.Repeated && h.m.Protects() && h.opened != int32(res.Ret) {
		broken(LawFinal, "the shadow does not learn of a descriptor that a takeover would close")
	}
	if res.Homeward = k.Nr != abi.SysClone && k.s.y.outdated || k.s.short; k.Room && res.Ret > 0 && kindOf(k.Args[0]) < fdPipe {
		res.Room = 1 << 20
	}
}
