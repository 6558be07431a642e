package freeze

import (
	"encoding/binary"
	"fmt"
	"os"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/tracer"
)

// Partial sets Thread.Begun for each stopped thread that was interrupted in a transfer that
// programs expect to complete. It reports whether it found such a thread. These transfers are
// writes to a pipe, socket or terminal, any sendfile, and receives with MSG_WAITALL or of several
// messages. The kernel ends them with a partial result. After a move the thread transfers the
// remaining data. If the process stays here, the system call returns the partial result, as after
// any stop.
func Partial(p *tracer.Process) (some bool) {
	for _, t := range p.Held() {
		t.Begun = begun(t)
		if r := &t.Regs; r.OrigRAX == abi.SysRecvmmsg && Shortened(int64(r.RAX), r.Args()) {
			_, _ = Forgive(p.Pidfd, int(int32(r.RDI))) // Forgive fails only if the socket is closed
		}
		some = some || t.Begun > 0
	}
	return some
}

// Shortened reports whether ret, the result of recvmmsg, counts fewer messages than args requested.
func Shortened(ret int64, args [6]uint64) bool { return ret > 0 && uint64(ret) < args[2] }

// Forgive clears the pending error of socket fd in the process of pidfd. If a stop ends recvmmsg
// after its first message, the kernel stores the restart code as that error. The next call on the
// socket would return it (net/socket.c, do_recvmmsg). Forgive returns the pending error unless it
// was a restart code.
func Forgive(pidfd *os.File, fd int) (errno kern.Errno, err error) {
	f, err := kern.PidfdGetfd(pidfd, fd, "socket")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if errno, err = kern.PendingError(f); err != nil || abi.IsRestart(-int64(errno)) {
		return 0, err
	}
	return errno, nil
}

func begun(t *tracer.Thread) uint64 {
	r := &t.Regs
	done := int64(r.RAX)
	if r.OrigRAX == abi.NoCall || done <= 0 || len(t.Stash) > 0 {
		return 0
	}
	args := r.Args()
	whole := args[2]
	const sysWrite, sysWritev, sysSendfile, sysSendto, sysRecvfrom, sysSendmsg, sysRecvmsg, sysRecvmmsg, sysSendmmsg = 1, 20, 40, 44, 45, 46, 47, 299, 307
	const waitall, waitForOne = 0x100, 0x10000
	switch r.OrigRAX {
	case sysWrite, sysSendto, sysSendmmsg:
	case sysSendfile:
		whole = args[3]
	case sysRecvmmsg:
		// With MSG_WAITFORONE or a timeout, recvmmsg may return early without our stop.
		if args[3]&waitForOne != 0 || args[4] != 0 {
			return 0
		}
	case sysWritev:
		whole = iovecs(t.Proc, mem.Addr(args[1]), args[2])
	case sysSendmsg:
		whole = message(t.Proc, mem.Addr(args[1]))
	case sysRecvfrom:
		if args[3]&waitall == 0 {
			return 0
		}
	case sysRecvmsg:
		if whole = message(t.Proc, mem.Addr(args[1])); args[2]&waitall == 0 {
			return 0
		}
	default:
		return 0
	}
	if uint64(done) >= whole || whole >= 1<<63 || r.OrigRAX != sysSendfile && !waitsForRoom(t.Proc.PID, int32(args[0])) {
		return 0
	}
	return uint64(done)
}

// waitsForRoom reports whether fd is a pipe, a socket or a terminal, where a write waits for buffer
// space. A partial write to a regular file means that the remaining data does not fit.
func waitsForRoom(pid int, fd int32) bool {
	f, err := kern.Cached(fmt.Sprintf("/proc/%d/fd/%d", pid, fd))
	if err != nil {
		return false
	}
	const kinds, fifo, char, socket = 0xf000, 0x1000, 0x2000, 0xc000
	k := f.Mode & kinds
	return k == fifo || k == char || k == socket
}

// iovecs returns the total length of the n struct iovec at a, or 0 if they cannot be read.
func iovecs(p *tracer.Process, a mem.Addr, n uint64) (sum uint64) {
	const size, most = 16, 1024
	if n > most {
		return 0
	}
	b := make([]byte, n*size)
	if got, err := p.ReadMemory(a, b); err != nil || got != len(b) {
		return 0
	}
	for ; len(b) > 0; b = b[size:] {
		sum += binary.LittleEndian.Uint64(b[8:])
	}
	return sum
}

// message returns the total length of the buffers in the struct msghdr at a.
func message(p *tracer.Process, a mem.Addr) uint64 {
	var b [56]byte
	if got, err := p.ReadMemory(a, b[:]); err != nil || got != len(b) {
		return 0
	}
	return iovecs(p, mem.Addr(binary.LittleEndian.Uint64(b[16:])), binary.LittleEndian.Uint64(b[24:]))
}
