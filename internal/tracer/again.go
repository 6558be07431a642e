package tracer

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Again makes the held thread restart the timed call that a stop has interrupted, with the time
// that remains until t.Until. now is the current time by the clock of t.Until. If Again fails, the
// call restarts with its full timeout.
// The new timeout replaces an argument in a register, which a C function need not preserve. A
// timespec in the program's memory must not change. So the new timespec is written to unused bytes
// at the end of the vDSO, where the kernel reads it when the call begins.
func (t *Thread) Again(now int64) error {
	r := &t.Regs
	form := abi.TimeoutOf(r.OrigRAX)
	if form == abi.TimeoutNone || t.Until == 0 && int64(r.RAX) != -abi.ERestartBlock {
		return nil
	}
	r.RAX = ^uint64(abi.ERestartNoHnd - 1)
	if t.Until == 0 { // an agent has died with the deadline
		return nil
	}
	left := max(t.Until-now, 0)
	var arg *uint64
	switch form {
	case abi.TimeoutMillis:
		r.R10 = uint64((left + 999999) / 1000000)
		t.rememberDeadline(nil)
		return nil
	case abi.TimeoutThird:
		arg = &r.RDX
	case abi.TimeoutFourth:
		arg = &r.R10
	case abi.TimeoutFifth:
		arg = &r.R8
	case abi.TimeoutReceive, abi.TimeoutSend:
		return t.shortenSocket(time.Duration(left), form == abi.TimeoutSend)
	default:
		return nil
	}
	at, err := t.Proc.timespecAt(t.TID)
	if err != nil {
		return err
	}
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], uint64(left/1e9))
	binary.LittleEndian.PutUint64(b[8:], uint64(left%1e9))
	if _, err := t.Proc.WriteMemory(at, b[:]); err != nil {
		return fmt.Errorf("shorten the wait of thread %d: %w", t.TID, err)
	}
	*arg = uint64(at)
	t.rememberDeadline(nil)
	return nil
}

// shortenSocket shortens SO_RCVTIMEO or SO_SNDTIMEO of the socket on which the thread waits, until
// the call has restarted. The kernel reads the timeout only at the start of a call.
func (t *Thread) shortenSocket(left time.Duration, send bool) error {
	fd := int(int32(uint32(t.Regs.RDI)))
	key := socketTimeout{fd, send}
	if h := t.Proc.shortSockets[key]; h != nil { // another thread waits for the same socket
		if err := h.set(left); err != nil {
			return err
		}
		t.rememberDeadline(h.sameCall(t.Proc.PID, fd))
		return nil
	}
	s, err := kern.PidfdGetfd(t.Proc.Pidfd, fd, "socket")
	if err != nil {
		return fmt.Errorf("shorten the wait of thread %d: %w", t.TID, err)
	}
	h := &shortSocket{socket: s, send: send}
	if h.whole, err = h.get(); err == nil && h.whole > 0 {
		err = h.set(left)
	}
	if err != nil || h.whole == 0 {
		s.Close()
		return err
	}
	if t.Proc.shortSockets == nil {
		t.Proc.shortSockets = map[socketTimeout]*shortSocket{}
	}
	t.Proc.shortSockets[key] = h
	t.rememberDeadline(h.sameCall(t.Proc.PID, fd))
	return nil
}

// shortestSocket is the minimum for a shortened socket timeout. It gives this agent time to restore
// the program's timeout before the program's next call, which would otherwise end too early. The
// price is that the restarted wait may end late.
const shortestSocket = 50 * time.Millisecond

// shortSocket is a socket whose timeout is shortened until an interrupted call has restarted.
type shortSocket struct {
	socket *os.File
	send   bool
	whole  time.Duration // the timeout that the program has set
	short  time.Duration // the shortened timeout, as the kernel has rounded it
}

func (h *shortSocket) get() (time.Duration, error) {
	receive, send, err := kern.SocketTimeouts(h.socket)
	if h.send {
		return send, err
	}
	return receive, err
}

func (h *shortSocket) set(left time.Duration) (err error) {
	if err = kern.SetSocketTimeout(h.socket, h.send, min(max(left, shortestSocket), h.whole)); err == nil {
		h.short, err = h.get()
	}
	return err
}

// sameCall returns a function that reports whether a call of process pid on descriptor fd can be
// the restarted call. A later call may have the same arguments, but another socket or another
// timeout.
func (h *shortSocket) sameCall(pid, fd int) func() bool {
	return func() bool {
		now, err := h.get()
		own, err2 := h.socket.Stat()
		its, err3 := os.Stat(fmt.Sprintf("/proc/%d/fd/%d", pid, fd))
		return errors.Join(err, err2, err3) == nil && now == h.short && os.SameFile(own, its)
	}
}

// restore sets the program's timeout again, unless the program has replaced the shortened one.
func (h *shortSocket) restore() {
	if now, err := h.get(); err == nil && now == h.short {
		_ = kern.SetSocketTimeout(h.socket, h.send, h.whole) // the kernel has accepted this value once
	}
	h.socket.Close()
}

// restoreSockets restores the timeouts that shortenSocket has changed.
func (p *Process) restoreSockets() {
	for _, h := range p.shortSockets {
		h.restore()
	}
	clear(p.shortSockets)
}

// rememberDeadline stores the original deadline once the released thread sleeps in the shortened
// call, because the kernel knows only the short timeout. same may be nil. Otherwise it
// distinguishes that call from a later one with the same arguments.
func (t *Thread) rememberDeadline(same func() bool) {
	pid, tid, until, args := t.Proc.PID, t.TID, t.Until, t.Regs.Args()
	nr := t.Regs.OrigRAX
	t.onRelease = func(late time.Time) {
		for before, _ := procfs.Default.Sleep(pid, tid); time.Now().Before(late); time.Sleep(50 * time.Microsecond) {
			s, serr := procfs.Default.Sleep(pid, tid) // not every kernel has /proc/PID/sched
			now, in, err := InCall(pid, tid)
			if err != nil || serr == nil && s.Ran > before.Ran+enterTime {
				return // the call is over
			}
			if !in {
				continue
			}
			ours := now.NR == nr && now.Args == args && (same == nil || same())
			if after, err := procfs.Default.Sleep(pid, tid); serr == nil && err == nil && after != s {
				continue // the thread was not asleep yet
			}
			if serr == nil && ours {
				shortened.put(tid, shortWait{now, s.Switches, until})
			}
			return
		}
	}
}

// enterTime is an upper bound on the CPU time from a thread's release until it sleeps in the call.
const enterTime = 2 * time.Millisecond

// shortened has the waits that Again has shortened, by TID.
var shortened = shortWaits{at: map[int]shortWait{}}

type shortWaits struct {
	sync.Mutex
	at map[int]shortWait
}

type shortWait struct {
	call     procfs.Call
	switches uint64 // procfs.Sleep.Switches of the thread in this wait
	until    int64  // original deadline, by CLOCK_MONOTONIC, ns
}

func (s *shortWaits) put(tid int, w shortWait) {
	now := kern.Now(kern.ClockMonotonic)
	s.Lock()
	defer s.Unlock()
	for t, w := range s.at {
		if w.until < now {
			delete(s.at, t)
		}
	}
	s.at[tid] = w
}

// Shortened returns the original deadline of call c, in which thread tid sleeps. ok is true only if
// Again has shortened this call and the thread has not woken up in it.
func Shortened(tid int, c procfs.Call, s procfs.Sleep) (until int64, ok bool) {
	shortened.Lock()
	defer shortened.Unlock()
	w, ok := shortened.at[tid]
	return w.until, ok && w.call == c && w.switches == s.Switches
}

// InCall returns the system call in which a thread sleeps. in is false if the thread is running or
// not in a call.
func InCall(pid, tid int) (c procfs.Call, in bool, err error) {
	s, err := procfs.Default.Syscall(pid, tid)
	return s.Call, err == nil && s.NR != abi.NoCall, err
}

// socketTimeout identifies the receive or the send timeout of a descriptor.
type socketTimeout struct {
	fd   int
	send bool
}

// SpareBytes is how many bytes at the end of the vDSO are reserved for the timespecs of Again.
const SpareBytes = 256

// timespecAt returns the address of 16 bytes for thread tid at the end of the vDSO. SpareBytes has
// room for 16 threads, so it fails for any further thread.
func (p *Process) timespecAt(tid int) (mem.Addr, error) {
	hi, err := p.vdsoEnd(SpareBytes)
	if err != nil {
		return 0, fmt.Errorf("cannot shorten a wait: %w", err)
	}
	const size = 16
	i, ok := p.timespecs[tid]
	if !ok {
		if i = len(p.timespecs); i == SpareBytes/size {
			return 0, fmt.Errorf("cannot shorten a wait: %d other threads use all the room for timeouts", i)
		}
		if p.timespecs == nil {
			p.timespecs = map[int]int{}
		}
		p.timespecs[tid] = i
	}
	return hi - SpareBytes + mem.Addr(size*i), nil
}

// vdsoEnd returns the end of the process's vDSO, if its last n bytes are unused.
func (p *Process) vdsoEnd(n mem.Addr) (mem.Addr, error) {
	maps, err := procfs.Default.Maps(p.PID)
	if err != nil {
		return 0, fmt.Errorf("%w (%v)", ErrGone, err)
	}
	for _, a := range maps {
		if a.Name != "[vdso]" {
			continue
		}
		var head [64]byte
		if _, err := p.ReadMemory(a.Start, head[:]); err != nil || !bytes.HasPrefix(head[:], []byte("\x7fELF")) {
			break
		}
		// The linker puts the section headers last.
		le := binary.LittleEndian
		end := a.Start + mem.Addr(le.Uint64(head[40:])) + mem.Addr(le.Uint16(head[58:]))*mem.Addr(le.Uint16(head[60:]))
		if end <= a.Start || end+n > a.End {
			break
		}
		return a.End, nil
	}
	return 0, fmt.Errorf("process %d has no vDSO with unused bytes at its end", p.PID)
}
