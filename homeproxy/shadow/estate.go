package shadow

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"syscall"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// estate is the held output of a process that was killed. No takeover can follow, so the agent writes it all. It
// stops at the first call that it cannot make: the process then seems to have been killed before that call.
type estate struct {
	outlets
	pid     int
	calls   []ledger.Entry
	relays  map[ledger.File]*relay
	stalled map[ledger.File]bool // the end does not wait for these relays
	idle    map[ledger.File]chan struct{}
	latch   tracer.Zombie
	log     *slog.Logger
}

// estateTime is how long a parent waits at most for the held output of its child. A file server can hang.
const estateTime = 30 * time.Second

// estateLocked takes all from s that the held calls need.
func (s *Shadow) estateLocked() *estate {
	k := &s.kernel
	x := &estate{outlets: k.outlets, pid: s.PID, relays: k.relays, stalled: map[ledger.File]bool{}, idle: map[ledger.File]chan struct{}{},
		latch: s.latch.zombie, log: s.log.With("process", s.Process)}
	k.outlets, k.relays, s.latch.zombie = newOutlets(), nil, 0
	k.UseReserve()
	for f := range x.relays {
		x.stalled[f] = true
	}
	calls, begun := s.machine.Ended()
	if x.latch == 0 && s.latch.failures < latchTries && len(calls) > 0 {
		x.log.Info("the held calls of a killed process are dropped, because its parent has seen the end", "calls", len(calls))
		return x
	}
	if begun && len(calls) > 0 && len(calls[0].Data) > 0 && calls[0].IsOutput() {
		first := &calls[0]
		n, ok := s.written.since()
		if !ok || n > len(first.Data) || n%len(first.Data) != 0 && len(s.slots) > 1 { // other threads write too
			return x
		}
		first.Data, first.N = first.Data[n:], first.N+int64(n)
	}
	x.calls = calls
	return x
}

// settle makes the calls, and then lets the parent see the end.
func (x *estate) settle() {
	defer x.latch.Reap()
	late := kern.InTime(estateTime, func() {
		defer x.release()
		var err error
		if x.latch != 0 && len(x.files) > 0 {
			err = asOwner(x.pid, x.makeCalls)
		} else {
			err = x.makeCalls()
		}
		if err != nil {
			x.log.Warn("the last output of a killed process is missing", "err", err)
		}
	})
	if late != nil {
		x.log.Warn("the last output of a killed process comes after its end", "err", late)
	}
}

func (x *estate) release() {
	x.closeAll()
	for _, r := range x.relays {
		r.close()
	}
}

// asOwner calls do with the rights for files that process pid has.
func asOwner(pid int, do func() error) error {
	st, err := procfs.Default.Status(pid)
	if err != nil {
		return err
	}
	return kern.AsUser(st.UID.FS, st.GID.FS, st.Groups, do)
}

var errNoOutlet = errors.New("the agent has no copy of its descriptor")

func (x *estate) makeCalls() error {
	for _, e := range x.calls {
		var err error
		switch {
		case e.NeedsReader():
			err = x.send(e)
		case e.IsOutput(), e.Nr == abi.SysLseek:
			err = x.change(e)
		case e.Nr == abi.SysClose:
			x.close(e, false)
		}
		if err != nil {
			return fmt.Errorf("descriptor %d: %w", e.FD, err)
		}
	}
	return nil
}

// send writes to a pipe or a terminal, and waits for that unless the reader has stalled.
func (x *estate) send(e ledger.Entry) error {
	if x.relays[e.File] == nil {
		if x.channels[e.File] == nil {
			return errNoOutlet
		}
		idle := make(chan struct{}, 1)
		x.relays[e.File], x.idle[e.File] = &relay{f: x.channels[e.File], idle: func() { poke(idle) }}, idle
		delete(x.channels, e.File)
	}
	r := x.relays[e.File]
	r.write(e.Data)
	for !x.stalled[e.File] {
		select {
		case <-x.idle[e.File]:
			return nil
		case <-time.After(homeend.StallTime):
			x.stalled[e.File] = !kern.TakesOutput(r.f)
		}
	}
	return nil
}

// change makes a call on a regular file.
func (x *estate) change(e ledger.Entry) (err error) {
	key := outletKey{e.FD, e.File}
	f := x.files[key]
	switch {
	case x.latch == 0:
		return errors.New("its parent has seen its end, because it may create no further thread")
	case x.losesLock:
		return errors.New("its end has released a POSIX lock, which may guard the file")
	case f.File == nil, f.served && e.Nr != abi.SysWrite:
		return errNoOutlet
	case f.served: // only appends are held there
		opened, err := os.OpenFile(ownPath(f.File), os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return err
		}
		f.Close()
		f = outlet{File: opened}
		x.files[key] = f
	}
	switch e.Nr {
	case abi.SysWrite:
		_, err = f.Write(e.Data)
	case abi.SysPwrite64: // os.File.WriteAt refuses O_APPEND
		var n int
		n, err = syscall.Pwrite(int(f.Fd()), e.Data, e.N)
		if err == nil && n < len(e.Data) {
			err = io.ErrShortWrite
		}
	case abi.SysFtruncate:
		err = f.Truncate(e.N)
	case abi.SysLseek:
		_, err = f.Seek(e.N, io.SeekStart)
	}
	return err
}

// writeMark tells how much of a held write the shadow has made when SIGKILL keeps it from storing the result.
type writeMark struct {
	io    *os.File // /proc/PID/io
	at    uint64   // its count of written bytes before that write
	known bool
}

func (w *writeMark) set(pid int) {
	if w.io == nil {
		w.io, _ = os.Open(procfs.Default.Path(pid, "io")) // the count stays unknown
	}
	w.at, w.known = w.count()
}

// since returns how many bytes the process has written since set.
func (w *writeMark) since() (n int, ok bool) {
	now, ok := w.count()
	return int(now - w.at), ok && w.known && now >= w.at
}

func (w *writeMark) count() (uint64, bool) {
	if w.io == nil {
		return 0, false
	}
	var text [512]byte
	n, err := syscall.Pread(int(w.io.Fd()), text[:], 0)
	if err != nil {
		return 0, false
	}
	counts, err := procfs.ParseIO(text[:n])
	return counts.Written, err == nil
}

func (w *writeMark) close() {
	if w.io != nil {
		w.io.Close()
	}
}
