package tracer

import (
	"cmp"
	"fmt"
	"math"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// A stop ends a blocking transfer that has moved some data: the call returns the partial count.
// This file finds such calls, and describes the rest of them as a detour.

// transfer is a call that moves data through a descriptor.
type transfer struct {
	sends   bool
	flags   uint64      // MSG_ flags
	buffers [][2]uint64 // address and length of each buffer
	vector  uint64      // address of the array of struct iovec, if there is one
	control bool        // recvmsg has a buffer for control messages
	rwFlags uint64      // the RWF_ flags of preadv2 and pwritev2
}

// CarryOn makes the thread transfer the rest, if the registers r show a transfer that a stop has
// cut short. It changes r. The process must be at home, where its descriptors are. After an error
// the call returns what is done. CarryOn also continues a wait for a System V object. wasAway says
// that r may come from a guest, whose long transfers of regular files a takeover can cut.
func (t *Thread) CarryOn(r *abi.Regs, wasAway bool) error {
	if abi.WaitsAtSysV(r.OrigRAX) {
		return t.awaitSysV(r)
	}
	if r.OrigRAX == abi.NoCall || int64(r.RAX) <= 0 || isRewound(r) {
		return nil
	}
	stack := r.RSP
	if err := t.Unwind(r); err != nil {
		return err
	}
	wasAway = wasAway || r.RSP != stack // the stop has come between the steps of a detour
	x, ok := t.Proc.transferOf(r)
	if !ok || x.flags&syscall.MSG_DONTWAIT != 0 {
		return nil
	}
	d := detour{Done: r.RAX, FD: int32(r.RDI)}
	e, ok := t.Proc.endOf(int(d.FD), x.sends)
	if !ok || !d.plan(r, x, e) || e.kind == syscall.S_IFREG && r.OrigRAX != syscall.SYS_SENDFILE && !(wasAway && t.Proc.endsAtPiece(r)) {
		return nil
	}
	if x.flags&syscall.MSG_PEEK != 0 { // the call has consumed nothing, and starts again
		r.RAX = ^uint64(abi.ERestartSys - 1)
		return nil
	}
	if !t.Allows(abi.SysPpoll, uint32(d.Steps[0].Nr), uint32(cmp.Or(d.Steps[1].Nr, abi.SysPpoll))) {
		return fmt.Errorf("%w: it may forbid the calls that transfer the rest", ErrFilter)
	}
	var timeout uint64
	if e.timeout > 0 {
		d.Time, timeout = [2]int64{int64(e.timeout / time.Second), int64(e.timeout % time.Second)}, detourFor(r)+detourTime
	}
	// ppoll has no sixth argument, so that register is still there for the steps.
	err := t.divert(r, &d, afterCall.poll, abi.SysPpoll, detourFor(r)+detourPoll, 1, timeout, 0, 0, x.rwFlags)
	if err == nil && e.kind == syscall.S_IFREG { // no handler ends such a transfer
		r.RAX = ^uint64(abi.ERestartNoInt - 1)
	}
	return err
}

// isRewound reports whether the kernel has prepared r to repeat its call. RAX then has the number of the call,
// not a count. RCX still has the address after the syscall instruction.
func isRewound(r *abi.Regs) bool { return r.RAX == r.OrigRAX && r.RCX == r.RIP+syscallSize }

// endsAtPiece reports whether the count in r may be that of the first pieces of a transfer, which have about 1 MiB.
// A write that RLIMIT_FSIZE has ended must not go on, because the rest would raise SIGXFSZ.
func (p *Process) endsAtPiece(r *abi.Regs) bool {
	const leastPiece, mostAtOnce = 1 << 19, 0x7ffff000 // MAX_RW_COUNT
	limits, err := procfs.Default.Limits(p.PID)
	f, err2 := kern.Cached(fmt.Sprintf("/proc/%d/fd/%d", p.PID, int32(r.RDI)))
	return err == nil && err2 == nil && r.RAX >= leastPiece && r.RAX < mostAtOnce && uint64(f.Size) < limits[syscall.RLIMIT_FSIZE].Soft
}

// transferOf describes the call in r. ok is false if it is no transfer.
func (p *Process) transferOf(r *abi.Regs) (x transfer, ok bool) {
	a, count := r.Args(), uint64(0)
	switch r.OrigRAX {
	case syscall.SYS_READ, syscall.SYS_WRITE, syscall.SYS_PREAD64, syscall.SYS_PWRITE64:
		x.buffers = [][2]uint64{{a[1], a[2]}}
	case syscall.SYS_RECVFROM, syscall.SYS_SENDTO:
		x.buffers, x.flags = [][2]uint64{{a[1], a[2]}}, a[3]
	case syscall.SYS_READV, syscall.SYS_WRITEV, syscall.SYS_PREADV, syscall.SYS_PWRITEV:
		x.vector, count = a[1], a[2]
	case sysPreadv2, sysPwritev2:
		x.vector, count, x.rwFlags = a[1], a[2], a[5]
	case syscall.SYS_RECVMSG, syscall.SYS_SENDMSG:
		h := p.words(a[1], 7) // struct msghdr
		x.vector, count, x.control, x.flags = h[2], h[3], h[4] != 0, a[2]
	case abi.SysRecvmmsg, sysSendmmsg:
		x.flags = a[3]
	case syscall.SYS_SENDFILE:
	default:
		return x, false
	}
	for w := p.words(x.vector, 2*min(count, mostVectors)); len(w) > 0; w = w[2:] {
		x.buffers = append(x.buffers, [2]uint64(w))
	}
	x.sends = abi.TimeoutOf(r.OrigRAX) == abi.TimeoutSend || r.OrigRAX == sysPwritev2
	return x, true
}

const (
	sysSendmmsg = 307
	sysPreadv2  = 327
	sysPwritev2 = 328
	mostVectors = 1024 // UIO_MAXIOV, the limit for buffers and for messages of one call
)

// words returns n 64-bit words at address a. Words that cannot be read are 0.
func (p *Process) words(a, n uint64) []uint64 {
	b, w := make([]byte, 8*n), make([]uint64, n)
	if n > 0 {
		_, _ = p.ReadMemory(mem.Addr(a), b)
	}
	for i := range w {
		w[i] = le.Uint64(b[8*i:])
	}
	return w
}

// channelEnd says how a blocking descriptor ends a transfer.
type channelEnd struct {
	kern.Socket        // zero for other files
	kind        uint32 // S_IFMT of the file
	least       uint64 // a read waits for this many bytes
	timeout     time.Duration
}

// endOf describes descriptor fd. ok is false if it is closed or does not block.
func (p *Process) endOf(fd int, sends bool) (e channelEnd, ok bool) {
	info, err := procfs.Default.FDInfo(p.PID, fd)
	f, err2 := kern.Cached(fmt.Sprintf("/proc/%d/fd/%d", p.PID, fd))
	if err != nil || err2 != nil || info.Flags&syscall.O_NONBLOCK != 0 && !f.IsRegular() {
		return e, false
	}
	e.kind = f.Mode & syscall.S_IFMT
	device := [2]uint32{f.RdevMajor, f.RdevMinor}
	switch {
	case e.kind != syscall.S_IFSOCK && e.kind != syscall.S_IFCHR:
		return e, true
	case device == [2]uint32{1, 5}, device == [2]uint32{1, 8}, device == [2]uint32{1, 9}: // zero, random, urandom
		e.least = math.MaxUint64
		return e, true
	}
	file, err := kern.PidfdGetfd(p.Pidfd, fd, "descriptor")
	if err != nil {
		return e, false
	}
	defer file.Close()
	if e.kind == syscall.S_IFCHR {
		least, pause, err := kern.TerminalRead(file)
		if !sends && device != [2]uint32{5, 2} { // the master of a pty shows the settings of its slave
			e.least, e.timeout = least, pause
		}
		return e, err == nil
	}
	e.Socket, err = kern.SocketOf(file)
	receive, send, err2 := kern.SocketTimeouts(file)
	if e.least, e.timeout = e.LowWater, receive; sends {
		e.timeout = send
	}
	return e, err == nil && err2 == nil
}

// BelowMinimum reports whether a read of descriptor fd waits for more than n bytes, because of SO_RCVLOWAT
// or VMIN.
func (p *Process) BelowMinimum(fd int, n uint64) bool {
	e, ok := p.endOf(fd, false)
	return ok && n < e.least && e.least != math.MaxUint64
}

// plan fills in the steps for the rest of transfer x, whose registers are r. It returns false if
// the kernel would not have waited for more.
func (d *detour) plan(r *abi.Regs, x transfer, e channelEnd) bool {
	const pollIn, pollOut, pollErr, pollHup, waitForOne, mmsghdrSize = 1, 4, 8, 16, 0x10000, 64
	a, socket, stream := r.Args(), e.kind == syscall.S_IFSOCK, e.Type == syscall.SOCK_STREAM
	switch {
	case x.sends && socket: // the program's next call gets the error, or SIGPIPE
		d.Events, d.Ends = pollOut, pollErr|pollHup
	case x.sends:
		d.Events = pollOut
	case socket:
		d.Events, d.Ends = pollIn, pollErr
	case e.timeout == 0: // POLLIN of such a terminal would wait for VMIN further bytes
		d.Events = pollIn | pollOut
	default:
		d.Events = pollIn
	}
	regular := e.kind == syscall.S_IFREG
	switch r.OrigRAX {
	case syscall.SYS_SENDFILE:
		d.Steps[0] = step{Nr: r.OrigRAX, Args: [4]uint64{a[0], a[1], a[2], a[3] - d.Done}}
		return d.Done < a[3] && e.kind != syscall.S_IFIFO
	case syscall.SYS_PREAD64, syscall.SYS_PWRITE64:
		d.Steps[0] = step{Nr: r.OrigRAX, Args: [4]uint64{a[0], a[1] + d.Done, a[2] - d.Done, a[3] + d.Done}}
		return d.Done < a[2] && regular
	case syscall.SYS_PREADV, syscall.SYS_PWRITEV, sysPreadv2, sysPwritev2:
		if regular || int64(a[3]) != -1 || x.rwFlags != 0 { // otherwise it equals readv or writev
			return regular && d.planVector(r, x)
		}
	case abi.SysRecvmmsg, sysSendmmsg: // on a stream, the last message may be incomplete
		n := min(uint64(uint32(a[2])), mostVectors)
		d.Steps[0] = step{Nr: r.OrigRAX, Args: [4]uint64{a[0], a[1] + d.Done*mmsghdrSize, n - d.Done, a[3]}}
		return d.Done < n && !stream && (x.sends || a[3]&waitForOne == 0 && a[4] == 0)
	}
	whole := regular || x.sends || x.flags&syscall.MSG_WAITALL != 0 || e.least == math.MaxUint64
	switch {
	case socket && !stream, !socket && !regular && e.kind != syscall.S_IFIFO && e.kind != syscall.S_IFCHR:
		return false
	case !x.sends && x.control && e.Domain == syscall.AF_UNIX:
		// The rest may carry descriptors, and the kernel has overwritten the size of their buffer.
		return false
	case whole:
		e.least = math.MaxUint64
	}
	one, many, flags := uint64(syscall.SYS_READ), uint64(syscall.SYS_READV), x.flags|syscall.MSG_WAITALL
	switch {
	case x.sends && socket:
		one, many, flags = syscall.SYS_SENDTO, syscall.SYS_SENDMSG, x.flags&^syscall.MSG_FASTOPEN|syscall.MSG_NOSIGNAL
	case x.sends:
		one, many = syscall.SYS_WRITE, syscall.SYS_WRITEV
	case socket:
		one, many = syscall.SYS_RECVFROM, syscall.SYS_RECVMSG
	}
	var at, steps uint64 // at is the offset of buffer i in the transfer
	for i, b := range x.buffers {
		if from, to := max(at, d.Done), min(at+b[1], e.least); from < to {
			d.Steps[steps] = step{Nr: one, Args: [4]uint64{a[0], b[0] + from - at, to - from, flags}}
			if steps++; steps == 2 {
				d.Steps[0].Want = d.Steps[0].Args[2]
				vector, n := x.vector+16*uint64(i), uint64(len(x.buffers)-i)
				if d.Message = [7]uint64{2: vector, 3: n}; whole && socket {
					d.Steps[1] = step{Nr: many, Args: [4]uint64{a[0], detourFor(r) + detourMessage, flags}}
				} else if whole {
					d.Steps[1] = step{Nr: many, Args: [4]uint64{a[0], vector, n}}
				}
				break
			}
		}
		at += b[1]
	}
	return steps > 0
}

// planVector is plan for preadv, pwritev and their second forms on a regular file. The first step completes
// one buffer, and the second takes all later ones.
func (d *detour) planVector(r *abi.Regs, x transfer) bool {
	const noWait = 8 // RWF_NOWAIT
	a := r.Args()
	offset := func(done uint64) uint64 {
		if int64(a[3]) == -1 { // the file position
			return a[3]
		}
		return a[3] + done
	}
	var end uint64 // the offset of the end of buffer i in the transfer
	for i, b := range x.buffers {
		if end += b[1]; end <= d.Done {
			continue
		}
		rest, later := end-d.Done, uint64(i+1)
		d.Message = [7]uint64{b[0] + b[1] - rest, rest}
		d.Steps[0] = step{Nr: r.OrigRAX, Args: [4]uint64{a[0], detourFor(r) + detourMessage, 1, offset(d.Done)}, Want: rest}
		d.Steps[1] = step{Nr: r.OrigRAX, Args: [4]uint64{a[0], x.vector + 16*later, uint64(len(x.buffers)) - later, offset(end)}}
		return x.rwFlags&noWait == 0
	}
	return false
}
