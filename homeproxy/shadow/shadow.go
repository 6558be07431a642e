// Package shadow makes the system calls of a guest in the parked original of its process, the
// shadow. Its one invariant: a call is made only once. Epoch, TID and serial number identify a
// call. A repeated request is answered from the thread's slot in the shared region, even by a
// restarted agent.
//
// Locks, in the order in which they are taken:
//
//	Shadow.traceMu  held while this package traces a thread of the shadow
//	Shadow.mu       guards the fields of Shadow below it
//	watcher.mu      guards the inotify watches of all shadows
//	allShadows.mu   guards the CPU time that all boosted shadows may use
//	Names.mu        guards the names that are watched for hosts
//	patrol.mu       guards the shadows whose CPU time is compared
//
// Shadow.mu is held during calls of Output, OnExit, Amend, Children and OnChange. It is not held
// during calls of Output.Flush, OnBorn, OnWritten and OnOpened.
package shadow

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/burst"
	"mosix/homeproxy/late"
	"mosix/internal/abi"
	"mosix/internal/boost"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/migrator/freeze"
)

// Output receives results, signals and state changes of a shadow. Its methods are called one at a
// time, in the order of the events, and must not wait for the network. Only Flush may wait. It is
// called after the other methods, and sends the frames that they have queued.
type Output interface {
	Flush()
	Result(tid id.HomePID, seq id.Seq, res homeproxy.Result)
	Signal(tid id.HomePID, si abi.Siginfo) (number uint64)
	// Withhold is like Signal, but the process gets the signal only at home.
	Withhold(tid id.HomePID, si abi.Siginfo) (number uint64)
	Stopped(yes bool)
	// Ahead reports whether a signal in set was sent to the host after signal number heard.
	Ahead(heard, set uint64) bool
	Pends()     // the shadow has pending signals, which the guest may have unblocked
	WantsCopy() // output waits for the next copy
	Ended()     // the process has ended
}

// Shadow is a parked process.
type Shadow struct {
	Process id.Process
	Epoch   id.Epoch
	PID     int
	Region  *region.Region

	mem   *os.File
	pidfd *os.File
	end   *kern.End
	stat  *os.File
	log   *slog.Logger

	mu      sync.Mutex
	out     Output // nil while no host is connected
	slots   map[id.HomePID]*slot
	actions [abi.NSig + 1]abi.SigAction
	// inPlace has the pages that calls use for InPlace areas. A value of true means that the page
	// is accessible.
	inPlace   map[mem.Addr]bool
	files     mem.Addr // address for the next file that the guest maps; 0: not chosen yet
	closed    bool
	releasing bool   // the shadow's memory is being freed
	hold      bool   // signals stay in the region's ring: the guest is about to come home
	fds       uint64 // signals that the process can read from a signalfd
	returned  int    // number of signals that the guest has given back
	ended     bool
	exits     bool // the guest has called exit_group, or has ended
	stopped   bool // the stop state that was last reported to the Output
	done      chan struct{}
	wg        sync.WaitGroup
	stir      stir

	// OnExit is called when the guest ends the process. It gets the resource usage on other nodes, and
	// the exit status. It may be nil.
	OnExit func(used image.Usage, status uint8)
	Amend  func(nr uint32, args [6]uint64, ret int64, out []homeproxy.Blob)
	// Children returns the resource usage, on other nodes, of the children that the process has
	// waited for. It may be nil.
	Children func() image.Usage
	// OnChange is called after a call that may have made the process unfit to stay away. It may be
	// nil.
	OnChange func()
	OnBorn   Born
	// OnWritten is called when another process may have written a file that this process has
	// mapped. The process must come home.
	OnWritten func(why error)
	// OnDoubt is called in a new goroutine when an error has ended the protection.
	OnDoubt func(why error)

	sandbox
	guard *guard // nil: the guest has never been protected

	anchors      []Anchor
	looks        looks
	descriptions descriptions
	common       map[file]bool // the files that the process has mapped shared and writable
	mapped       map[file]bool // all other files that the process has mapped
	writes                     // inotify state of the files in common and mapped
	limits       atomic.Uint32 // number of setrlimit and prlimit calls
	fdTable      int           // descriptor table sharing: unknown, isAlone or isShared
	cpu          time.Duration // CPU time of the process when its boosts were last checked
	allowance    allowance
	overspent    bool // the CPU allowance is used up, so no thread is boosted
	rtTime       rtTime
	// foundMemoryFD is set when a call may have returned a descriptor that shows the process's own
	// memory.
	foundMemoryFD bool
	noMemoryFD    atomic.Bool // no descriptor shows the process's own memory
	hasSizeFD     atomic.Bool // a descriptor may show the process's memory usage

	traceMu sync.Mutex // see the package comment
}

// slot is a thread of the shadow.
type slot struct {
	*stub.Slot
	i      int
	tid    id.HomePID
	job    *job   // the job in flight, or nil
	queue  []*job // jobs that wait for the job in flight
	fork   fork
	unmade unmade

	boost  *boost.Boost // nil while the thread has its normal priority
	called time.Time    // start of the thread's last call
}

// job is a call, and the calls that must be made in the same thread before it.
type job struct {
	seq     id.Seq
	nr      uint32 // number of the guest's system call; plan.Nr may differ
	args    [6]uint64
	masked  bool
	mask    uint64
	more    bool // the call is a piece of a larger transfer
	device  bool // the host asks which Device the descriptor is
	room    bool // the host asks for Result.Room
	pre     []stub.Call
	plan    homeproxy.Plan
	started time.Time
	then    func(ret int64) // if set, gets the result instead of the host
	touch   *burst.Touch
	birth   *homeproxy.Birth
	slot    int    // slot index of the thread or process that a clone creates
	pinned  bool   // not a call: the job reserves the slot while the thread is traced
	hold    uint64 // signals that stay blocked after the call
	next    *job   // the guest's call that follows this job
	dropped bool   // the job was cancelled before it began
	stuck   bool   // Cancel cannot interrupt the call, and keeps trying
	short   bool   // Cancel has ended a read below its minimum, which only a process at home can complete
	ask     *ticket
	shared  bool // the host has shared mounts
	file    bool // the host asks for the attributes of the descriptor's file
	// position says that the host asks for the descriptor's file position.
	position bool
	shares   uint64              // descriptions.age at the start; MaxUint64 if repeated
	owed     bool                // the host has answered the call already
	own      bool                // the agent's own call: the last result must be saved first
	first    id.Seq              // serial number of the request that contained this call
	rest     []homeproxy.Request // the remaining writes of that request

	begins  bool        // Cancel lets the call begin first: it has waited for a copy
	earlier bool        // the job stands for an unknown call that an earlier agent has begun
	decide  func() bool // if set, it replaces the start of the job; false: the job goes on waiting
	decided bool        // the job must begin ahead of the queue
	answer  *int64      // the result of a call that is not made now
	timer   *time.Timer // see pipeWait

	heldOnFile bool // the job makes a held write, lseek or close of a file
}

// Open starts to serve the parked process pid, whose region is g. f is the image.Family that is
// stored in the region, or a newer one.
func Open(pid int, g *region.Region, f *image.Family, log *slog.Logger) (*Shadow, error) {
	pidfd, err := kern.PidfdOpen(pid)
	if err != nil {
		return nil, err
	}
	end, err := kern.WatchEnd(pid)
	if err != nil {
		pidfd.Close()
		return nil, err
	}
	m, err := kern.OpenMem(pid)
	if err != nil {
		pidfd.Close()
		end.Close()
		return nil, err
	}
	st, err := os.Open(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		pidfd.Close()
		end.Close()
		m.Close()
		return nil, err
	}
	s := &Shadow{Process: f.Process, Epoch: f.Epoch, PID: pid, Region: g, mem: m, pidfd: pidfd, end: end, stat: st, log: log,
		slots: map[id.HomePID]*slot{}, actions: f.Members[0].Actions, inPlace: map[mem.Addr]bool{}, done: make(chan struct{}), stir: newStir()}
	if err := s.sandbox.open(pid, f.Filters); err != nil {
		return nil, errors.Join(err, pidfd.Close(), m.Close(), st.Close(), end.Close())
	}
	s.findFiles(f.Members[0].Areas)
	s.numberNewThreads()
	for i := range g.Slots {
		// Use the TIDs in the slots: threads may have started or ended since the process was
		// parked.
		if sl := (&slot{Slot: g.Slot(i), i: i, tid: id.HomePID(g.Slot(i).TID)}); sl.tid != 0 && exists(pid, int(sl.tid)) {
			s.slots[sl.tid] = sl
			s.takeOver(sl)
		}
	}
	s.fds = freeze.SignalFDs(pid)
	s.wg.Add(2)
	go s.lookForViews()
	go s.listen()
	go s.watch()
	return s, nil
}

// Connect sets the Output that receives results and signals; nil disconnects. Results that no
// Output has received stay in their slots.
func (s *Shadow) Connect(out Output) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.out, s.hold = out, false
	if out != nil {
		s.stopped = s.IsStopped()
		out.Stopped(s.stopped)
		if s.ended {
			out.Ended()
		}
		if s.Copies.why.Load() != nil {
			go s.tellWritten()
		}
		if s.missedOpen.Load() {
			s.isOpened()
		}
		if s.guard != nil {
			s.guard.asked = false
			s.askForCopyLocked()
		}
	}
	s.ring()
}

// unlock releases s.mu, and then flushes the Output.
func (s *Shadow) unlock() {
	out := s.out
	s.mu.Unlock()
	if out != nil {
		out.Flush()
	}
}

// HoldSignals stops or resumes the forwarding of signals to the host. Held signals stay in the
// region's ring.
func (s *Shadow) HoldSignals(yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hold = yes; !yes && !s.closed {
		s.ring()
	}
}

// Close stops serving the shadow, which stays parked.
func (s *Shadow) Close() {
	s.traceMu.Lock() // wait for a Cancel in progress
	defer s.traceMu.Unlock()
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return
	}
	s.closed, s.out = true, nil
	for _, sl := range s.slots {
		sl.unboost()
	}
	if s.guard != nil {
		closeEnds(s.guard.ends)
	}
	close(s.done)
	s.end.Close()
	s.ring()
	s.mu.Unlock()
	s.wg.Wait()
	s.Copies.Close()
	s.stopLooking()
	s.mem.Close()
}

// ring wakes the goroutine in listen.
func (s *Shadow) ring() {
	h := s.Region.Header()
	atomic.AddUint32(&h.Doorbell, 1)
	kern.FutexWake(&h.Doorbell, 1<<30)
}

// Threads lists the shadow's threads.
func (s *Shadow) Threads() []id.HomePID {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []id.HomePID
	for t := range s.slots {
		out = append(out, t)
	}
	return out
}

// Call makes call seq of thread tid, or repeats its answer if the call was already made. With
// restart it continues a call that has returned ERESTART_RESTARTBLOCK (-516). The caller must call
// Output.Flush.
func (s *Shadow) Call(tid id.HomePID, seq id.Seq, req homeproxy.Request, restart bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	sl := s.slots[tid]
	if sl == nil && req.Nr == abi.SysExit {
		return nil // the thread has ended: this request was repeated
	}
	if sl == nil {
		return fmt.Errorf("thread %d of %v is not in its shadow", tid, s.Process)
	}
	first := seq
	seq, req = s.nextWrite(sl, seq, req)
	j := jobOf(first, seq, req)
	if !s.needsJob(sl, j) {
		return nil
	}
	if sl.Epoch == uint64(s.Epoch) && sl.Seq == uint64(seq) {
		s.repeat(sl, j, req)
		return nil
	}
	if !j.owed && s.viewsMemory(tid, req) || limitsMemory(req) || s.signalComesLate(sl, req) {
		s.decline(sl, j, homeproxy.Result{AtHome: true})
		return nil
	}
	s.submit(sl, j, req, func() { s.begin(sl, j, req, restart) })
	return nil
}

// begin plans the new call j, and starts it when its slot is free.
func (s *Shadow) begin(sl *slot, j *job, req homeproxy.Request, restart bool) {
	s.endBoostsForLocked(req)
	s.noteSignalFDLocked(req)
	s.sharesPositionLocked(req.Nr, req.Args)
	j.shares = s.descriptions.age
	const closeRange, unshares = 436, 2
	if req.Nr == closeRange && req.Args[2]&unshares != 0 { // CLOSE_RANGE_UNSHARE splits the table
		s.fdTable = isShared
	}
	j.ask = s.askLocked(sl.tid, req)
	s.plan(sl, j, req, restart)
	switch {
	case slices.ContainsFunc(j.plan.InPlacePages(), func(a mem.Addr) bool { return s.anchorAtLocked(a) != nil }):
		// The guest has mapped other memory over an anchored area. The shadow would write the
		// call's arguments into the anchored memory, so the process must come home.
		s.decline(sl, j, homeproxy.Result{AtHome: true})
	case j.nr == abi.SysRtSigtimedwait:
		s.startSigtimedwaitLocked(sl, j, req)
	default:
		s.push(sl, j)
	}
}

// jobOf returns the job for call seq. first is the serial number of the request that contained the
// call.
func jobOf(first, seq id.Seq, req homeproxy.Request) *job {
	return &job{first: first, seq: seq, nr: req.Nr, args: req.Args, mask: req.Mask, masked: homeproxy.Lookup(req.Nr).NeedsMask(req.Args), more: req.More,
		device: req.Device, room: req.Room, shared: req.Shared, file: req.File, position: req.Position, shares: ^uint64(0), rest: req.Then, started: time.Now(),
		owed: req.Owed && homeproxy.MayOwe(req.Nr)}
}

// repeat answers a repeated request from the slot, now or when the call is done.
func (s *Shadow) repeat(sl *slot, j *job, req homeproxy.Request) {
	// An earlier agent began the call, so there is no job for it. The plan depends on the request
	// alone.
	if homeproxy.Lookup(req.Nr).ByHand || req.Nr == burst.Call {
		s.plan(sl, j, req, false)
		if !sl.hasResult() {
			sl.job = j
			s.ring()
		} else if j.then != nil {
			j.then(s.resultOf(sl))
		} else {
			s.finish(sl, j)
		}
		return
	}
	plan, errno := homeproxy.Lay(req, s.dataAddr(sl), stub.SlotDataSize)
	if errno != 0 {
		s.answer(sl, j, -int64(errno))
		return
	}
	j.plan = plan
	for _, a := range plan.InPlacePages() { // the earlier agent has made them accessible
		s.inPlace[a] = true
	}
	if sl.hasResult() {
		s.finish(sl, j)
		return
	}
	sl.job = j
	s.ring()
}

func (s *Shadow) dataAddr(sl *slot) mem.Addr { return s.Region.SlotAddr(sl.i) + stub.SlotDataOff }

// plan prepares job j. It lays out the call's data in the slot, or chooses a substitute call for
// the shadow.
func (s *Shadow) plan(sl *slot, j *job, req homeproxy.Request, restart bool) {
	if restart && sl.Nest == 0 {
		j.plan = homeproxy.Plan{Nr: abi.SysRestartSyscall}
		return
	}
	switch j.nr {
	case abi.SysRtSigaction:
		s.mirror(sl, j, req)
		return
	case abi.SysMmap:
		s.mapFile(sl, j, req)
		return
	case abi.SysMunmap:
		s.planUnmap(sl, j, req)
		return
	case abi.SysFutex:
		s.planFutex(sl, j, req)
		return
	case abi.SysProcessVMReadv, abi.SysProcessVMWritev:
		j.plan = homeproxy.PermitPlan(req.Args[0], s.dataAddr(sl))
		return
	case burst.Call:
		s.planBurst(sl, j, req)
		return
	case abi.SysExit, abi.SysExitGroup:
		s.exits = s.exits || j.nr == abi.SysExitGroup
		if s.OnExit != nil && len(req.In) == 1 {
			s.OnExit(image.DecodeUsage(req.In[0].Data), uint8(req.Args[0]))
		}
		j.plan = homeproxy.Plan{Nr: j.nr, Args: [6]uint64{req.Args[0]}}
		return
	}
	plan, errno := homeproxy.Lay(req, s.dataAddr(sl), stub.SlotDataSize)
	for _, ip := range plan.InPlace {
		if (mem.Range{Start: ip.Addr.Page(), End: (ip.Addr + mem.Addr(len(ip.Data))).PageUp()}).Overlaps(s.Region.Range()) {
			errno = int(kern.EFAULT)
		}
	}
	if errno != 0 {
		s.fail(sl, j, errno)
		return
	}
	for _, a := range plan.InPlacePages() {
		if !s.inPlace[a] { // the page is inaccessible, even if another thread is about to map it
			s.inPlace[a] = false
			// Memory that the guest has mapped after the move does not exist in the shadow, so mmap
			// creates the page. If the page exists, mmap fails and mprotect makes it accessible.
			j.pre = append(j.pre, stub.Call{Nr: abi.SysMmap, Args: [6]uint64{uint64(a), mem.PageSize, abi.ProtRead | abi.ProtWrite, abi.MapPrivate | abi.MapAnonymous | abi.MapFixedNoReplace, ^uint64(0)}})
			j.pre = append(j.pre, stub.Call{Nr: abi.SysMprotect, Args: [6]uint64{uint64(a), mem.PageSize, abi.ProtRead | abi.ProtWrite}})
		}
	}
	if restart {
		plan = plan.Resume()
	}
	j.plan = plan
}

// fail plans a job that only answers with errno.
func (s *Shadow) fail(sl *slot, j *job, errno int) {
	j.nr, j.plan = abi.SysGetpid, homeproxy.Plan{Nr: abi.SysGetpid}
	j.then = func(int64) { s.answer(sl, j, -int64(errno)) }
}

// mirror applies the guest's new signal action to the shadow, before the host's kernel applies it
// to the guest.
func (s *Shadow) mirror(sl *slot, j *job, req homeproxy.Request) {
	j.plan = homeproxy.Plan{Nr: abi.SysGetpid}
	j.then = func(int64) {
		s.updateIdleMasksLocked()
		s.answer(sl, j, 0)
	}
	sig := int(req.Args[0])
	if len(req.In) != 1 || len(req.In[0].Data) < abi.SigActionSize || sig < 1 || sig > abi.NSig || sig == abi.SIGKILL || sig == abi.SIGSTOP {
		return
	}
	s.actions[sig] = abi.GetSigAction(req.In[0].Data)
	data := s.Region.SlotData(sl.i)
	freeze.ShadowAction(s.Region, sig, s.actions[sig]).Put(data)
	j.plan = homeproxy.Plan{Nr: abi.SysRtSigaction, Args: [6]uint64{uint64(sig), uint64(s.dataAddr(sl)), 0, 8}}
}

// start begins a job in an idle slot.
func (s *Shadow) start(sl *slot, j *job) {
	sl.job = j
	if j.birth != nil {
		s.startBirth(sl, j)
		return
	}
	if j.answer != nil { // as if the stub had made the call
		sl.Ret, sl.Cut = *j.answer, 0
		atomic.StoreUint32(&sl.IsSaved, 0)
		sl.Epoch, sl.Seq = uint64(s.Epoch), uint64(j.seq)
		s.ring()
		return
	}
	if j.seq != 0 && j.touch == nil && !s.allowsJob(j) {
		sl.job = nil
		s.decline(sl, j, homeproxy.Result{AtHome: true})
		return
	}
	sl.saveResult(j)
	if len(j.pre) > 0 {
		s.issue(sl, 0, j.pre[0].Nr, j.pre[0].Args, false, 0)
		return
	}
	if j.touch != nil {
		s.layBurstLocked(sl, j)
	}
	for _, a := range j.plan.InPlacePages() {
		s.inPlace[a] = true
	}
	s.savePagesLocked(j)
	data := s.Region.SlotData(sl.i)
	for _, w := range j.plan.Writes {
		copy(data[w.Off:], w.Data)
	}
	for _, ip := range j.plan.InPlace {
		if _, err := s.mem.WriteAt(ip.Data, int64(ip.Addr)); err != nil {
			s.log.Warn("cannot write the input of a system call into the shadow: the process comes home", "process", s.Process, "at", ip.Addr, "err", err)
			sl.job = nil
			s.decline(sl, j, homeproxy.Result{AtHome: true})
			return
		}
	}
	s.issue(sl, j.seq, uint64(j.plan.Nr), late.In(s.Region).Before(j.lateCall(sl)), j.masked, j.mask)
}

func (j *job) lateCall(sl *slot) late.Call {
	return late.Call{TID: int(sl.tid), Seq: uint64(j.seq), Nr: uint64(j.plan.Nr), Args: j.plan.Args, Owed: j.owed}
}

// listen waits on the futex Header.Doorbell, and reports new signals and results. Signals come
// first: a signal that a call has raised must be pending when the call's result arrives.
func (s *Shadow) listen() {
	defer s.wg.Done()
	h := s.Region.Header()
	var wait kern.Linger
	for {
		bell := atomic.LoadUint32(&h.Doorbell)
		s.mu.Lock()
		if s.closed {
			s.mu.Unlock()
			return
		}
		s.collect()
		s.unlock()
		wait.FutexWait(&h.Doorbell, bell)
	}
}

func (s *Shadow) collect() {
	var ready []*slot
	for _, sl := range s.slots {
		if sl.job != nil && !sl.job.pinned && atomic.LoadUint32(&sl.Done) == atomic.LoadUint32(&sl.Req) {
			ready = append(ready, sl)
		}
	}
	s.Region.OfferSignals(s.takeSignalLocked)
	for _, sl := range ready {
		j := sl.job
		if len(j.pre) > 0 && j.seq != 0 && j.pre[0].Nr == abi.SysMprotect && sl.Ret == -int64(kern.ENOMEM) {
			// A resource limit leaves the shadow no room for an InPlace page.
			j.then = func(int64) { s.decline(sl, j, homeproxy.Result{AtHome: true}) }
		} else if len(j.pre) > 0 {
			j.pre = j.pre[1:]
			s.start(sl, j)
			continue
		}
		sl.job = nil
		if j.then != nil {
			j.then(sl.Ret)
		} else {
			s.finish(sl, j)
		}
		s.sendOutboxLocked()
		s.advance(sl)
	}
}

// finish reports the result of a call, which is in its slot.
func (s *Shadow) finish(sl *slot, j *job) {
	ret := s.resultOf(sl)
	row := homeproxy.Lookup(j.nr)
	var left time.Duration
	if ret == -int64(kern.EINTR) {
		left = s.left(j)
		switch code := row.RestartCode(j.args); {
		// ERESTARTSYS never shows as EINTR here, because the stub's signal handler has SA_RESTART.
		// That handler prevents the restart, returns -ERESTARTSYS itself and sets Cut to CutBefore.
		case sl.Cut == stub.CutAfter && code != -abi.ERestartSys:
			ret = code
		case sl.Cut == 0 && atomic.LoadUint32(&sl.OutLen) == cancelled:
			ret = -abi.ERestartNoHnd // Cancel has interrupted the call, not a signal
		}
	}
	sl.OutLen = 0
	kept := &sl.Saved // a repeated request gets the same answer
	if atomic.LoadUint32(&sl.IsSaved) == 0 {
		kept, sl.Ret, sl.Cut = &sl.Ret, ret, 0
	}
	*kept = ret
	if failure := late.In(s.Region).After(j.lateCall(sl), kept); failure != "" {
		s.log.Warn("a write that the host had answered has failed: the next call on that file returns the error", "process", s.Process, "err", failure)
	}
	ret = *kept
	if ret == -abi.ERestartBlock && j.nr != abi.SysRestartSyscall {
		sl.Nest = j.nr
	}
	data := s.Region.SlotData(sl.i)
	out := j.plan.Collect(ret, func(off, n int) []byte {
		if off < 0 || n < 0 || off+n > len(data) {
			return nil
		}
		return append([]byte(nil), data[off:off+n]...)
	}, func(a mem.Addr, n int) []byte {
		b := make([]byte, n)
		if _, err := s.mem.ReadAt(b, int64(a)); err != nil {
			return nil
		}
		return b
	})
	res := homeproxy.Result{Ret: ret, Out: out, Regular: row.AsksRegular(j.args, ret, j.more) && s.regular(int(int32(j.args[0])))}
	if res.Kept = s.endLocked(sl, j.seq, res); s.goesOn(sl, j, ret) {
		return
	}
	res.Vouch = s.vouchLocked(j, ret, out)
	s.checkNewLocked(sl.tid, j.nr, ret)
	s.sharesPositionLocked(j.nr, j.args)
	if j.nr == abi.SysSetrlimit || j.nr == abi.SysPrlimit {
		s.limits.Add(1)
	}
	if s.out == nil {
		return // the result stays in the slot
	}
	if s.OnChange != nil && ret >= 0 && row.LooksAfter(j.args) {
		s.OnChange()
	}
	if s.Amend != nil {
		s.Amend(j.nr, j.args, ret, out)
	}
	res.View, res.Out = s.viewOf(sl.tid, row, j, ret, out)
	res.File, res.Position = s.fileOfLocked(sl.tid, j, ret)
	res.Left, res.Took, res.Homeward = left, time.Since(j.started), s.outdated() || j.short
	res.Device, res.Room = s.deviceOfLocked(j, ret), s.roomOfLocked(sl.tid, j, ret)
	s.out.Result(sl.tid, j.seq, res)
}

// hasResult reports whether the guest's last call in sl has ended. The slot may already be running
// one of the agent's own calls.
func (sl *slot) hasResult() bool {
	return atomic.LoadUint32(&sl.IsSaved) != 0 || atomic.LoadUint32(&sl.Done) == atomic.LoadUint32(&sl.Req)
}

// resultOf returns the result of the guest's last call in a slot.
func (s *Shadow) resultOf(sl *slot) int64 {
	if atomic.LoadUint32(&sl.IsSaved) != 0 { // an earlier agent died during one of its own calls
		return sl.Saved
	}
	return sl.Ret
}

func (s *Shadow) answer(sl *slot, j *job, ret int64) {
	s.resultLocked(sl, j.seq, homeproxy.Result{Ret: ret})
}

// regular reports whether a descriptor of the shadow is a regular file.
func (s *Shadow) regular(fd int) bool {
	st, err := os.Stat(fmt.Sprintf("/proc/%d/fd/%d", s.PID, fd))
	return err == nil && st.Mode().IsRegular()
}

// watch reports the end of the process and, at most 100 ms late, that it was stopped or continued.
func (s *Shadow) watch() {
	defer s.pidfd.Close()
	defer s.stat.Close()
	defer s.enlist()()
	ended := make(chan struct{})
	go func() { s.awaitEnd(); close(ended) }()
	buf := make([]byte, statSize)
	for {
		select {
		case <-s.done:
			<-ended // awaitEnd uses s.pidfd, so wait before closing it
			return
		case <-ended:
			s.mu.Lock()
			s.ended = true
			s.writeLeftLocked()
			if s.out != nil && !s.closed {
				s.out.Ended()
			}
			s.unlock()
			poke(s.stir.owner)
			return
		case <-s.stir.watch:
		}
		// The state is read and reported under s.mu. So a SIGCONT that is recorded after the read
		// also reaches the host after the report.
		s.mu.Lock()
		s.tellStopLocked(buf)
		if s.fds != 0 && s.out != nil && !s.hold && s.pending() {
			s.out.Pends()
		}
		s.stir.restless.Store(s.checkBoostsLocked(time.Now()) || s.fds != 0 || s.bound().Freezer.IsSilent())
		s.unlock()
	}
}

// HasEnded reports whether the end of the process was noticed.
func (s *Shadow) HasEnded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ended
}

// IsStopped reports whether a signal has stopped the process, or its control group has frozen it.
func (s *Shadow) IsStopped() bool { return s.isStopped(make([]byte, statSize)) }

// isStopped reads /proc/PID/stat into buf, which has statSize bytes.
func (s *Shadow) isStopped(buf []byte) bool {
	if s.IsFrozen() {
		return true
	}
	n, _ := s.stat.ReadAt(buf, 0) // nothing if the process has ended
	st, err := procfs.ParseStat(buf[:n])
	return err == nil && st.State == 'T'
}

// statSize is more than the 52 fields of /proc/PID/stat need.
const statSize = 1200

// ErrBusy says that every thread of the shadow is in a call, or that the shadow is stopped.
var ErrBusy = errors.New("the shadow is in a call or stopped")

// left returns the remaining socket timeout of the interrupted call j, or 0 if the socket has no
// timeout.
func (s *Shadow) left(j *job) time.Duration {
	form := abi.TimeoutOf(uint64(j.nr))
	fd := int(int32(uint32(j.args[0])))
	if form != abi.TimeoutReceive && form != abi.TimeoutSend {
		return 0
	}
	d := freeze.SocketTimeout(s.PID, s.pidfd, fd, form == abi.TimeoutSend)
	if d == 0 {
		return 0
	}
	return max(d-time.Since(j.started), time.Microsecond)
}
