package shadow

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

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

// enlarged has the pipes that this agent has enlarged, as keys. They stay large when their process comes home.
var enlarged sync.Map

type largePipe struct {
	path string // of a descriptor, in /proc
	file ledger.File
	size int
}

// enlargedBytes returns the size of the enlarged pipes that are still open.
func enlargedBytes() (sum int) {
	for key := range enlarged.Range {
		p := key.(largePipe)
		if f, err := kern.Cached(p.path); err == nil && fileIn(f) == p.file {
			sum += p.size
		} else {
			enlarged.Delete(p)
		}
	}
	return sum
}

// stream counts the held calls of one pipe.
type stream struct {
	passed, looked int // their bytes now, and at the last look
	written        int // bytesWritten at that look
}

// noteStream counts the held call e, which was made. It looks at the pipe whenever the count has doubled, and
// enlarges it if its writers use write(2). vmsplice lends pages to a pipe, and a program reuses them when it
// has filled the pipe once more. A size that a program has chosen stays too.
func (k *kernel) noteStream(e ledger.Entry) {
	if k.streams == nil || len(k.streams) > mostStreams {
		k.streams = map[ledger.File]stream{}
	}
	was := k.streams[e.File]
	st := stream{was.passed + len(e.Data), was.looked, was.written}
	defer func() { k.streams[e.File] = st }()
	if st.passed < usualPipe/2+2*st.looked {
		return
	}
	f, err := kern.PidfdGetfd(k.s.pidfd, int(e.FD), "descriptor of a shadow")
	if st.looked = st.passed; err != nil {
		return
	}
	defer f.Close()
	if size, _ := kern.PipeFill(f); size != usualPipe {
		return
	}
	if st.written = k.bytesWritten(e.FD); was.looked == 0 || st.written-was.written < (st.passed-was.looked)/2 {
		return
	}
	for _, size := range streamSizes {
		if enlargedBytes()+4*size <= mostEnlarged && kern.SetPipeSize(f, size) == nil { // leaves room for smaller ones
			enlarged.Store(largePipe{k.path(e.FD), e.File, size}, true)
			return
		}
	}
}

// bytesWritten adds up what the processes have passed to write(2) that can write to the pipe fd.
func (ds *descriptors) bytesWritten(fd int32) (sum int) {
	ends, _ := ds.endsOf(fd) // without them the pipe is not enlarged
	ends = slices.DeleteFunc(ends, func(e pipeEnd) bool { return e.reads })
	for _, e := range slices.CompactFunc(ends, func(a, b pipeEnd) bool { return a.pid == b.pid }) {
		io, _ := procfs.Default.IO(e.pid) // zero if it has ended
		sum += int(io.Written)
	}
	return sum
}

// unreadOf returns how many bytes the held read e can take. They are too few only if isOnlyReader has missed a
// reader. The read must not block then.
func (k *kernel) unreadOf(e ledger.Entry) int {
	f, err := kern.PidfdGetfd(k.s.pidfd, int(e.FD), "descriptor of a shadow")
	if err != nil {
		return len(e.Data)
	}
	defer f.Close()
	if size, unread := kern.PipeFill(f); size > 0 && unread < len(e.Data) {
		k.onlyReader[e.FD] = false
		return unread
	}
	return len(e.Data)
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
		got.Data, got.Presses = k.peeker.Peek(f, skip, min(n, unread-skip)), size > usualPipe && skip > size*2/3
	}
	return got
}

// isOnlyReader reports whether fd is the only descriptor that can read its pipe, and the only one of the
// process for that pipe. A FIFO never is: any process could open it.
func (ds *descriptors) isOnlyReader(fd int32) bool {
	only, known := ds.onlyReader[fd]
	if !known && !ds.passes && !anyInFlight() {
		ends, err := ds.endsOf(fd)
		ends = slices.DeleteFunc(ends, func(e pipeEnd) bool { return !e.reads && e.pid != ds.s.PID })
		only = err == nil && len(ends) == 1
		ds.onlyReader[fd] = only
	}
	return only
}

// pipeEnd is a descriptor of a pipe.
type pipeEnd struct {
	pid   int
	reads bool
}

// endsOf searches all other programs than this agent for descriptors of the pipe fd. It finds none for a FIFO.
func (ds *descriptors) endsOf(fd int32) (all []pipeEnd, err error) {
	const tries = 3
	pipe, err := os.Readlink(ds.path(fd))
	if !strings.HasPrefix(pipe, "pipe:") {
		return nil, err
	}
	err = eachProcess(func(pid int) error {
		for try := 1; pid != os.Getpid(); try++ {
			if ends, steady, err := endsIn(pid, pipe); steady || len(ends) > 0 || try == tries {
				all = append(all, ends...)
				return unlessGone(pid, err)
			}
		}
		return nil
	})
	return all, err
}

// endsIn returns the descriptors of process pid for a pipe. steady is false if the process has closed a
// descriptor during the search: it may have given that a new number.
func endsIn(pid int, pipe string) (ends []pipeEnd, steady bool, err error) {
	tid := runningThread(pid)
	fds, err := procfs.Default.FDNumbers(tid)
	steady = true
	for _, fd := range fds {
		path := procfs.Default.Path(tid, "fd", strconv.Itoa(fd))
		link, err := os.Readlink(path)
		if steady = steady && !os.IsNotExist(err); link == pipe {
			mode, err := os.Lstat(path)
			ends = append(ends, pipeEnd{pid, err != nil || mode.Mode()&0o400 != 0})
		}
	}
	return ends, steady, err
}
