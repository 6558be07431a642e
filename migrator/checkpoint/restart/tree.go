package restart

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/keeper"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// tree creates the processes of a job. Their ancestor is the parent, a tiny program that reaps them. All
// methods run on one thread of tracer.Run.
type tree struct {
	*files
	job                 *checkpoint.Job
	ownPIDs             bool  // the parent is PID 1 of a new namespace
	lostRaces           int   // see mostRaces
	ownClocks, ownUsers bool  // the job has a time namespace, and a user namespace
	byOpener            bool  // it gets all namespaces but the last from a keeper.Opener
	noOpener            error // why an earlier try with byOpener has failed
	mayLeap             bool  // the clocks get no namespace only because they are ahead
	code                *stub.Code

	parent  *tracer.Process
	reap    mem.Addr
	status  *os.File                  // gets the wait status of the first process
	members []*thaw.Successor         // by the index in Job.Processes
	base    int                       // the first descriptor that a new process inherits
	filled  int                       // how many members have their memory
	numbers map[id.HomePID]id.HomePID // the PIDs of a rehearsal without a PID namespace
}

// number returns the PID that a task of the job has now.
func (t *tree) number(saved id.HomePID) id.HomePID { return cmp.Or(t.numbers[saved], saved) }

// The new processes inherit these descriptors, counted from tree.base. files.opened, objects and readOnly follow.
const (
	programFD = iota
	statusFD
	firstFD
)

var errTaken = errors.New("the job cannot get its PIDs")

const parentName = "mosix-restart"

const traceOptions = kern.OptTraceClone | kern.OptTraceFork | kern.OptExitKill

// shifts returns what the clocks of the job get added. They never go back, as those of a machine do at a reboot. Nor
// do they advance by more than the time that has passed, as on a machine with a longer uptime. A rehearsal
// shifts them if it can, as a restart after a reboot does.
func (t *tree) shifts() (monotonic, boottime int64) {
	passed := max(0, time.Since(time.UnixMilli(t.job.SavedUnixMS))) + time.Second
	shift := func(saved, now int64) int64 {
		if t.rehearsal && t.mayLeap {
			return 0
		}
		if !t.rehearsal && now >= saved && (t.mayLeap || now-saved <= int64(passed)) {
			return 0
		}
		return saved - now
	}
	return shift(t.job.Monotonic, kern.Now(kern.ClockMonotonic)), shift(t.job.Boottime, kern.Now(kern.ClockBoottime))
}

// leadsSession reports whether p gets its own session again. A command stays in that of a terminal.
func (t *tree) leadsSession(p *checkpoint.Process) bool {
	self, _ := procfs.Default.Stat(os.Getpid())
	return p.Session && (p.Parent != checkpoint.None || t.Detach || self.TTY == 0)
}

// create creates all processes and threads, each with its number. They stay stopped.
func (t *tree) create() error {
	if err := t.startParent(); err != nil {
		return err
	}
	for i := range t.job.Processes {
		if err := t.fork(i); err != nil {
			return fmt.Errorf("create process %d: %w", t.job.Processes[i].PID, err)
		}
	}
	for _, leaders := range []bool{true, false} {
		for i, p := range t.job.Processes {
			if p.Group == checkpoint.None || (p.Group == i) != leaders || t.leadsSession(&p) {
				continue
			}
			if _, err := t.members[i].P.Leader().MustCall("setpgid", syscall.SYS_SETPGID, 0, uint64(t.number(t.job.Processes[p.Group].PID))); err != nil {
				return err
			}
		}
	}
	for i, p := range t.job.Processes {
		if p.Zombie != nil {
			if err := t.grant.give(t.members[i].P.Leader(), t.grant.of(&p, 0)); err != nil {
				return err
			}
			if err := end(t.members[i].P, syscall.WaitStatus(*p.Zombie)); err != nil {
				return err
			}
		}
		if (p.Zombie != nil || p.Continued) && p.Parent != checkpoint.None { // the image has the signal if it was pending
			if _, _, err := t.members[p.Parent].P.Leader().TakeSignal(abi.SIGCHLD); err != nil {
				return err
			}
		}
	}
	return nil
}

// startParent starts the parent, in the namespaces that the job needs.
func (t *tree) startParent() error {
	t.code = stub.Load()
	program, reap, err := keeper.Parent(t.code)
	if err != nil {
		return err
	}
	defer program.Close()
	report := t.Status
	if report == nil {
		if t.status, report, err = os.Pipe(); err != nil {
			return err
		}
		defer report.Close()
	}
	t.reap, t.base = reap, 3
	for _, p := range t.job.Processes {
		for _, fd := range p.FDs {
			t.base = max(t.base, fd.N+1)
		}
	}
	fds := append(slices.Repeat([]uintptr{^uintptr(0)}, t.base), program.Fd(), report.Fd())
	for _, fd := range slices.Concat(t.opened, t.objects, t.readOnly) {
		fds = append(fds, uintptr(fd))
	}
	monotonic, boottime := t.shifts()
	t.ownClocks = monotonic != 0 || boottime != 0
	own, _ := procfs.Default.ClockOffsets(os.Getpid()) // zero outside of a time namespace
	monotonic, boottime = monotonic+int64(own.Monotonic), boottime+int64(own.Boottime)
	var pid int
	if t.byOpener = t.byOpener && os.Geteuid() != 0 && (t.ownPIDs || t.ownClocks); t.byOpener {
		pid, err = t.startByOpener(fds, monotonic, boottime)
	} else {
		pid, err = t.startDirectly(fds)
	}
	if err == nil {
		err = t.holdParent(pid, monotonic, boottime)
	}
	if err != nil && (t.ownPIDs || t.ownClocks) {
		return fmt.Errorf("%w: %w", cmp.Or(t.noOpener, errNoNamespace), err)
	}
	return err
}

// startDirectly returns the PID of the new parent.
func (t *tree) startDirectly(fds []uintptr) (int, error) {
	sys := &syscall.SysProcAttr{Setsid: t.Detach}
	if t.ownPIDs {
		sys.Cloneflags = syscall.CLONE_NEWPID | syscall.CLONE_NEWNS
	}
	if t.ownUsers = os.Geteuid() != 0 && (t.ownPIDs || t.ownClocks); t.ownUsers {
		sys.Cloneflags, sys.AmbientCaps = sys.Cloneflags|syscall.CLONE_NEWUSER, []uintptr{capSysAdmin, capSysTime, capSetPCap}
		sys.UidMappings = []syscall.SysProcIDMap{{ContainerID: os.Geteuid(), HostID: os.Geteuid(), Size: 1}}
		sys.GidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getegid(), HostID: os.Getegid(), Size: 1}}
	}
	return syscall.ForkExec(pathOf(t.base+programFD), []string{parentName}, &syscall.ProcAttr{Files: fds, Sys: sys})
}

// holdParent stops the parent, and prepares the namespaces of its children.
func (t *tree) holdParent(pid int, monotonic, boottime int64) (err error) {
	if t.parent, err = tracer.Open(pid, t.code); err != nil {
		return err
	}
	t.parent.Options, t.parent.SameFilter = traceOptions, true
	t.parent.SetSyscall(keeper.SyscallAt(t.code))
	l, err := t.parent.Seize(pid)
	if err == nil {
		err = t.parent.ReopenMemory()
	}
	if err != nil {
		return err
	}
	limits, err := procfs.Default.Limits(pid)
	files := limits[syscall.RLIMIT_NOFILE].Hard
	if err := cmp.Or(err, l.SetMask(^uint64(0)), kern.SetLimit(pid, syscall.RLIMIT_NOFILE, files, files), t.parent.Plant(l, keeper.Base, 0)); err != nil {
		return err
	}
	if t.grant.isRoot() && t.grant.firstUID() != 0 { // the job of a user must not possess root's keys
		const joinSessionKeyring = 1
		if _, err := l.Call(syscall.SYS_KEYCTL, joinSessionKeyring, 0); err != nil { // the call fails where there are no keyrings
			return err
		}
	}
	at := put(t.parent, []byte(parentName+"\x00\x00\x00/\x00/proc\x00proc\x00"))
	calls := []stub.Call{tracer.NewCall(abi.SysPrctl, abi.PrSetName, at)}
	if t.ownPIDs && !t.byOpener {
		calls = append(calls, tracer.NewCall(abi.SysMount, 0, at+16, 0, syscall.MS_REC|syscall.MS_SLAVE, 0),
			tracer.NewCall(abi.SysMount, at+24, at+18, at+24, syscall.MS_NOSUID|syscall.MS_NODEV|syscall.MS_NOEXEC, 0))
	}
	if _, err := l.MustBatch("the mounts of a namespace", calls); err != nil || !t.ownClocks || t.byOpener {
		return err
	}
	return thaw.SetChildrensClocks(l, monotonic, boottime)
}

// put copies fixed-size values into the scratch memory of p, and returns its address.
func put(p *tracer.Process, values ...any) uint64 {
	b := p.Region.Scratch()
	for _, v := range values {
		n, _ := binary.Encode(b, binary.LittleEndian, v) // a path that does not fit leaves the memory as it is
		b = b[n:]
	}
	return uint64(p.Region.Addr(stub.ScratchOff))
}

// text returns s as a C string. The kernel refuses a path that is as long as the limit.
func text(s string) []byte { return append([]byte(s[:min(len(s), syscall.PathMax)]), 0) }

// fork creates process i with its threads.
func (t *tree) fork(i int) error {
	saved, parent := &t.job.Processes[i], t.parent
	if saved.Parent != checkpoint.None {
		parent = t.members[saved.Parent].P
	}
	m := &thaw.Successor{Image: saved.Image.Process, Inherited: t.heritage(i)}
	if len(m.Inherited) > 0 && saved.Parent >= t.filled {
		if err := t.fill(); err != nil {
			return err
		}
	}
	t.members = append(t.members, m)
	err := t.clone(parent, saved.PID, 0, func(pid int) (err error) {
		if m.P, err = tracer.Open(pid, t.code); err == nil {
			m.P.Options, m.P.SameFilter, m.P.Region = traceOptions, true, parent.Region // it shares that until execve
			_, err = m.P.Adopt(pid)
		}
		return err
	})
	if err != nil {
		return err
	}
	p, l := m.P, m.P.Leader()
	if len(m.Inherited) > 0 {
		p.Region, err = t.attach(parent.Region)
	} else if err = t.exec(l, saved); err == nil {
		err = p.Plant(l, freeze.FreeBase(saved.Areas(), 0), 0)
	}
	if err != nil {
		return err
	}
	if t.leadsSession(saved) {
		if _, err := l.MustCall("setsid", syscall.SYS_SETSID); err != nil {
			return err
		}
	}
	if err := t.setLoginUID(l, saved); err != nil {
		return err
	}
	if saved.Continued {
		if err := stopAndContinue(l, t.number(saved.PID)); err != nil {
			return err
		}
	}
	m.Threads = []*tracer.Thread{l}
	for _, tid := range saved.TIDs()[1:] {
		const thread = abi.CloneVM | abi.CloneFS | abi.CloneFiles | abi.CloneSighand | abi.CloneThread | abi.CloneSysvsem
		err = cmp.Or(err, t.clone(p, tid, thread, func(tid int) error {
			th, err := p.Adopt(tid)
			m.Threads = append(m.Threads, th)
			return err
		}))
	}
	return err
}

// stopAndContinue lets wait with WCONTINUED report a new process. pid is the number that the process sees.
func stopAndContinue(l *tracer.Thread, pid id.HomePID) error {
	_, err := l.MustBatch("a stop and its end", []stub.Call{
		tracer.NewCall(syscall.SYS_KILL, uint64(pid), abi.SIGSTOP), tracer.NewCall(syscall.SYS_KILL, uint64(pid), uint64(syscall.SIGCONT))})
	if err == nil {
		_, _, err = l.TakeSignal(int(syscall.SIGCONT))
	}
	return err
}

// attach maps a region once more, for a child that keeps it. Only one of its processes runs at a time.
func (t *tree) attach(g *region.Region) (*region.Region, error) {
	f, err := os.OpenFile(pathOf(int(g.File.Fd())), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return region.Attach(f, t.code)
}

// clone makes p create a task with the number want, and passes the number that this process sees to adopt.
func (t *tree) clone(p *tracer.Process, want id.HomePID, flags uint64, adopt func(int) error) error {
	got, err := t.cloneAs(p, want, flags)
	if err == nil && got > 0 {
		err = adopt(p.NewTask)
	}
	switch {
	case err != nil || got == int64(want):
		return err
	case got > 0 && t.ownPIDs:
		return fmt.Errorf("%w: the agent has not set the next PID of the job's namespace", errNoNamespace)
	case got > 0 && t.rehearsal:
		t.numbers[want] = id.HomePID(got)
		return nil
	case !t.ownPIDs && !t.rehearsal:
		return errTaken
	}
	return fmt.Errorf("clone3 with PID %d: %w; see kernel.pid_max and ulimit -u", want, kern.Errno(-got))
}

// cloneAs asks for the number want in the way that the rights of p allow. It returns the result of clone3.
func (t *tree) cloneAs(p *tracer.Process, want id.HomePID, flags uint64) (int64, error) {
	switch {
	case t.ownPIDs && t.byOpener:
		if _, err := t.Agent.NextPID(t.parent.PID, want); err != nil {
			return 0, fmt.Errorf("%w: %w", errNoNamespace, err)
		}
	case !t.ownPIDs && !t.grant.isRoot():
		kern.SpareThreads()
		was, err := t.Agent.NextPID(0, want)
		if err != nil {
			return 0, fmt.Errorf("%w: %w", errTaken, err)
		}
		defer func() { _, _ = t.Agent.NextPID(0, was) }() // or other programs would take the next numbers of the job
	default:
		got, err := clone3(p, want, flags)
		// The kernel checks the right to set_tid before it finds that the original has the number.
		takenByOriginal := t.rehearsal && !t.ownPIDs && got == -int64(syscall.EEXIST)
		if !takenByOriginal {
			return got, err
		}
	}
	return clone3(p, 0, flags)
}

// clone3 makes p execute that call, and returns its result. If setTID is 0, the kernel chooses the number.
func clone3(p *tracer.Process, setTID id.HomePID, flags uint64) (int64, error) {
	const size = 88
	at := put(p)
	args := [size / 8]uint64{0: flags} // struct clone_args
	if flags == 0 {
		args[4] = abi.SIGCHLD
	}
	if setTID != 0 {
		args[8], args[9] = at+size, 1
	}
	put(p, args, uint32(setTID))
	out, err := p.Leader().Batch([]stub.Call{tracer.NewCall(abi.SysClone3, at, size)})
	if err != nil {
		return 0, err
	}
	return out[0], nil
}

// exec gives a new process its program, so that /proc/PID/exe is right.
func (t *tree) exec(l *tracer.Thread, saved *checkpoint.Process) (err error) {
	p, ret, done := l.Proc, int64(0), false
	for _, path := range append(t.programs(saved), pathOf(t.base+programFD)) {
		const atCWD = ^uint64(99)
		at := put(p)
		put(p, [2]uint64{at + 16}, text(path))
		if ret, done, err = l.Exec(atCWD, at+16, at, at+8, 0); err != nil {
			return err
		} else if done {
			return p.ReopenMemory()
		}
	}
	return fmt.Errorf("execve: %w", kern.Errno(-ret))
}

// programs returns the paths of the installed program of p and of the saved one, unless they would give it rights.
func (t *tree) programs(p *checkpoint.Process) (paths []string) {
	if p.Zombie != nil {
		return nil
	}
	plain := func(st os.FileInfo, err error) bool {
		return err == nil && st.Mode()&(os.ModeSetuid|os.ModeSetgid) == 0
	}
	var inode uint64
	i := slices.IndexFunc(t.job.Objects, func(o checkpoint.Object) bool { return string(o.Path) == p.Image.Exe })
	if i >= 0 {
		inode = t.job.Objects[i].Inode
	}
	if path := t.path(checkpoint.Text(strings.TrimSuffix(p.Image.Exe, " (deleted)"))); plain(t.statPath(path, 0, inode)) {
		paths = append(paths, path)
	}
	if i >= 0 && plain(os.Stat(pathOf(t.objects[i]))) {
		paths = append(paths, pathOf(t.base+firstFD+len(t.opened)+i))
	}
	return paths
}

// end makes a new process a zombie with this status.
func end(p *tracer.Process, status syscall.WaitStatus) error {
	l := p.Leader()
	l.Regs.SetCall(abi.SysExitGroup, uint64(status.ExitStatus()))
	l.Regs.RIP, l.Mask = uint64(p.Region.At(p.Code.At.Single)), 0
	if status.Signaled() {
		_, err := l.MustBatch("the default action of a signal", []stub.Call{tracer.NewCall(abi.SysPrctl, syscall.PR_SET_DUMPABLE, 0)})
		_, _ = l.Call(abi.SysRtSigaction, uint64(status.Signal()), put(p, [4]uint64{}), 0, 8) // fails for SIGKILL
		if err = cmp.Or(err, syscall.Kill(p.PID, status.Signal())); err != nil {
			return err
		}
	}
	if err := l.Release(); err != nil {
		_, _, _ = kern.Wait(p.PID, 0) // SIGKILL has ended it while it was traced
	}
	_, err := kern.PidfdWait(p.Pidfd, time.Minute)
	return err
}

// finishParent prepares the parent to reap the job. It stays stopped.
func (t *tree) finishParent() error {
	l := t.parent.Leader()
	report := uint64(t.base + statusFD)
	calls := []stub.Call{tracer.NewCall(abi.SysCloseRange, 0, report-1, 0), tracer.NewCall(abi.SysCloseRange, report+1, 1<<31, 0)}
	if t.ownUsers { // drop the capabilities that the new user namespace has given it
		at := put(t.parent, capsetArgs(checkpoint.Caps{}))
		calls = append(calls, tracer.NewCall(syscall.SYS_CAPSET, at, at+8))
	}
	if _, err := l.MustBatch("the parent's last calls", calls); err != nil {
		return err
	}
	g := t.parent.Region
	defer g.Close()
	if err := t.parent.Uproot(l); err != nil {
		return err
	}
	l.Regs.RIP, l.Regs.OrigRAX, l.Regs.R12, l.Regs.R13 = uint64(t.reap), abi.NoCall, uint64(t.job.Processes[0].PID), report
	return nil
}

// run lets the job run. The children begin first, so that none is still traced when its parent signals it.
func (t *tree) run() error {
	err := t.parent.Leader().Release()
	for i, m := range t.members { // before any process runs, whose SIGCONT this would undo
		if p := &t.job.Processes[i]; t.staysStopped(p) {
			err = cmp.Or(err, syscall.Kill(m.P.PID, stopSignal(p, m.P.PID)))
		}
	}
	for i, m := range slices.Backward(t.members) {
		p := &t.job.Processes[i]
		if e := m.P.ReleaseAll(); !errors.Is(e, tracer.ErrGone) { // its first thread may end it at once
			err = cmp.Or(err, e)
		}
		if t.staysStopped(p) && p.StopSeen {
			err = cmp.Or(err, takeStop(t.members[p.Parent].P.Leader(), m.P.PID, p.PID))
		}
	}
	return err
}

// takeStop makes a parent wait for the stop of a child, so that its program is not told again. It gives up after a
// second, because another process of the job may have continued the child.
func takeStop(parent *tracer.Thread, child int, inner id.HomePID) error {
	const byPID = 1
	tids, _ := procfs.Default.Tasks(child) // empty if it has ended
	runs := func(tid int) bool { st, err := procfs.Default.Stat(tid); return err == nil && st.State != 'T' }
	for began := time.Now(); slices.ContainsFunc(tids, runs) && time.Since(began) < time.Second; {
		time.Sleep(time.Millisecond)
	}
	_, err := parent.Call(syscall.SYS_WAITID, byPID, uint64(inner), 0, syscall.WSTOPPED|syscall.WNOHANG, 0)
	return err
}

// staysStopped reports whether p is stopped again. If the whole job was stopped, as by Ctrl-Z, the user wants it to run now.
func (t *tree) staysStopped(p *checkpoint.Process) bool {
	return p.Zombie == nil && p.Image.Stopped && !t.job.Processes[0].Image.Stopped && p.Parent != checkpoint.None
}

// stopSignal returns the signal that has stopped p, if that also stops its new process pid.
func stopSignal(p *checkpoint.Process, pid int) syscall.Signal {
	sig := syscall.Signal(p.StopSignal)
	if sig < syscall.SIGTSTP || sig > syscall.SIGTTOU || p.Image.Actions[sig].Handler != abi.SigDfl || p.Image.Threads[0].Mask&abi.SigBit(int(sig)) != 0 ||
		mayBeOrphaned(pid) {
		return syscall.SIGSTOP
	}
	return sig
}

// mayBeOrphaned reports whether the group of a process may lack a parent in another group of its session. The kernel
// drops SIGTSTP for such a group.
func mayBeOrphaned(pid int) bool {
	own, err := procfs.Default.Stat(pid)
	ancestor := own
	for err == nil && ancestor.Group == own.Group && ancestor.PPID > 1 {
		ancestor, err = procfs.Default.Stat(ancestor.PPID)
	}
	return err != nil || ancestor.Group == own.Group || ancestor.Session != own.Session
}

// close ends the tracing. If failed is true, it first kills all processes.
func (t *tree) close(failed bool) {
	all := []*tracer.Process{t.parent}
	for _, m := range t.members {
		all = append(all, m.P)
	}
	for _, p := range slices.Backward(all) {
		if p == nil {
			continue
		}
		if failed && len(p.Held()) > 0 {
			_ = syscall.Kill(p.PID, syscall.SIGKILL) // the PID of a traced process is not reused
			p.AwaitEnd()
		}
		if failed && p.Region != nil {
			defer p.Region.Close()
		}
		p.Close()
	}
	if failed {
		t.status.Close() // may be nil
	}
}
