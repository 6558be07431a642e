package order

import (
	"syscall"

	"mosix/homeproxy"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/mem"
)

// things is the world at home, on which calls have their effects. It implements ledger.Process.
type things struct {
	streams [descriptors]string
	open    [descriptors]bool
	failed  [descriptors]bool     // the process gets a late error
	ready   [mostThreads + 1]bool // a peer lets the thread's blocking call make one step
	broken  bool                  // the pipes have no reader
	removed bool                  // the semaphore
	sent    [signals]int
	second  [mostThreads + 1]bool // as in memory
	count   uint64
}

// truncation stands for that call in a stream, so the laws about bytes apply to it.
const truncation = "|"

// sysCall is a system call in home's kernel.
type sysCall struct {
	tid id.HomePID
	homeproxy.Request
	moved []byte
}

func (c *sysCall) blocks() bool {
	switch c.Nr {
	case abi.SysSendto, syscall.SYS_SEMOP, abi.SysClockNanosleep, abi.SysNanosleep, abi.SysPpoll, abi.SysEpollWait:
		return true
	}
	return c.Nr == abi.SysRead && kindOf(c.Args[0]) <= fdTimed
}

func (x *things) isReady(c *sysCall, pending []abi.Siginfo) bool {
	if c.Nr == abi.SysRtSigtimedwait {
		return setOf(pending)&abi.SigBit(sigAwaited) != 0
	}
	return !c.blocks() || x.ready[c.tid] || c.Nr == abi.SysEpollWait && x.count > 0
}

// interrupted returns the result of c after a signal or a stop.
func (c *sysCall) interrupted() int64 {
	switch {
	case len(c.moved) > 0:
		return int64(len(c.moved))
	case c.Nr == abi.SysClockNanosleep, c.Nr == abi.SysNanosleep:
		return -abi.ERestartBlock
	case c.Nr == abi.SysPpoll:
		return -abi.ERestartNoHnd
	case c.Nr == abi.SysRtSigtimedwait, c.Nr == syscall.SYS_SEMOP, c.Nr == abi.SysEpollWait, kindOf(c.Args[0]) == fdTimed:
		return -abi.EINTR
	}
	return -abi.ERestartSys
}

func (c *sysCall) result(ret int64) homeproxy.Result {
	res := homeproxy.Result{Ret: ret}
	if c.Nr == abi.SysRead && ret > 0 {
		res.Out = []homeproxy.Blob{{Addr: mem.Addr(c.Args[1]), Data: c.moved}}
	} else if c.Nr == abi.SysRead && ret == -abi.EINTR {
		res.Left = socketTimeout
	}
	return res
}

// make makes one step of c, which is ready. pending has the signals of the caller.
func (x *things) make(c *sysCall, pending *[]abi.Siginfo) (ret int64, done bool) {
	fd, piece := resolve(c.Args[0], x.second), int(c.Args[2])
	if (c.Nr == abi.SysWrite || c.Nr == abi.SysSendto) && len(c.In) == 0 {
		broken(LawOnce, "a write lacks its buffer")
	}
	if fd == fdCounter {
		return x.useCounter(c), true
	} else if c.blocks() {
		x.ready[c.tid], piece = false, 1
	}
	switch c.Nr {
	case abi.SysWrite, abi.SysSendto, abi.SysRead, syscall.SYS_SEMOP:
		if kindOf(fd) == fdPipe && x.broken {
			*pending = append(*pending, infoOf(abi.SIGPIPE, 0, 0))
			return -int64(syscall.EPIPE), true
		}
		for range piece {
			b := inputAt(len(x.streams[fd]))
			if c.Nr != abi.SysRead {
				b = c.In[0].Data[len(c.moved)]
			}
			c.moved, x.streams[fd] = append(c.moved, b), x.streams[fd]+string(b)
		}
		return int64(len(c.moved)), len(c.moved) == int(c.Args[2])
	case abi.SysDup3:
		x.second[c.Args[1]-fdAlias] = kindOf(fd) == fdSecond
	case abi.SysEpollWait:
		ret = int64(min(x.count, 1))
	case abi.SysLseek:
		x.streams[fd] = x.streams[fd][:min(c.Args[1], uint64(len(x.streams[fd])))]
	case syscall.SYS_OPEN:
		if ret = fdWatched + int64(c.tid); x.open[ret] {
			broken(LawOnce, "a file is opened twice")
		}
		x.open[ret] = true
		if homeproxy.Truncates(c.Request) {
			x.streams[ret] += truncation
		}
	case abi.SysFtruncate:
		x.streams[fd] += truncation
	case abi.SysClose:
		if !x.open[fd] {
			ret = -int64(syscall.EBADF)
		}
		x.open[fd] = false
	case abi.SysMmap:
		x.open[c.Args[4]] = true
	case abi.SysMunmap:
		x.open[c.In[0].Data[0]] = false
	case abi.SysRtSigtimedwait:
		x.sent[sigAwaited] -= int(dequeue(pending, abi.SigBit(sigAwaited), 1)[0].Overruns()) // the program counts one
		ret = sigAwaited
	case abi.SysKill, abi.SysRtSigqueueinfo:
		*pending = append(*pending, x.signal(int(c.Args[1]), 0))
	}
	return ret, true
}

func (x *things) useCounter(c *sysCall) int64 {
	switch {
	case c.Nr == abi.SysWrite:
		x.count += le.Uint64(c.In[0].Data)
	case x.count == 0:
		return -abi.EAGAIN
	default:
		c.moved, x.count = le.AppendUint64(nil, x.count), 0
	}
	return 8
}

// signal counts and returns a new signal.
func (x *things) signal(sig, code int) abi.Siginfo {
	if x.sent[sig]++; code == abi.SITimer || sig < sigSecond {
		si := infoOf(sig, code, 0)
		si[16] = byte(sig - sigTimer) // the ID of a timer
		return si
	}
	return infoOf(sig, code, x.sent[sig])
}

func (x *things) Describe(fd int32) ledger.Descriptor {
	fd = int32(resolve(uint64(fd), x.second))
	d := ledger.Descriptor{File: ledger.File{Inode: uint64(fd)}, Position: int64(len(x.streams[fd])), Writes: true}
	switch kind := kindOf(uint64(fd)); {
	case kind == fdPipe, kind == fdFeed:
		d.Type, d.Writes = ledger.Pipe, kind == fdPipe
	case kind == fdWatched && !x.open[fd]:
		d.Type = ledger.Closed
	case kind == fdCounter:
		d.Type, d.Size, d.Nonblocking = ledger.Counter, int64(x.count), true
	case kind >= fdLog:
		d.Type, d.Size = ledger.Disk, d.Position
	}
	return d
}

func (*things) Watched(fd int32, _ ledger.Event) bool { return fd == fdWatched+2 }
func (*things) SetsAtime(int32) bool                  { return false }
func (*things) Alone(int32) bool                      { return true }
func (*things) Unlocks(int32, ledger.Descriptor) bool { return false }
func (*things) Idle(int32, bool) bool                 { return false }
func (*things) Private(int32) bool                    { return true }

func (*things) Locate(ledger.Call) string { return "/f" }

func (x *things) Twins(fd int32) []int32 { return []int32{int32(resolve(uint64(fd), x.second))} }

// inputAt returns the nth byte of each input.
func inputAt(n int) byte { return 'A' + byte(n%26) }
