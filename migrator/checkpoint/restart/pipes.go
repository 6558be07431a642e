package restart

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"

	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
)

// makePipes makes the pipes and FIFOs, each with one descriptor for both ends.
func (f *files) makePipes() error {
	f.pipeEnds = map[[2]int]int{}
	for i := range f.r.Pipes {
		saved := &f.r.Pipes[i]
		fd, err := f.openPipe(saved)
		if err != nil {
			return err
		}
		f.pipes = append(f.pipes, fd)
		if _, err := kern.Fcntl(fd, syscall.F_SETPIPE_SZ, saved.Size); err != nil {
			return fmt.Errorf("make a pipe of %d bytes: %w", saved.Size, err)
		}
		if err := fill(fd, saved.Unread); err != nil {
			return err
		}
	}
	return nil
}

func (f *files) openPipe(saved *checkpoint.Pipe) (fd int, err error) {
	const readAndWrite = 6
	path := f.path(saved.Path)
	if saved.Path != "" && f.rehearsal && syscall.Access(path, readAndWrite) == syscall.EACCES {
		return 0, fmt.Errorf("open %s again: %w", path, syscall.EACCES)
	} else if saved.Path == "" || f.rehearsal {
		return f.newPipe()
	}
	err = f.asOwner(saved.Owner, func() (err error) {
		if makeTemporary(path); syscall.Mkfifo(path, 0) == nil {
			err = syscall.Chmod(path, saved.Owner.Mode)
		}
		if st, _ := os.Stat(path); err != nil || st == nil || st.Mode().Type() != os.ModeNamedPipe { // nil: it is missing
			return errors.Join(err, errors.New("there is no FIFO, and none can be made"))
		}
		fd, err = syscall.Open(path, syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
		return err
	})
	if err == nil && (mayHaveRival(fd) || hasBytes(fd)) {
		err = errors.Join(errors.New("another process uses it"), syscall.Close(fd))
	}
	if err != nil {
		return 0, fmt.Errorf("open %s again: %w", path, err)
	}
	return fd, nil
}

// newPipe is like silentPipe, but keeps the two ends in f.pipeEnds.
func (f *files) newPipe() (int, error) {
	ends := make([]int, 2)
	if err := syscall.Pipe2(ends, syscall.O_CLOEXEC); err != nil {
		return 0, err
	}
	fd, err := syscall.Open(pathOf(ends[0]), syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if err != nil {
		closeAll(&ends)
		return 0, err
	}
	f.pipeEnds[[2]int{fd, syscall.O_RDONLY}] = ends[0]
	f.pipeEnds[[2]int{fd, syscall.O_WRONLY}] = ends[1]
	return fd, nil
}

// closePipes closes the descriptors of makePipes that the job has not got.
func (f *files) closePipes() {
	f.pipes = slices.AppendSeq(f.pipes, maps.Values(f.pipeEnds))
	closeAll(&f.pipes)
}

// hasBytes reports whether a FIFO has unread bytes. A process of another PID namespace may keep them there.
func hasBytes(fd int) bool {
	again, err := os.OpenFile(pathOf(fd), syscall.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer again.Close()
	_, unread := kern.PipeFill(again)
	return unread > 0
}

// silentPipe returns one descriptor for both ends of a new pipe.
func silentPipe() (int, error) {
	var p [2]int
	if err := syscall.Pipe2(p[:], syscall.O_CLOEXEC); err != nil {
		return 0, err
	}
	defer syscall.Close(p[0])
	defer syscall.Close(p[1])
	return syscall.Open(pathOf(p[0]), syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
}

// fill writes b to a pipe or socket that does not block.
func fill(fd int, b []byte) error {
	for left := b; len(left) > 0; {
		n, err := syscall.Write(fd, left)
		if err != nil {
			return fmt.Errorf("put %d unread bytes back into a pipe or socket: %w", len(b), err)
		}
		left = left[n:]
	}
	return nil
}
