package shadow

import (
	"mosix/homeproxy/ledger"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Held reads and writes are limited by the size of their pipe. So the pipe of a stream is enlarged.
const (
	usualPipe = 64 << 10
	// largestPipe limits a pipe that other writers fill while a held write waits.
	largestPipe = 16 << 20
	// mostStreams limits the pipes whose bytes are counted for one process.
	mostStreams = 64
)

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
	enlarged.add(f, k.path(e.FD))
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
