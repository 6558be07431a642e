package restart

import (
	"cmp"
	"fmt"
	"os"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
	"mosix/migrator/thaw"
)

// build creates the processes, and gives them their memory, descriptors and all else. They stay stopped.
func (t *tree) build() error {
	if err := t.create(); err != nil {
		return err
	}
	if err := t.fill(); err != nil {
		return err
	}
	ours := map[image.Object]int{}
	for i, o := range t.job.Objects {
		ours[o.ID()] = t.objects[i]
	}
	err := t.eachLiving(func(m *thaw.Successor, p *checkpoint.Process) error { return t.placeFiles(m.P, p) })
	if err != nil {
		return err
	}
	for i, dir := range t.dirs {
		if now, err := os.Stat(procfs.Default.Path(t.members[i].P.PID, "cwd")); dir != nil && (err != nil || len(t.lesser) > 0 && !os.SameFile(now, dir)) {
			return fmt.Errorf("%s was replaced during the restart", t.path(t.job.Processes[i].Directory))
		}
	}
	if err := cmp.Or(t.seal(), t.armTimerFDs()); err != nil {
		return err
	}
	return t.eachLiving(func(m *thaw.Successor, p *checkpoint.Process) error {
		if err := setAttributes(m, p); err != nil {
			return err
		}
		if err := m.Restore(t.job.Monotonic, t.childrenOf(p), func(o image.Object) string { return pathOf(ours[o]) }); err != nil {
			return err
		}
		if t.rehearsal || t.Rehomed { // first, because its own rights may hide the process
			if err := cmp.Or(t.setSignalOwners(m.P, p), t.compare(m.P, p)); err != nil {
				return err
			}
		}
		return cmp.Or(t.setTimers(m.P, p), setLimits(m.P.PID, m.Image.Limits), t.grant.giveAll(m.Threads, p), t.restrain(m.Threads, p),
			t.setSignalOwners(m.P, p), t.listenAgain(m.P.Leader(), p))
	})
}

// finish takes the locks and robust mutexes, which the original of a rehomed job has until its end. It then removes the regions.
func (t *tree) finish() error {
	err := t.eachLiving(func(m *thaw.Successor, p *checkpoint.Process) error {
		if err := t.takeLocks(m.P, p); err != nil {
			return err
		}
		if !t.rehearsal {
			if err := m.Register(); err != nil {
				return err
			}
		}
		return m.Finish()
	})
	if err != nil {
		return err
	}
	return t.finishParent()
}

func (t *tree) eachLiving(do func(*thaw.Successor, *checkpoint.Process) error) error {
	for i, m := range t.members {
		if p := &t.job.Processes[i]; p.Zombie == nil {
			if err := do(m, p); err != nil {
				return fmt.Errorf("process %d: %w", p.PID, err)
			}
		}
	}
	return nil
}

// childrenOf returns the CPU time that the children of p had used at the checkpoint.
func (t *tree) childrenOf(p *checkpoint.Process) thaw.Children {
	c := thaw.Children{Gone: p.Reaped, Each: map[int]image.Usage{}}
	for _, x := range t.job.Processes[1:] {
		switch {
		case x.Parent == checkpoint.None || &t.job.Processes[x.Parent] != p:
		case x.Zombie == nil:
			c.Each[int(x.PID)] = x.Image.Away.Plus(x.Reaped)
		case x.Reaped.Run > 0: // format 1 lacks it
			c.Each[int(x.PID)] = x.Reaped
		}
	}
	return c
}

// placeFiles gives a process its descriptors and its working directory, and closes all else that it has inherited.
func (t *tree) placeFiles(p *tracer.Process, saved *checkpoint.Process) error {
	calls := []stub.Call{tracer.NewCall(abi.SysCloseRange, 0, uint64(t.base-1), 0)}
	for _, fd := range saved.FDs {
		calls = append(calls, dup(uint64(t.base+firstFD+fd.File), fd))
	}
	calls = append(calls, tracer.NewCall(abi.SysCloseRange, uint64(t.base), 1<<31, 0), tracer.NewCall(abi.SysChdir, put(p, text(t.path(saved.Directory)))))
	if _, err := p.Leader().MustBatch("its descriptors and its directory", calls); err != nil {
		return err
	}
	return cmp.Or(t.openPidFDs(p.Leader(), saved), t.watch(p, saved))
}

// takeLocks takes the locks of a process again. It must not close a descriptor afterwards.
func (t *tree) takeLocks(p *tracer.Process, saved *checkpoint.Process) error {
	const setOFD = 37
	for _, fd := range saved.FDs {
		for _, l := range fd.Locks {
			lock, how := syscall.Flock_t{Type: syscall.F_RDLCK, Start: l.Start, Len: l.Length}, uint64(syscall.LOCK_SH)
			if l.Write {
				lock.Type, how = syscall.F_WRLCK, syscall.LOCK_EX
			}
			call := map[string]stub.Call{
				"FLOCK":  tracer.NewCall(syscall.SYS_FLOCK, uint64(fd.N), how|syscall.LOCK_NB),
				"POSIX":  tracer.NewCall(syscall.SYS_FCNTL, uint64(fd.N), syscall.F_SETLK, put(p, lock)),
				"OFDLCK": tracer.NewCall(syscall.SYS_FCNTL, uint64(fd.N), setOFD, put(p, lock)),
			}[l.Kind]
			if call.Nr == 0 {
				return fmt.Errorf("it has a lock of the unknown kind %q", l.Kind)
			}
			if t.rehearsal { // the original has the lock
				continue
			}
			if ret, err := p.Leader().Call(call.Nr, call.Args[:]...); err != nil || ret < 0 {
				return cmp.Or(err, fmt.Errorf("cannot lock %s again; does another process have the lock? (%w)", t.path(t.job.Files[fd.File].Path), kern.Errno(-ret)))
			}
		}
	}
	return nil
}

// setAttributes restores what a move leaves in the shadow.
func setAttributes(m *thaw.Successor, p *checkpoint.Process) error {
	const setSubreaper = 36
	for i, th := range m.Threads {
		calls := []stub.Call{tracer.NewCall(syscall.SYS_PERSONALITY, uint64(p.Personality))}
		if i == 0 {
			calls = append(calls, tracer.NewCall(syscall.SYS_UMASK, uint64(p.Umask)))
		}
		if i == 0 && p.Subreaper {
			calls = append(calls, tracer.NewCall(abi.SysPrctl, setSubreaper, 1))
		}
		if _, err := th.MustBatch("its attributes", calls); err != nil {
			return err
		}
		_ = syscall.Setpriority(syscall.PRIO_PROCESS, th.TID, p.Nice) // only root can lower the value
	}
	if p.OOMScore != 0 {
		_ = os.WriteFile(procfs.Default.Path(m.P.PID, "oom_score_adj"), fmt.Append(nil, p.OOMScore), 0) // likewise
	}
	if p.CoreFilter != "" {
		_ = os.WriteFile(procfs.Default.Path(m.P.PID, "coredump_filter"), []byte("0x"+p.CoreFilter), 0) // a kernel without core files lacks it
	}
	return nil
}

// loginUID returns the loginuid that p should have, or nil. The job's user may have another number on this machine.
func (t *tree) loginUID(p *checkpoint.Process) *uint32 {
	if p.LoginUID != nil && *p.LoginUID == t.grant.firstUID() && !t.grant.isRoot() {
		return &t.grant.own.UID.Real
	}
	return p.LoginUID
}

// setLoginUID gives a new process its loginuid, before it has threads. The kernel allows that to root, and outside
// of a login. warnOfProcess reports a failure.
func (t *tree) setLoginUID(l *tracer.Thread, saved *checkpoint.Process) error {
	uid := t.loginUID(saved)
	if uid == nil || t.hasLoginUID(saved, l.TID) || t.Rehomed && *uid != t.grant.own.UID.Real {
		return nil
	}
	fd, err := l.Call(syscall.SYS_OPEN, put(l.Proc, text("/proc/self/loginuid")), syscall.O_WRONLY)
	if err != nil || fd < 0 {
		return err
	}
	digits := fmt.Append(nil, *uid)
	_, err = l.Batch([]stub.Call{tracer.NewCall(syscall.SYS_WRITE, uint64(fd), put(l.Proc, digits), uint64(len(digits))), tracer.NewCall(abi.SysClose, uint64(fd))})
	return err
}

// hasLoginUID reports whether process pid has the loginuid of p, if that had one.
func (t *tree) hasLoginUID(p *checkpoint.Process, pid int) bool {
	want, now := t.loginUID(p), checkpoint.LoginUIDOf(pid)
	return want == nil || now != nil && *now == *want
}

// restrain restores p.Threads. It follows the change of IDs, which clears the signal for the parent's death.
func (t *tree) restrain(threads []*tracer.Thread, p *checkpoint.Process) error {
	for i, saved := range p.Threads {
		err := saved.Give(threads[i])
		if err == nil && t.rehearsal {
			err = saved.Compare(threads[i])
		}
		if err == nil && saved.MemoryPolicy != 0 { // the call fails on a machine without these nodes
			_, err = threads[i].Call(syscall.SYS_SET_MEMPOLICY, uint64(saved.MemoryPolicy), put(threads[i].Proc, saved.Nodes), 65)
		}
		if err != nil {
			return err
		}
		if priority := (kern.Priority{Nice: saved.Nice, Policy: saved.Policy, IO: saved.IO}); priority != (kern.Priority{}) {
			_ = kern.SetPriority(threads[i].TID, priority) // it fails if the thread has a lower one already
		}
	}
	return nil
}

// setTimers starts the timers of a process again. A new process numbers its POSIX timers from 0.
func (t *tree) setTimers(p *tracer.Process, saved *checkpoint.Process) (err error) {
	call := func(what string, nr uint64, args ...uint64) {
		if err == nil {
			_, err = p.Leader().MustCall(what, nr, args...)
		}
	}
	next := 0
	for _, x := range saved.Timers {
		const eventSize = 64 // struct sigevent
		if x.Clock < 0 {     // the CPU time of a task
			x.Clock = ^int(t.number(id.HomePID(^(x.Clock>>3))))<<3 | x.Clock&7
		}
		for ; next <= x.ID && err == nil; next++ {
			at := put(p, x.Value, [eventSize/4 - 2]int32{int32(x.Signal), int32(x.Notify), int32(t.number(x.Thread))})
			if call("timer_create", syscall.SYS_TIMER_CREATE, uint64(x.Clock), at, at+eventSize); next < x.ID {
				call("timer_delete", syscall.SYS_TIMER_DELETE, uint64(next))
			}
		}
		var flags uint64
		if due, ok := t.dueTime(x.Clock, int64(x.Left[2]*1e9+x.Left[3])); ok && x.Left[0]|x.Left[1] != 0 {
			flags, x.Left[2], x.Left[3] = absolute, uint64(due/1e9), uint64(due%1e9)
		}
		call("timer_settime", syscall.SYS_TIMER_SETTIME, uint64(x.ID), flags, put(p, x.Left), 0)
	}
	call("setitimer", abi.SysSetitimer, 0, put(p, saved.Alarm), 0)
	return err
}

// setLimits gives a process its resource limits, as far as those of this user allow.
func setLimits(pid int, limits [16][2]uint64) error {
	have, err := procfs.Default.Limits(pid)
	for what, l := range limits {
		hard := min(l[1], have[what].Hard)
		err = cmp.Or(err, kern.SetLimit(pid, what, min(l[0], hard), hard))
	}
	return err
}
