package restart

import (
	"cmp"
	"math"
	"os"
	"slices"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
)

// makers returns a descriptor for each row of checkpoint.Kinds whose files have no path.
var makers = map[checkpoint.Kind]func(*files, *checkpoint.File) (int, error){
	checkpoint.Standard:  (*files).stream,
	checkpoint.Unnamed:   (*files).unnamed,
	checkpoint.FIFO:      (*files).pipeEnd,
	checkpoint.PipeEnd:   (*files).pipeEnd,
	checkpoint.SocketEnd: (*files).socket,
	checkpoint.Endpoint:  (*files).socket,
	checkpoint.EventFD:   func(f *files, x *checkpoint.File) (int, error) { return f.own(kern.Eventfd(x.Value, x.Ref == 1)) },
	checkpoint.SignalFD:  func(f *files, x *checkpoint.File) (int, error) { return f.own(kern.Signalfd(x.Value)) },
	checkpoint.TimerFD:   func(f *files, x *checkpoint.File) (int, error) { return f.own(kern.Timerfd(f.r.TimerFDs[x.Ref].Clock)) },
	checkpoint.Epoll: func(f *files, _ *checkpoint.File) (int, error) {
		return f.own(syscall.EpollCreate1(syscall.EPOLL_CLOEXEC))
	},
	checkpoint.PidFD:   func(f *files, _ *checkpoint.File) (int, error) { return f.own(kern.Eventfd(0, false)) }, // until openPidFDs
	checkpoint.IOUring: func(f *files, x *checkpoint.File) (int, error) { return f.own(kern.NewRing(&f.r.Rings[x.Ref])) },
}

// again returns a new open file description of fd.
func (f *files) again(fd, flags int) (int, error) {
	return f.own(syscall.Open(pathOf(fd), flags&(syscall.O_ACCMODE|syscall.O_SYNC|oPath)|syscall.O_NONBLOCK|syscall.O_NOCTTY|syscall.O_CLOEXEC, 0))
}

// pipeEnd uses the descriptions of pipe(2) where the job did. F_GETFL shows O_LARGEFILE for all others.
func (f *files) pipeEnd(x *checkpoint.File) (int, error) {
	key := [2]int{f.pipes[x.Ref], x.Flags & (syscall.O_ACCMODE | checkpoint.OLargefile)}
	end, ok := f.pipeEnds[key]
	if !ok {
		return f.again(f.pipes[x.Ref], x.Flags)
	}
	delete(f.pipeEnds, key)
	return f.own(end, nil)
}

func (f *files) socket(x *checkpoint.File) (int, error) { return f.sockets[x.Ref], nil }

// unnamed uses the description of memfd_create once. While any other can write, execve refuses the file.
func (f *files) unnamed(x *checkpoint.File) (int, error) {
	fd := f.objects[x.Ref]
	nameless := f.r.Objects[x.Ref].IsMemfd() || x.Flags&checkpoint.OTmpfile != 0 // a removed file must not get O_TMPFILE
	if nameless && x.Flags&(syscall.O_ACCMODE|syscall.O_SYNC) == syscall.O_RDWR && !slices.Contains(f.opened, fd) {
		return fd, nil
	}
	return f.again(fd, x.Flags)
}

// stream returns one of Options.Streams. epoll refuses /dev/null, so a job that watches its input gets one that stays silent.
func (f *files) stream(x *checkpoint.File) (int, error) {
	if x.Path == checkpoint.OwnTerminal && !f.Detach {
		if fd, err := f.own(syscall.Open(checkpoint.OwnTerminal, syscall.O_RDWR|syscall.O_CLOEXEC|x.Flags&syscall.O_NONBLOCK, 0)); err == nil { // a service has none
			return fd, nil
		}
	}
	s := f.Streams[x.Ref]
	st, err := s.Stat()
	if null, _ := os.Stat(os.DevNull); err == nil && x.Ref == 0 && os.SameFile(st, null) && f.isWatched(x) { // nil is no file
		return f.own(silentPipe())
	}
	if x.Flags&syscall.O_NONBLOCK != 0 && kern.IsTerminal(s) { // the caller's shell must not get this flag
		if fd, err := f.again(int(s.Fd()), syscall.O_RDWR); err == nil { // fails after su
			return fd, nil
		}
	}
	return int(s.Fd()), err
}

func (f *files) isWatched(x *checkpoint.File) bool {
	for i := range f.r.Processes {
		p := &f.r.Processes[i]
		for _, epoll := range p.FDs {
			if slices.ContainsFunc(epoll.Watches, func(w checkpoint.Watch) bool { return f.fileOf(p, w.FD) == x }) {
				return true
			}
		}
	}
	return false
}

// fileOf returns the file of descriptor n of p, or an empty one.
func (f *files) fileOf(p *checkpoint.Process, n int) *checkpoint.File {
	if i, ok := slices.BinarySearchFunc(p.FDs, n, func(fd checkpoint.FD, n int) int { return fd.N - n }); ok {
		return &f.r.Files[p.FDs[i].File]
	}
	return &checkpoint.File{}
}

const absolute = 1 // TIMER_ABSTIME and TFD_TIMER_ABSTIME

// dueTime returns when a timer expires that had left ns at the checkpoint, if its clock has counted the pause. An
// absolute or a periodic timer must keep in step with that clock. A relative timeout does not count the pause.
func (t *tree) dueTime(clock int, left int64) (due int64, ok bool) {
	saved, ok := map[int]int64{kern.ClockMonotonic: t.job.Monotonic, kern.ClockBoottime: t.job.Boottime}[clock]
	return saved + left + int64(t.job.FrozenMS*1e6), ok && left > 0 && left < 1<<61 && !t.ownClocks // the agent has read it during the freeze
}

// armTimerFDs must follow the start of the job's clocks, or a timer would expire early.
func (t *tree) armTimerFDs() (err error) {
	for i, x := range t.job.Files {
		if x.Kind == checkpoint.TimerFD {
			c := t.countdown(t.job.TimerFDs[x.Ref])
			err = cmp.Or(err, kern.SetTimerfd(t.opened[i], c.Flags, c.Left, c.Interval, c.Ticks))
		}
	}
	return err
}

// alarmClocks has the clocks behind CLOCK_REALTIME_ALARM and CLOCK_BOOTTIME_ALARM, which cannot be read without an RTC.
var alarmClocks = map[int]int{8: kern.ClockRealtime, 9: kern.ClockBoottime}

// countdown returns the arguments of timerfd_settime for a saved timer. It keeps the flags, which fdinfo shows.
func (t *tree) countdown(c checkpoint.Countdown) checkpoint.Countdown {
	if c.IsDate() || c.Left == 0 {
		return c
	}
	clock := c.Clock
	if plain, ok := alarmClocks[clock]; ok {
		clock = plain
	}
	now := kern.Now(clock)
	if due, ok := t.dueTime(c.Clock, c.Left); ok && (c.IsAbsolute() || c.Interval > 0) {
		c.Left = min(c.Left, due-now)
	}
	switch {
	case c.Flags&absolute != 0:
		c.Left = now + min(c.Left, math.MaxInt64-now)
	case c.Left <= 0 && c.Interval > 0:
		missed := -c.Left/c.Interval + 1
		c.Ticks += uint64(missed)
		c.Left += missed * c.Interval
	}
	return c
}

// openPidFDs gives a process its pidfds, now that all processes exist.
func (t *tree) openPidFDs(l *tracer.Thread, saved *checkpoint.Process) error {
	const pidfdOpen = 434
	for _, fd := range saved.FDs {
		if x := t.job.Files[fd.File]; x.Kind == checkpoint.PidFD {
			n, err := l.MustCall("pidfd_open", pidfdOpen, uint64(t.number(t.job.Processes[x.Ref].PID)), uint64(x.Flags&syscall.O_NONBLOCK))
			if err == nil {
				_, err = l.MustBatch("a pidfd", []stub.Call{dup(uint64(n), fd), tracer.NewCall(abi.SysClose, uint64(n))})
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func dup(from uint64, to checkpoint.FD) stub.Call {
	c := tracer.NewCall(syscall.SYS_DUP3, from, uint64(to.N))
	if to.CloseOnExec {
		c.Args[2] = syscall.O_CLOEXEC
	}
	return c
}

// watch fills the epoll instances of a process. Output that has become a file never waits, and needs no entry.
func (t *tree) watch(p *tracer.Process, saved *checkpoint.Process) error {
	for _, fd := range saved.FDs {
		for _, w := range fd.Watches {
			ret, err := p.Leader().Call(syscall.SYS_EPOLL_CTL, uint64(fd.N), syscall.EPOLL_CTL_ADD, uint64(w.FD), put(p, w.Events, w.Data))
			x := t.fileOf(saved, w.FD)
			if output := x.Kind == checkpoint.Standard && x.Ref > 0; err != nil || ret < 0 && !(output && ret == -int64(syscall.EPERM)) {
				return cmp.Or(err, os.NewSyscallError("epoll_ctl", kern.Errno(-ret)))
			}
		}
	}
	return nil
}

// setSignalOwners must follow the change of IDs: the kernel sends these signals with the rights of the caller.
func (t *tree) setSignalOwners(p *tracer.Process, saved *checkpoint.Process) error {
	for _, fd := range saved.FDs {
		if o := fd.Owner; o != nil {
			fcntl := func(command, arg uint64) stub.Call {
				return tracer.NewCall(syscall.SYS_FCNTL, uint64(fd.N), command, arg)
			}
			if _, err := p.Leader().MustBatch("the owner of a descriptor", []stub.Call{fcntl(syscall.F_SETOWN_EX, put(p, o.Type, int32(t.number(o.PID)))),
				fcntl(syscall.F_SETSIG, uint64(o.Signal)), fcntl(syscall.F_SETFL, uint64(t.job.Files[fd.File].Flags))}); err != nil {
				return err
			}
		}
	}
	return nil
}

// listenAgain must follow the change of IDs too. SO_PEERCRED shows a client who has last called listen.
func (t *tree) listenAgain(l *tracer.Thread, saved *checkpoint.Process) (err error) {
	for _, fd := range saved.FDs {
		if x := t.job.Files[fd.File]; x.Kind == checkpoint.Endpoint && t.job.Sockets[x.Ref].Backlog > 0 && !t.rehearsal && err == nil {
			_, err = l.MustCall("listen", syscall.SYS_LISTEN, uint64(fd.N), uint64(t.job.Sockets[x.Ref].Backlog))
		}
	}
	return err
}
