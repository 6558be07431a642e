package kern

import (
	"os"

	"golang.org/x/sys/unix"
)

// Peeker reads bytes that stay in their pipe. The zero value is ready for use. It is not safe for
// concurrent use.
type Peeker struct {
	fds  []int // both ends of an empty pipe, and /dev/null
	size int   // of that pipe
}

// Peek returns the n bytes that follow the first skip bytes of the pipe f. It returns nil unless a read
// would get exactly these, and discard none. A writer with O_DIRECT makes packets, which a read may cut.
func (p *Peeker) Peek(f *os.File, skip, n int) (data []byte) {
	size, _ := PipeFill(f)
	if p.open(size) == nil {
		_ = control(f, func(fd int) { data = p.peek(fd, skip, n) }) // data stays nil
	}
	if data == nil { // the own pipe may not be empty
		p.Close()
	}
	return data
}

func (p *Peeker) open(size int) error {
	if p.fds == nil {
		ends := make([]int, 2)
		if err := unix.Pipe2(ends, unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
			return err
		}
		null, err := unix.Open("/dev/null", unix.O_WRONLY|unix.O_CLOEXEC, 0)
		if p.fds = ends; err != nil {
			return err
		}
		p.fds = append(ends, null)
	}
	var err error
	if p.size < size {
		p.size, err = unix.FcntlInt(uintptr(p.fds[0]), unix.F_SETPIPE_SZ, size)
	}
	return err
}

func (p *Peeker) peek(fd, skip, n int) []byte {
	out, in, null := p.fds[0], p.fds[1], p.fds[2]
	drop := func(n int) bool {
		done, err := unix.Splice(out, nil, null, nil, n, unix.SPLICE_F_NONBLOCK)
		return err == nil && int(done) == n
	}
	all, err := unix.Tee(fd, in, skip+n+1, unix.SPLICE_F_NONBLOCK) // a cut packet loses the further byte
	if err != nil || int(all) < skip+n || !drop(skip) {
		return nil
	}
	data := make([]byte, n)
	if got, err := unix.Read(out, data); err != nil || got != n || !drop(int(all)-skip-n) {
		return nil
	}
	return data
}

// Close frees the descriptors. A later Peek opens new ones.
func (p *Peeker) Close() {
	for _, fd := range p.fds {
		_ = unix.Close(fd) // nothing is left to write
	}
	*p = Peeker{}
}

// HungUp reports whether poll(2) gives POLLHUP for f.
func HungUp(f *os.File) (yes bool) {
	_ = control(f, func(fd int) {
		p := []unix.PollFd{{Fd: int32(fd)}}
		_, err := ready(p)
		yes = err == nil && p[0].Revents&unix.POLLHUP != 0
	})
	return yes
}
