// Package redirect gives running processes other files in place of their standard streams or their terminal.
// Its one invariant: a process opens each file itself, so it gets none that it could not have opened.
package redirect

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/shelljob"
)

// ErrRefused means that no process was touched.
var ErrRefused = errors.New("the process keeps its files")

// Options are what Do needs from the agent.
type Options struct {
	Code   *stub.Code
	Log    *slog.Logger
	Asker  eligible.Asker
	Client int // the PID of the asker's mosixctl
	// Keep brings a process home, and keeps the balancer from it until release is called.
	Keep func(id.Process) (release func(), err error)
}

// Do carries out req for the job of process root. It returns those that it has changed.
func Do(o Options, root id.Process, req api.RedirectRequest) (pids []id.HomePID, err error) {
	if slices.ContainsFunc(append(req.Streams[:], []byte(req.Terminal)), func(path []byte) bool { return len(path) >= syscall.PathMax }) {
		return nil, syscall.ENAMETOOLONG
	}
	if err := o.check(int(root.PID)); err != nil {
		return nil, err
	}
	if procfs.Default.Descends(o.Client, int(root.PID)) && req.Terminal != "" {
		return nil, fmt.Errorf("%w: this mosixctl is one of its processes", ErrRefused)
	}
	roots := shelljob.Roots(int(root.PID), o.Client)
	var held []*ferry.Holder
	var releases []func()
	defer func() {
		for _, release := range releases {
			release()
		}
	}()
	err = tracer.Run(func() (err error) {
		defer func() {
			for _, h := range held {
				err = errors.Join(err, h.Release())
				h.P.Close()
			}
		}()
		for todo := slices.Clone(roots); len(todo) > 0; todo = todo[1:] { // each stops before its children are listed
			st, _ := procfs.Default.Stat(todo[0])
			if todo[0] == o.Client || len(held) > 0 && (st.State == 0 || st.State == 'Z') {
				continue
			}
			release, err := o.Keep(id.Process{Home: root.Home, PID: id.HomePID(todo[0]), Start: st.Start})
			if err != nil {
				return err
			}
			releases = append(releases, release)
			h, err := o.hold(todo[0])
			if err != nil && (len(held) == 0 || !tracer.IsKilled(todo[0])) {
				return err
			} else if err == nil {
				held, todo = append(held, h), append(todo, procfs.Default.AllChildren(todo[0])...)
			}
		}
		pids, err = apply(held, roots, int(root.PID), req)
		return err
	})
	return pids, err
}

func (o Options) check(pid int) error {
	rs, err := eligible.Rights(procfs.Default, pid, o.Asker)
	if len(rs) > 0 {
		return fmt.Errorf("%w: %v", ErrRefused, rs)
	}
	return err
}

// hold stops a process, if the asker may trace it.
func (o Options) hold(pid int) (*ferry.Holder, error) {
	if err := o.check(pid); err != nil {
		return nil, err
	}
	h, err := ferry.NewHolder(pid, o.Code, o.Log.With("pid", pid))
	if err != nil {
		return nil, err
	}
	if _, err = h.StopLeader(); err == nil {
		err = cmp.Or(h.Stop(), o.check(pid))
	}
	if err == nil {
		err = h.P.ReopenMemory() // it may have executed another program before the stop
	}
	if err == nil {
		err = h.Plant(0)
	}
	if err != nil {
		_ = h.Release()
		h.P.Close()
		return nil, err
	}
	return h, nil
}

// apply changes the stopped processes of the job with these roots. The user has named the process named.
func apply(held []*ferry.Holder, roots []int, named int, req api.RedirectRequest) (pids []id.HomePID, err error) {
	plans, terminal := make([][]change, len(held)), shelljob.TerminalOf(roots)
	for i, h := range held {
		if plans[i] = planTerminal(terminal, h.P.PID, req); len(plans[i]) > 0 {
			if err := linger(h.P, plans[i][0].fds[0]); err != nil {
				return nil, fmt.Errorf("keep the terminal of process %d open: %w", h.P.PID, err)
			}
		}
	}
	first := slices.IndexFunc(plans, func(c []change) bool { return len(c) > 0 })
	if req.Terminal != "" && first < 0 {
		return nil, fmt.Errorf("%w: it has no terminal; mosixctl redirect can give it one", ErrRefused)
	}
	for i := 0; i < len(held) && first < 0; i++ {
		plans[i] = planStreams(named, held[i].P.PID, req)
	}
	var modes *kern.Modes
	if st, _ := procfs.Default.Stat(named); req.Terminal != "" && st.Foreground == st.Group { // otherwise the modes are those of a shell
		_ = withCopy(held[first].P, plans[first][0].fds[0], func(f *os.File) (err error) { modes, err = kern.TerminalModes(f); return err }) // it may have hung up
	}
	for i, h := range held {
		if err := replace(h.P, plans[i], req.NoHangup); err != nil {
			return pids, fmt.Errorf("process %d: %w", h.P.PID, err)
		}
		if len(plans[i]) > 0 || req.NoHangup {
			pids = append(pids, id.HomePID(h.P.PID))
		}
	}
	if modes != nil {
		_ = withCopy(held[first].P, plans[first][0].fds[0], modes.Set) // the program then has the usual modes
	}
	return pids, nil
}

func withCopy(p *tracer.Process, fd int, do func(*os.File) error) error {
	f, err := kern.PidfdGetfd(p.Pidfd, fd, "terminal")
	if err != nil {
		return err
	}
	defer f.Close()
	return do(f)
}

// replace makes the changes in a stopped process.
func replace(p *tracer.Process, changes []change, noHangup bool) error {
	l, at := p.Leader(), uint64(p.Region.Addr(stub.ScratchOff))
	for i, c := range changes {
		if err := replaceOne(l, c); err != nil && i > 0 {
			return fmt.Errorf("open %s: %w; its descriptor %d already leads to %s, so repeat the command with all streams", c.path, err, changes[i-1].fds[0], changes[i-1].path)
		} else if err != nil {
			return fmt.Errorf("open %s: %w", c.path, err)
		}
	}
	if !noHangup {
		return nil
	}
	abi.SigAction{Handler: abi.SigIgn}.Put(p.Region.Scratch())
	_, err := l.MustCall("rt_sigaction", abi.SysRtSigaction, uint64(syscall.SIGHUP), at, 0, 8)
	return err
}

func replaceOne(l *tracer.Thread, c change) error {
	const atCWD = ^uint64(99)
	g := l.Proc.Region
	copy(g.Scratch(), append(bytes.Clone(c.path), 0))
	defer l.Return()
	fd, err := l.Borrow("open", abi.SysOpenat, atCWD, uint64(g.Addr(stub.ScratchOff)), c.flags|syscall.O_NONBLOCK|syscall.O_NOCTTY|syscall.O_CLOEXEC, 0o666)
	if errno, ok := errors.AsType[kern.Errno](err); ok {
		return errno
	} else if err != nil {
		return err
	}
	calls := []stub.Call{tracer.NewCall(syscall.SYS_FCNTL, fd, syscall.F_SETFL, c.flags&(syscall.O_APPEND|syscall.O_NONBLOCK))}
	for _, n := range c.fds {
		if uint64(n) == fd {
			return fmt.Errorf("its descriptor %d is closed", n)
		}
		info, _ := procfs.Default.FDInfo(l.Proc.PID, n) // zero if it is closed
		calls = append(calls, tracer.NewCall(syscall.SYS_DUP3, fd, uint64(n), info.Flags&syscall.O_CLOEXEC))
	}
	return rewatch(l, c.fds, func() error { _, err := l.MustBatch("dup3", calls); return err })
}

// rewatch calls swap, and moves the epoll entries of fds to their new files. epoll refuses a file that never waits.
func rewatch(l *tracer.Thread, fds []int, swap func() error) error {
	g, removed := l.Proc.Region, map[int][]procfs.EpollWatch{}
	all, err := procfs.Default.FDNumbers(l.Proc.PID)
	for _, epoll := range all {
		info, _ := procfs.Default.FDInfo(l.Proc.PID, epoll) // zero if it was killed
		for _, w := range info.Watches {
			if !slices.Contains(fds, w.FD) {
				continue
			}
			if ret, err := l.Call(syscall.SYS_EPOLL_CTL, uint64(epoll), syscall.EPOLL_CTL_DEL, uint64(w.FD)); err == nil && ret == 0 {
				removed[epoll] = append(removed[epoll], w)
			}
		}
	}
	err = cmp.Or(err, swap())
	for epoll, watches := range removed {
		for _, w := range watches {
			binary.LittleEndian.PutUint32(g.Scratch(), w.Events)
			binary.LittleEndian.PutUint64(g.Scratch()[4:], w.Data)
			_, failed := l.Call(syscall.SYS_EPOLL_CTL, uint64(epoll), syscall.EPOLL_CTL_ADD, uint64(w.FD), uint64(g.Addr(stub.ScratchOff)))
			err = cmp.Or(err, failed)
		}
	}
	return err
}
