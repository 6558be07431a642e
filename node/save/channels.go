package save

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"syscall"

	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
)

// This file describes the pipes and sockets of a job.

// pipe has a descriptor of each end that the job has.
type pipe struct {
	index          int
	reader, writer *holder
}

// addPipe returns the index of the pipe of h.
func (f *files) addPipe(h holder, file *checkpoint.File) int {
	p := f.pipes[h.Link]
	if p == nil {
		p = &pipe{index: len(f.job.Pipes)}
		f.pipes[h.Link], f.job.Pipes = p, append(f.job.Pipes, checkpoint.Pipe{})
	}
	if file.Writes() {
		p.writer = &h
	}
	if file.Flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		p.reader = &h
	}
	if file.Flags&syscall.O_DIRECT != 0 {
		f.refuse(Descriptor, "It has a pipe in packet mode, which a restart cannot fill again.", "%v", h)
	}
	return p.index
}

func (f *files) finishPipes() {
	const why = "It has a pipe to a process that is not its descendant; save their common ancestor, or give it a file with mosixctl redirect."
	for _, link := range slices.Sorted(maps.Keys(f.pipes)) {
		p := f.pipes[link]
		h, saved := *cmp.Or(p.reader, p.writer), &f.job.Pipes[p.index]
		if pid := f.outside[link]; pid != 0 {
			f.refuse(OpenPipe, why, "%v, which process %d has too", h, pid)
		} else if f.frozen {
			f.failed(h, h.with(func(end *os.File) (err error) {
				if closed, _ := kern.HangsUp(end); !closed && (p.reader == nil || p.writer == nil) {
					f.refuse(OpenPipe, why, "%v", h)
				}
				if saved.Size, _ = kern.PipeFill(end); p.reader != nil {
					saved.Unread, err = kern.PeekPipe(end)
				}
				return err
			}))
		}
	}
}

// socket is an element of Job.Sockets, with what finds its peer.
type socket struct {
	holder
	kern.SocketState
	inode  uint64
	closed bool
}

// options lists the socket options that a restart sets again.
var options = [][2]int{
	{syscall.SOL_SOCKET, syscall.SO_REUSEADDR}, {syscall.SOL_SOCKET, 15 /* SO_REUSEPORT */}, {syscall.SOL_SOCKET, syscall.SO_KEEPALIVE},
	{syscall.SOL_SOCKET, syscall.SO_PASSCRED}, {syscall.SOL_SOCKET, syscall.SO_RCVTIMEO}, {syscall.SOL_SOCKET, syscall.SO_SNDTIMEO},
	{syscall.IPPROTO_TCP, syscall.TCP_NODELAY}, {syscall.IPPROTO_IPV6, syscall.IPV6_V6ONLY},
}

// addSocket returns the index of the socket h.
func (f *files) addSocket(h holder, inode uint64) int {
	s, saved := socket{holder: h, inode: inode}, checkpoint.Socket{Peer: checkpoint.None}
	f.failed(h, h.with(func(end *os.File) (err error) {
		s.SocketState, err = kern.StateOf(end)
		s.closed, saved.Ended = kern.HangsUp(end)
		for _, o := range options {
			if v := kern.SocketOption(end, o[0], o[1]); v != nil {
				saved.Options = append(saved.Options, checkpoint.Option{Level: o[0], Name: o[1], Value: v})
			}
		}
		return err
	}))
	saved.Domain, saved.Type, saved.Address, saved.Backlog, saved.Unread = s.Domain, s.Type, checkpoint.AddressOf(s.Own), s.Backlog, s.Unread
	f.sockets, f.job.Sockets = append(f.sockets, s), append(f.job.Sockets, saved)
	return len(f.sockets) - 1
}

func (f *files) finishSockets() {
	const why = "It has a socket that leads to a process that is not its descendant, or to another machine; try again when it has closed that."
	for i, s := range f.sockets {
		peer, saved := checkpoint.None, &f.job.Sockets[i]
		switch {
		case s.Domain == 0: // it could not be read
			continue
		case s.Domain == syscall.AF_UNIX && s.Peer != nil:
			inode, err := kern.UnixPeer(s.inode)
			f.failed(s.holder, err)
			peer = slices.IndexFunc(f.sockets, func(o socket) bool { return o.inode == inode })
		case s.Domain == syscall.AF_UNIX || s.Protocol != syscall.IPPROTO_TCP || s.Peer == nil && s.Backlog == 0:
			f.refuse(Connection, "It has a socket that is neither connected within the job nor listens for TCP.", "%v", s.holder)
			continue
		case s.Peer != nil:
			peer = slices.IndexFunc(f.sockets, func(o socket) bool {
				return checkpoint.AddressOf(o.Own) == checkpoint.AddressOf(s.Peer) && checkpoint.AddressOf(o.Peer) == saved.Address
			})
		}
		switch alone := s.Backlog > 0 || s.Domain == syscall.AF_UNIX && s.closed; {
		case f.outside[s.Link] != 0:
			f.refuse(Connection, why, "%v, which process %d has too", s.holder, f.outside[s.Link])
		case peer == checkpoint.None && !alone:
			f.refuse(Connection, why, "%v, to %s", s.holder, cmp.Or(checkpoint.AddressOf(s.Peer), "a local process"))
		case s.Busy && f.frozen:
			f.refuse(Connection, "A connection, a datagram or a descriptor waits in one of its sockets; try again.", "%v", s.holder)
		}
		saved.Peer = peer
	}
}
