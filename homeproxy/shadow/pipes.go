package shadow

import (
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
	// largestPipe limits a pipe that other writers fill while a held write waits.
	largestPipe = 16 << 20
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

// noteStream counts the held call e. It looks at the pipe whenever the count has doubled, and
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
	for _, pid := range ds.pipeWriters(fd) {
		io, _ := procfs.Default.IO(pid) // zero if it has ended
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
		got.Data, got.Presses = k.peeker.Peek(f, skip, min(n, unread-skip)), size > usualPipe && skip > size*2/3 && !ended
	}
	return got
}
