package shadow

import (
	"errors"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"mosix/homeproxy/ledger"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Held reads and writes are limited by the size of their pipe. So the pipe of a stream is enlarged.
const (
	usualPipe = 64 << 10
	// mostEnlarged limits all enlarged pipes of an agent. A user whose pipes exceed 64 MiB
	// (pipe-user-pages-soft) gets only tiny new ones.
	mostEnlarged = 32 << 20
	// mostStreams limits the pipes whose bytes are counted for one process.
	mostStreams = 64
)

// streamSizes are tried in this order. The first one needs CAP_SYS_RESOURCE.
var streamSizes = []int{4 << 20, 1 << 20}

// enlargedBytes is the sum of all streams.enlarged.
var enlargedBytes atomic.Int64

// streams has the pipes for which calls of a guest were held.
type streams struct {
	passed   map[ledger.File]int // bytes of these calls
	enlarged int
	peeker   kern.Peeker
}

func (st *streams) close() {
	enlargedBytes.Add(int64(-st.enlarged))
	st.peeker.Close()
}

// noteStream counts the held call e, which was made. It enlarges a pipe that has been filled and emptied once.
// A size that a program has chosen stays.
func (k *kernel) noteStream(e ledger.Entry) {
	st := &k.streams
	if st.passed == nil || len(st.passed) > mostStreams {
		st.passed = map[ledger.File]int{}
	}
	before := st.passed[e.File]
	if st.passed[e.File] += len(e.Data); before > usualPipe || before+len(e.Data) <= usualPipe {
		return
	}
	f, err := kern.PidfdGetfd(k.s.pidfd, int(e.FD), "descriptor of a shadow")
	if err != nil {
		return
	}
	defer f.Close()
	if size, _ := kern.PipeFill(f); size != usualPipe {
		return
	}
	for _, size := range streamSizes {
		if sum := enlargedBytes.Add(int64(size)); sum+int64(3*size) <= mostEnlarged && kern.SetPipeSize(f, size) == nil { // leaves room for smaller ones
			st.enlarged += size
			return
		}
		enlargedBytes.Add(int64(-size))
	}
}

// Peek implements ledger.Process.
func (k *kernel) Peek(fd int32, skip, n int) (got ledger.Peeked) {
	f, err := kern.PidfdGetfd(k.s.pidfd, int(fd), "descriptor of a shadow")
	if err != nil {
		return got
	}
	defer f.Close()
	ended := kern.HungUp(f) // first, so that no byte follows the count
	size, unread := kern.PipeFill(f)
	switch {
	case size == 0, unread <= skip && !ended, !k.isOnlyReader(fd):
	case unread <= skip:
		got.Ended = true
	default:
		got.Data, got.Presses = k.streams.peeker.Peek(f, skip, min(n, unread-skip)), size > usualPipe && skip > size*2/3
	}
	return got
}

// isOnlyReader reports whether fd is the only descriptor that can read its pipe, and the only one of the
// process for that pipe. A FIFO never is: any process could open it.
func (ds *descriptors) isOnlyReader(fd int32) bool {
	only, known := ds.onlyReader[fd]
	if !known {
		pipe, _ := os.Readlink(ds.path(fd)) // empty if the process has ended
		only = !ds.passes && strings.HasPrefix(pipe, "pipe:") && eachProcess(func(pid int) error { return ds.findReader(pid, pipe, fd) }) == nil
		ds.onlyReader[fd] = only
	}
	return only
}

var errShared = errors.New("the pipe has another reader")

// findReader returns an error if process pid may have a descriptor that rules isOnlyReader out.
func (ds *descriptors) findReader(pid int, pipe string, own int32) error {
	tid := runningThread(pid)
	fds, err := procfs.Default.FDNumbers(tid)
	for _, fd := range fds {
		path := procfs.Default.Path(tid, "fd", strconv.Itoa(fd))
		if link, _ := os.Readlink(path); link != pipe || pid == os.Getpid() || pid == ds.s.PID && fd == int(own) {
			continue
		}
		if mode, err := os.Lstat(path); pid == ds.s.PID || err != nil || mode.Mode()&0o400 != 0 {
			return errShared
		}
	}
	return unlessGone(pid, err)
}
