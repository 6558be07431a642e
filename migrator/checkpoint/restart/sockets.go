package restart

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
)

// makeSockets makes the connections first, because they borrow the addresses of the listeners. A lone socket gets
// its datagrams before it is connected, because it then refuses other senders.
func (f *files) makeSockets() error {
	all := f.r.Sockets
	f.sockets = make([]int, len(all))
	lone := func(i int) bool { return all[i].Lone || all[i].Backlog > 0 }
	for i := range all {
		if !lone(i) && all[i].Peer < i {
			if err := f.asMaker(func() error { return f.connect(i) }); err != nil {
				return err
			}
		}
	}
	for _, step := range []func(int, *checkpoint.Socket) error{f.bind, f.refill, f.aim} {
		for i := range all {
			if !lone(i) {
				continue
			}
			if err := f.inPlaceOf(&all[i], func() error { return step(i, &all[i]) }); err != nil {
				return fmt.Errorf("open the socket at %s again: %w", cmp.Or(all[i].Address, all[i].Remote), err)
			}
		}
	}
	for i := range all {
		if err := f.asMaker(func() error { return f.settle(f.sockets[i], &all[i]) }); err != nil {
			return err
		}
	}
	return nil
}

// inPlaceOf calls do with the rights and the working directory that the names of s need.
func (f *files) inPlaceOf(s *checkpoint.Socket, do func() error) (err error) {
	if s.Domain != syscall.AF_UNIX {
		return f.asMaker(do)
	}
	kern.OnDyingThread(func() {
		err = f.asOwner(s.Owner, func() error {
			if err := syscall.Unshare(syscall.CLONE_FS); err != nil {
				return err
			}
			if err := os.Chdir(f.path(s.Directory)); err != nil {
				return err
			}
			return do()
		})
	})
	return err
}

// bind makes lone socket i. In a rehearsal, the original has its name or port.
func (f *files) bind(i int, s *checkpoint.Socket) (err error) {
	x, address := *s, checkpoint.Text(f.path(s.Address))
	for j, o := range f.r.Sockets { // the job may have cleared this option after bind
		if j != i && o.Backlog > 0 && o.Address == s.Address && s.Domain != syscall.AF_UNIX {
			x.Options = append(slices.Clip(s.Options), checkpoint.Option{Level: syscall.SOL_SOCKET, Name: checkpoint.ReusePort, Value: []byte{1, 0, 0, 0}})
		}
	}
	if f.rehearsal {
		address = s.AnyPort()
	} else if s.Owner != nil && s.Domain == syscall.AF_UNIX {
		makeTemporary(string(address))
		f.removeStale(string(address))
		syscall.Umask(int(^s.Owner.Mode & 0o777)) // of this thread
	}
	if f.sockets[i], err = f.own(boundWhenFree(&x, address)); err == syscall.EADDRNOTAVAIL && s.Remote != "" { // connect had chosen it
		f.sockets[i], err = f.own(bound(&x, ""))
	}
	if err == nil && s.Backlog > 0 && !f.rehearsal {
		err = syscall.Listen(f.sockets[i], s.Backlog)
	}
	return err
}

// removeStale removes the file of a Unix socket that has gone. One on another machine looks the same.
func (f *files) removeStale(path string) {
	fd, err := f.own(syscall.Socket(syscall.AF_UNIX, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0))
	if st, _ := os.Lstat(path); err == nil && !f.Rehomed && st != nil && st.Mode().Type() == os.ModeSocket && // nil: it is missing
		syscall.Connect(fd, &syscall.SockaddrUnix{Name: path}) == syscall.ECONNREFUSED {
		_ = syscall.Unlink(path) // bind reports a file that stays
	}
}

// refill sends lone socket i the datagrams that waited in it.
func (f *files) refill(i int, s *checkpoint.Socket) error {
	if f.rehearsal || len(s.Datagrams) == 0 {
		return nil
	}
	to, err := syscall.Getsockname(f.sockets[i])
	nameless, err2 := f.own(syscall.Socket(s.Domain, s.Type|syscall.SOCK_CLOEXEC, 0))
	if err := cmp.Or(err, err2); err != nil {
		return err
	}
	for _, d := range s.Datagrams {
		from := nameless
		if d.From != checkpoint.None {
			from = f.sockets[d.From]
		}
		err = cmp.Or(err, syscall.Sendto(from, d.Data, syscall.MSG_DONTWAIT, to))
	}
	return err
}

// aim connects lone socket i to the receiver of its datagrams.
func (f *files) aim(i int, s *checkpoint.Socket) error {
	if s.Remote == "" {
		return nil
	}
	to, err := s.Parse(checkpoint.Text(f.path(s.Remote)))
	if err == nil {
		err = syscall.Connect(f.sockets[i], to)
	}
	if err == syscall.EPERM && f.rehearsal { // the receiver accepts only the original
		return nil
	}
	return err
}

// connect makes socket i and its peer. It closes the other end if the job has none.
func (f *files) connect(i int) (err error) {
	s, peer := &f.r.Sockets[i], &checkpoint.Socket{}
	anywhere := map[int]checkpoint.Text{syscall.AF_INET: "127.0.0.1:0", syscall.AF_INET6: "[::1]:0"}[s.Domain]
	if s.Peer != checkpoint.None {
		peer = &f.r.Sockets[s.Peer]
	}
	var ends [2]int
	if s.Domain == syscall.AF_UNIX {
		ends, err = syscall.Socketpair(s.Domain, s.Type|syscall.SOCK_CLOEXEC, 0)
	} else if f.rehearsal {
		ends, err = connectTCP(s, peer, anywhere, anywhere)
	} else if ends, err = connectTCP(s, peer, s.Address, peer.Address); err != nil { // its ports are taken, or it was another address
		f.warn("A TCP connection within the job works, but has got other ports or addresses, because its own are not free here.")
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
		err = cmp.Or(err, syscall.SetNonblock(other, true), fill(other, x.Unread))
		for _, d := range x.Datagrams {
			err = cmp.Or(err, fill(other, d.Data))
		}
		if err == nil && x.Ended && x.Shutdown == 0 { // otherwise settle does it
			err = syscall.Shutdown(other, syscall.SHUT_WR)
		}
	}
	return err
}

func connectTCP(a, b *checkpoint.Socket, atA, atB checkpoint.Text) (ends [2]int, err error) {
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

// bound returns a socket like s with an address, which an ended instance of the job may have used.
func bound(s *checkpoint.Socket, address checkpoint.Text) (int, error) {
	fd, err := s.New()
	if err != nil {
		return 0, err
	}
	if setOptions(fd, s); address == "" {
		return fd, nil
	}
	to, err := s.Parse(address)
	if err == nil && s.Type == syscall.SOCK_STREAM {
		err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	}
	if err == nil && s.Foreign && s.Lone && s.Remote == "" {
		err = syscall.SetsockoptInt(fd, syscall.IPPROTO_IP, syscall.IP_FREEBIND, 1)
	}
	if err == nil {
		err = syscall.Bind(fd, to)
	}
	if err != nil {
		syscall.Close(fd)
	}
	return fd, err
}
