package freeze

import (
	"encoding/binary"
	"errors"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// Waits holds the system calls with a timeout in which threads sleep, by TID. A stop ends such
// calls with EINTR, and the agent restarts them with the remaining time.
type Waits map[int]wait

type wait struct {
	procfs.Call
	until  int64  // deadline on this node's CLOCK_MONOTONIC, in ns
	yields uint64 // procfs.Sleep.Yields of the thread in this wait
	same   bool   // set by Confirm
}

// Waiting returns the waits of the threads tids. Call it before stopping them, because the kernel
// shows the time slept only while a thread sleeps. If that time is unknown, the wait restarts with
// its full timeout, so it may end late but never early.
func Waiting(p *tracer.Process, tids []int) Waits {
	out := Waits{}
	for _, tid := range tids {
		if !mayTimeOut(p, tid) {
			continue
		}
		sleep, err := procfs.Default.Sleep(p.PID, tid)
		c, in, err2 := tracer.InCall(p.PID, tid)
		if err != nil || err2 != nil || !in {
			continue
		}
		if c.NR == abi.SysRestartSyscall && Sleeping(p.PID, []int{tid})[tid] == abi.SysFutex {
			c.NR = abi.SysFutex
		}
		w := wait{Call: c, yields: sleep.Yields}
		d, ok := timeout(p, c)
		if !ok {
			continue
		}
		slept := sleptFor(p.PID, tid, sleep)
		if again, err := procfs.Default.Sleep(p.PID, tid); err != nil || again != sleep {
			continue // the thread has run, and may now be in another wait
		}
		w.until = kern.Now(kern.ClockMonotonic) + int64(d-slept)
		if until, ok := tracer.Shortened(tid, c, sleep); ok {
			w.until = until
		}
		out[tid] = w
	}
	return out
}

// mayTimeOut is a quick test of whether a thread may sleep in a call with a timeout.
func mayTimeOut(p *tracer.Process, tid int) bool {
	c, in, _ := tracer.InCall(p.PID, tid) // in is false after an error
	_, timed := timeout(p, c)
	return in && (timed || c.NR == abi.SysRestartSyscall)
}

// timeout returns the timeout of a system call; ok is false if it has none.
func timeout(p *tracer.Process, c procfs.Call) (d time.Duration, ok bool) {
	at := mem.Addr(0)
	if timedFutex(c) {
		at = mem.Addr(c.Args[3])
	}
	switch form := abi.TimeoutOf(c.NR); form {
	case abi.TimeoutMillis:
		ms := int32(uint32(c.Args[3]))
		return time.Duration(ms) * time.Millisecond, ms >= 0
	case abi.TimeoutThird:
		at = mem.Addr(c.Args[2])
	case abi.TimeoutFourth:
		at = mem.Addr(c.Args[3])
	case abi.TimeoutFifth:
		at = mem.Addr(c.Args[4])
	case abi.TimeoutReceive, abi.TimeoutSend:
		fd := int(int32(uint32(c.Args[0])))
		d = SocketTimeout(p.PID, p.Pidfd, fd, form == abi.TimeoutSend)
		return d, d > 0
	}
	var b [16]byte
	if at == 0 {
		return 0, false
	}
	if n, err := p.ReadMemory(at, b[:]); err != nil || n != len(b) {
		return 0, false
	}
	sec, ns := binary.LittleEndian.Uint64(b[:]), binary.LittleEndian.Uint64(b[8:])
	return time.Duration(sec)*time.Second + time.Duration(ns), sec < 1<<32 && ns < 1e9
}

// SocketTimeout returns the timeout of descriptor fd of a process: SO_SNDTIMEO if sends is set,
// otherwise SO_RCVTIMEO. It returns 0 if there is none, or if the descriptor is not a socket.
func SocketTimeout(pid int, pidfd *os.File, fd int, sends bool) time.Duration {
	if to, err := procfs.Default.Link(pid, "fd", strconv.Itoa(fd)); err != nil || !strings.HasPrefix(to, "socket:") {
		return 0
	}
	s, err := kern.PidfdGetfd(pidfd, fd, "socket")
	if err != nil {
		return 0
	}
	defer s.Close()
	receive, send, _ := kern.SocketTimeouts(s) // both are 0 after an error
	if sends {
		return send
	}
	return receive
}

// sleptFor returns how long a thread has slept, or 0 if the kernel does not show it.
func sleptFor(pid, tid int, sleep procfs.Sleep) (d time.Duration) {
	st, err := procfs.Default.TaskStat(pid, tid)
	if sleep.Began == 0 || err != nil {
		return 0
	}
	// tracer.Run provides a thread that ends afterwards, so it may be pinned to a processor.
	_ = tracer.Run(func() error {
		if err := kern.Pin(0, st.Processor); err != nil {
			// The scheduler's clock may differ between processors: it omits time that a hypervisor
			// has taken.
			return err
		}
		time.Sleep(time.Microsecond) // the kernel then records when this thread begins to run
		if now, err := procfs.Default.Sleep(os.Getpid(), syscall.Gettid()); err == nil {
			d = max(now.Began-sleep.Began, 0)
		}
		return nil
	})
	return d
}

// Mend makes stopped threads restart the system calls that our stop has ended with EINTR, unless a
// signal handler runs. So the program does not see this error, whether the process moves or stays.
// A wait that Confirm has not found in waits began after Waiting was called, so nearly all of its time
// remains. If waits is nil, every wait restarts with its full timeout.
func Mend(p *tracer.Process, waits Waits) {
	now := kern.Now(kern.ClockMonotonic)
	for _, t := range p.Held() {
		t.ShowRestart()
		if int64(t.Regs.RAX) != -int64(kern.EINTR) || t.Regs.OrigRAX == abi.NoCall || abi.TimeoutOf(t.Regs.OrigRAX) == abi.TimeoutNone {
			continue
		}
		t.Regs.RAX = restartNoHand
		c := procfs.Call{NR: t.Regs.OrigRAX, Args: t.Regs.Args()}
		if w, ok := waits[t.TID]; ok && w.same && w.Call == c {
			t.Until = w.until
		} else if d, ok := timeout(p, c); ok && waits != nil {
			t.Until = now + int64(d)
		}
	}
}

// Deadlines gives a deadline to each FUTEX_WAIT with a relative timeout that the stop has
// interrupted. Only this node's kernel knows the remaining time of such a wait. offset is the
// CLOCK_MONOTONIC of the process minus that of this node, in ns.
func Deadlines(p *tracer.Process, waits Waits, offset int64) (err error) {
	const brief = 20 * time.Millisecond // a move takes as long, so such a wait may start again
	now := kern.Now(kern.ClockMonotonic)
	for _, t := range p.Held() {
		w, c := waits[t.TID], procfs.Call{NR: abi.SysFutex, Args: t.Regs.Args()}
		continued := t.Regs.OrigRAX == abi.SysRestartSyscall && w.Call == c
		if t.Regs.RAX != restartBlock || t.Regs.OrigRAX != abi.SysFutex && !continued {
			continue
		}
		d, ok := timeout(p, c)
		if !ok || d <= brief {
			continue
		}
		if w.Call != c || !w.same {
			w.until = now + int64(d)
		}
		err = errors.Join(err, t.WaitUntil(w.until+offset))
	}
	return err
}

// Confirm must be called right after the stop, before any call is injected. It finds the threads
// that have not woken since Waiting. The others may be in a later wait with the same arguments.
func (waits Waits) Confirm(p *tracer.Process) {
	for tid, w := range waits {
		s, err := procfs.Default.Sleep(p.PID, tid)
		w.same = err == nil && s.Yields <= w.yields+1 // the stop itself is one
		waits[tid] = w
	}
}

// WaitsForATime reports whether a thread sleeps in FUTEX_WAIT with a timeout.
func WaitsForATime(pid, tid int) bool {
	c, in, _ := tracer.InCall(pid, tid)
	return in && timedFutex(c)
}

func timedFutex(c procfs.Call) bool {
	const private = 128
	return c.NR == abi.SysFutex && uint32(c.Args[1])&^private == 0 && c.Args[3] != 0
}

// Again lets the system calls that Mend has marked continue on this node, with their remaining
// time.
func Again(p *tracer.Process) (first error) {
	now := kern.Now(kern.ClockMonotonic)
	for _, t := range p.Held() {
		if err := t.Again(now); err != nil && first == nil {
			first = err
		}
	}
	return first
}

const restartSys, restartNoInt, restartNoHand, restartBlock = ^uint64(abi.ERestartSys - 1), ^uint64(abi.ERestartNoInt - 1), ^uint64(abi.ERestartNoHnd - 1), ^uint64(abi.ERestartBlock - 1)
