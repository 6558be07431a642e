package shadow

import (
	"bytes"
	"os"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// latch keeps the parent of a killed process waiting until the agent has written the held output. It is a
// further thread of the shadow that has ended at once, and stays as a tracer.Zombie.
type latch struct {
	zombie   tracer.Zombie // 0: the latch is open
	closing  bool          // its thread is being created
	failures int           // attempts since the outbox was last empty, or the latch closed
	lingers  bool          // a timer will open it if no output is held then
}

const (
	// latchLinger keeps a stream of output from creating a thread after each copy.
	latchLinger = time.Second
	// latchTime is how long the agent waits for each step of a new latch. The process may be stopped or frozen.
	latchTime = time.Second
	// latchTries limits the attempts. A signal can interrupt one, and RLIMIT_NPROC can forbid all.
	latchTries = 4

	cloneUntraced = 0x800000
	latchFlags    = abi.CloneVM | abi.CloneFS | abi.CloneFiles | abi.CloneSighand | abi.CloneThread | abi.CloneSysvsem | cloneUntraced
)

func (l *latch) open() {
	l.zombie.Reap()
	l.zombie = 0
}

// tendLatchLocked closes the latch while output is held, and opens it some time after that.
func (s *Shadow) tendLatchLocked() {
	l := &s.latch
	if !s.kernel.outlets.isEmpty() {
		if l.zombie == 0 && l.failures < latchTries && !s.machine.IsTraced() {
			s.closeLatchLocked()
		}
		return
	}
	l.failures = 0
	if l.zombie == 0 || l.lingers {
		return
	}
	l.lingers = true
	s.kernel.After(latchLinger, func() {
		l.lingers = false
		if s.kernel.outlets.isEmpty() {
			l.open()
		}
	})
}

// closeLatchLocked lets an idle thread begin to create the latch.
func (s *Shadow) closeLatchLocked() {
	if !s.allows(abi.SysClone, [6]uint64{latchFlags}) || !s.allows(abi.SysExit, [6]uint64{}) {
		s.latch.failures = latchTries
		return
	}
	if s.isHeldByDebugger() {
		return
	}
	var known []int
	for tid, sl := range s.slots {
		if !s.machine.IsIdle(tid) && s.seesThreads(sl.job.Request) {
			return
		}
		known = append(known, int(tid))
	}
	born := make(chan struct{})
	plan := func(tid id.HomePID) homeend.Work {
		s.latch.closing = s.machine.Borrow() // no other tracer may meet the living thread
		return latchBirth{s.slots[tid].own(stub.Call{Nr: abi.SysClone})}
	}
	if s.machine.DoNow(plan, false, func() { close(born) }) {
		go s.finishLatch(known, born)
	}
}

// latchBirth is the work that creates the thread. That waits in the held slot, with all signals blocked.
type latchBirth struct{ *job }

func (b latchBirth) Start() homeend.State {
	sl, g := b.sl, b.sl.s.Region
	*g.Slot(heldSlot(g)) = stub.Slot{Header: uint64(g.Addr(stub.HeaderOff)), Idle: ^uint64(0), Nr: abi.SysExit}
	sl.job = b.job
	sl.Nr, sl.Cut, sl.Child = abi.SysClone, 0, uint64(g.SlotAddr(heldSlot(g)))
	sl.Args = [6]uint64{latchFlags, sl.Child + stub.SlotSP}
	sl.Flags, sl.Mask = stub.SlotMask|stub.SlotClone, ^uint64(0)
	sl.send(0)
	return homeend.Calling
}

// endLatchThread lets the thread of a latch call exit, now or as soon as it exists.
func (s *Shadow) endLatchThread() {
	sl := s.Region.Slot(heldSlot(s.Region))
	if sl.TID == 0 && sl.Nr == abi.SysExit {
		atomic.StoreUint32(&sl.Req, 1)
		kern.FutexWake(&sl.Req, 1<<30)
	}
}

// finishLatch turns the new thread, which is not among known, into a zombie.
func (s *Shadow) finishLatch(known []int, born <-chan struct{}) {
	select {
	case <-born:
	case <-time.After(latchTime):
	}
	tids, _ := procfs.Default.Tasks(s.PID) // empty if the process has ended
	tids = slices.DeleteFunc(tids, func(tid int) bool { return slices.Contains(known, tid) })
	var z tracer.Zombie
	if len(tids) == 1 {
		z = s.makeZombie(tids[0])
	} else {
		s.endLatchThread()
	}
	s.mu.Lock()
	defer s.unlock()
	s.latch.zombie, s.latch.closing = z, false
	s.latch.failures++
	if z != 0 {
		s.latch.failures = 0
	}
	if s.ended {
		s.latch.open()
	}
	s.machine.Return()
	poke(s.stir.watch) // the process may have been killed
}

// makeZombie ends the thread of the latch. It returns 0 if that takes too long, or fails.
func (s *Shadow) makeZombie(tid int) tracer.Zombie {
	ending, made := make(chan struct{}), make(chan tracer.Zombie)
	go func() {
		z, _ := tracer.MakeZombie(tid, func() { close(ending) }) // a debugger may have the thread
		made <- z
	}()
	<-ending
	s.endLatchThread()
	select {
	case z := <-made:
		return z
	case <-time.After(latchTime):
		go func() { (<-made).Reap() }()
		return 0
	}
}

// hideLatchLocked opens the latch if the call r could notice it. It returns false if r must wait for that.
func (s *Shadow) hideLatchLocked(r homeproxy.Request) bool {
	l := &s.latch
	if l.zombie == 0 && !l.closing || !s.seesThreads(r) {
		return true
	}
	l.open()
	return !l.closing
}

var showsThreads = regexp.MustCompile(`/\d+/(task|stat|status|sched)$`)

// seesThreads reports whether the call r may depend on the number of the shadow's threads.
func (s *Shadow) seesThreads(r homeproxy.Request) bool {
	if r.Nr == 0 && r.Args == [6]uint64{} { // work of the agent
		return false
	}
	switch homeproxy.ReachOf(r) {
	case homeproxy.ReachesStat: // the links of /proc/PID/task count them
		_, path, _ := homeproxy.Named(r)
		return bytes.Contains(path, []byte("task"))
	case homeproxy.ReachesFile, homeproxy.ReachesPosition:
		link, _ := os.Readlink(s.kernel.path(int32(r.Args[0]))) // empty if it is closed
		return showsThreads.MatchString(link)
	}
	return r.Nr == abi.SysClone || r.Nr == abi.SysUnshare || r.Nr == abi.SysExitGroup
}

// isHeldByDebugger reports whether another tracer has stopped the first thread. gdb does that first when it
// attaches. It then tries the other threads again and again, until the latch is gone.
func (s *Shadow) isHeldByDebugger() bool {
	if s.state() != 't' {
		return false
	}
	st, err := procfs.Default.Status(s.PID)
	return err == nil && st.TracerPID != 0 && !exists(os.Getpid(), st.TracerPID)
}

// hasEndedUnseen reports whether only the latch keeps the kernel from reporting the end of the process.
func (s *Shadow) hasEndedUnseen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latch.zombie == 0 || s.state() != 'Z' {
		return false
	}
	tids, _ := procfs.Default.Tasks(s.PID) // the latch keeps the process
	return !slices.ContainsFunc(tids, func(tid int) bool {
		st, err := procfs.Default.TaskStat(s.PID, tid)
		return err == nil && st.State != 'Z' && st.State != 'X'
	})
}

// IsLatched reports whether /proc shows one thread more than the program has.
func (s *Shadow) IsLatched() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latch.zombie != 0
}
