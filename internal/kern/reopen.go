package kern

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// This file reads the state of pipes and sockets without changing it, and makes descriptors with a given state.

// HangsUp reports whether the other end of the pipe or socket f is closed, and whether it will send no more.
func HangsUp(f *os.File) (closed, ended bool) {
	_ = control(f, func(fd int) {
		p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		if _, err := ready(p); err == nil {
			closed, ended = p[0].Revents&(unix.POLLHUP|unix.POLLERR) != 0, p[0].Revents&unix.POLLRDHUP != 0
		}
	})
	return closed, ended
}

// PeekPipe returns the unread bytes of a pipe, and leaves them there. f is its end for reading.
func PeekPipe(f *os.File) (b []byte, err error) {
	size, unread := PipeFill(f)
	if unread == 0 {
		return nil, nil
	}
	var p [2]int
	if err := unix.Pipe2(p[:], unix.O_CLOEXEC|unix.O_NONBLOCK); err != nil {
		return nil, err
	}
	defer unix.Close(p[0])
	defer unix.Close(p[1])
	if _, err = unix.FcntlInt(uintptr(p[1]), unix.F_SETPIPE_SZ, size); err != nil {
		return nil, err
	}
	_ = control(f, func(fd int) { _, err = unix.Tee(fd, p[1], unread, unix.SPLICE_F_NONBLOCK) })
	b = make([]byte, unread)
	if n, _ := unix.Read(p[0], b); n != unread {
		return nil, errors.Join(fmt.Errorf("got %d of the %d bytes in a pipe", n, unread), err)
	}
	return b, nil
}

// Eventfd returns a new eventfd with this count.
func Eventfd(count uint64, semaphore bool) (fd int, err error) {
	flags := unix.EFD_CLOEXEC | unix.EFD_NONBLOCK
	if semaphore {
		flags |= unix.EFD_SEMAPHORE
	}
	if fd, err = unix.Eventfd(0, flags); err == nil {
		_, err = unix.Write(fd, binary.LittleEndian.AppendUint64(nil, count))
	}
	return fd, err
}

// Signalfd returns a new signalfd for these signals.
func Signalfd(mask uint64) (int, error) {
	return unix.Signalfd(-1, &unix.Sigset_t{Val: [16]uint64{mask}}, unix.SFD_CLOEXEC)
}

// SyncFileSystem writes all changes of the file system of f to the disk.
func SyncFileSystem(f *os.File) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))) }

// BeginWriteback lets the disk write a part of f now, so that a later fsync has less to do.
func BeginWriteback(f *os.File, off, n int64) {
	_ = unix.SyncFileRange(int(f.Fd()), off, n, unix.SYNC_FILE_RANGE_WRITE) // only a hint
}

// Fcntl calls fcntl with a number as its argument.
func Fcntl(fd, command, arg int) (int, error) { return unix.FcntlInt(uintptr(fd), command, arg) }

// Commands of Fcntl for the seals of a memfd, and the seal that forbids further ones.
const GetSeals, AddSeals, SealSeal = unix.F_GET_SEALS, unix.F_ADD_SEALS, unix.F_SEAL_SEAL

// UnsealedMemfd returns an empty memfd that can get seals.
func UnsealedMemfd(name string) (int, error) {
	return unix.MemfdCreate(name, unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
}

// WithNumber calls do with the descriptor of f, and leaves its O_NONBLOCK as it is.
func WithNumber(f *os.File, do func(fd int) error) (err error) {
	cerr := control(f, func(fd int) { err = do(fd) })
	return errors.Join(cerr, err)
}

// SpareAtime makes reads through a new descriptor leave the atime as it is, if the caller owns the file.
func SpareAtime(fd int) {
	_, _ = Fcntl(fd, unix.F_SETFL, unix.O_NOATIME) // otherwise it is a reader like any other
}
