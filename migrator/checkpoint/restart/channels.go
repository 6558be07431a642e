package restart

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
)

// This file makes the pipes and sockets of a job.

func (f *files) makePipes() error {
	for _, saved := range f.r.Pipes {
		var p [2]int
		if err := syscall.Pipe2(p[:], syscall.O_CLOEXEC|syscall.O_NONBLOCK); err != nil {
			return err
		}
		f.pipes, f.all = append(f.pipes, p), append(f.all, p[:]...)
		if _, err := kern.Fcntl(p[1], syscall.F_SETPIPE_SZ, saved.Size); err != nil {
			return fmt.Errorf("make a pipe of %d bytes: %w", saved.Size, err)
		}
		if err := fill(p[1], saved.Unread); err != nil {
			return err
		}
	}
	return nil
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

// makeSockets makes the connections first, because they borrow the addresses of the listeners.
func (f *files) makeSockets() (err error) {
	all := f.r.Sockets
	f.sockets = make([]int, len(all))
	for i := range all {
		if s := &all[i]; err == nil && s.Backlog == 0 && s.Peer < i {
			err = f.connect(i)
		}
	}
	for i := range all {
		if s := &all[i]; err == nil && s.Backlog > 0 {
			if f.sockets[i], err = f.own(bound(s, s.Address)); err == nil {
				err = syscall.Listen(f.sockets[i], s.Backlog)
			}
			if err != nil {
				return fmt.Errorf("listen on %s again: %w", s.Address, err)
			}
		}
	}
	return err
}

// connect makes socket i and its peer. It closes the other end if the job has none.
func (f *files) connect(i int) (err error) {
	s, peer := &f.r.Sockets[i], &checkpoint.Socket{}
	if s.Peer != checkpoint.None {
		peer = &f.r.Sockets[s.Peer]
	}
	var ends [2]int
	if s.Domain == syscall.AF_UNIX {
		ends, err = syscall.Socketpair(s.Domain, s.Type|syscall.SOCK_CLOEXEC, 0)
	} else if ends, err = connectTCP(s, peer, s.Address, peer.Address); err != nil { // its ports are taken, or it was another address
		anywhere := map[int]string{syscall.AF_INET: "127.0.0.1:0", syscall.AF_INET6: "[::1]:0"}[s.Domain]
		ends, err = connectTCP(s, peer, anywhere, anywhere)
	}
	if err != nil {
		return fmt.Errorf("connect two sockets of the job again: %w", err)
	}
	if f.sockets[i], _ = f.own(ends[0], nil); s.Peer == checkpoint.None {
		defer syscall.Close(ends[1])
	} else {
		f.sockets[s.Peer], _ = f.own(ends[1], nil)
	}
	for n, x := range []*checkpoint.Socket{s, peer} {
		other := ends[1-n]
		if setOptions(ends[n], x); len(x.Unread) > 64<<10 {
			_ = syscall.SetsockoptInt(other, syscall.SOL_SOCKET, syscall.SO_SNDBUF, len(x.Unread)) // fill notices a lack of room
		}
		if err = cmp.Or(err, syscall.SetNonblock(other, true), fill(other, x.Unread)); err == nil && x.Ended {
			err = syscall.Shutdown(other, syscall.SHUT_WR)
		}
	}
	return err
}

func setOptions(fd int, s *checkpoint.Socket) {
	for _, o := range s.Options {
		_ = syscall.SetsockoptString(fd, o.Level, o.Name, string(o.Value)) // some can be set only before bind
	}
}

func connectTCP(a, b *checkpoint.Socket, atA, atB string) (ends [2]int, err error) {
	listener, err := bound(a, atA)
	if err != nil {
		return ends, err
	}
	defer syscall.Close(listener)
	if ends[1], err = bound(b, atB); err != nil {
		return ends, err
	}
	address, err := syscall.Getsockname(listener)
	if err = cmp.Or(err, syscall.Listen(listener, 1)); err == nil {
		err = syscall.Connect(ends[1], address)
	}
	if err == nil {
		var from syscall.Sockaddr
		ends[0], from, err = syscall.Accept4(listener, syscall.SOCK_CLOEXEC)
		if own, _ := syscall.Getsockname(ends[1]); err == nil && checkpoint.AddressOf(own) != checkpoint.AddressOf(from) {
			syscall.Close(ends[0])
			err = errors.New("another program has connected first")
		}
	}
	if err != nil {
		syscall.Close(ends[1])
	}
	return ends, err
}

// bound returns a TCP socket like s with an address, which an ended instance of the job may have used.
func bound(s *checkpoint.Socket, address string) (int, error) {
	a, err := netip.ParseAddrPort(address)
	if err != nil {
		return 0, err
	}
	var to syscall.Sockaddr = &syscall.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
	if a.Addr().Is4() {
		to = &syscall.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	fd, err := syscall.Socket(s.Domain, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	setOptions(fd, s)
	if err = cmp.Or(syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1), syscall.Bind(fd, to)); err != nil {
		syscall.Close(fd)
	}
	return fd, err
}
