package save

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
)

// socket is an element of Job.Sockets, with what finds its peer.
type socket struct {
	*opening
	kern.SocketState
	closed bool
}

// addOptions adds the settings in which the socket fd differs from a new one, and sets saved.Foreign.
func addOptions(saved *checkpoint.Socket, fd int) error {
	const bindAddressNoPort = 24
	fresh, err := saved.New()
	if err != nil {
		return err
	}
	defer syscall.Close(fresh)
	for _, setting := range kern.Settings(fd) {
		if !setting.Holds(fresh) {
			saved.Options = append(saved.Options, checkpoint.Option(setting))
		}
	}
	saved.AllOptions = true
	if saved.AnyPort() == "" {
		return nil
	}
	address, err := saved.Parse(saved.AnyPort())
	_ = syscall.SetsockoptInt(fresh, syscall.IPPROTO_IP, bindAddressNoPort, 1) // without it, bind takes a free port for a moment
	saved.Foreign = err == nil && syscall.Bind(fresh, address) == syscall.EADDRNOTAVAIL
	return err
}

// isNetwork reports whether h is a socket of another family than Unix.
func (h holder) isNetwork() (yes bool) {
	_ = h.withNumber(func(fd int) error { // fails if the running job has just closed it
		family, err := syscall.GetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_DOMAIN)
		yes = err == nil && family != syscall.AF_UNIX
		return nil
	})
	return yes
}

func (s *socket) isIP() bool { return s.Domain == syscall.AF_INET || s.Domain == syscall.AF_INET6 }

func (s *socket) isTCP() bool {
	return s.isIP() && s.Type == syscall.SOCK_STREAM && (s.Protocol == syscall.IPPROTO_TCP || s.Protocol == checkpoint.MPTCP)
}

// hadEmpty has the inodes of the sockets in which this agent has seen an empty datagram. The kernel skips one at the
// next look, so these sockets are saved only without datagrams.
var hadEmpty sync.Map

func (f *files) addSocket(o *opening) {
	s, saved := socket{opening: o}, checkpoint.Socket{Peer: checkpoint.None}
	f.failed(o.holder, o.with(func(end *os.File) (err error) {
		s.SocketState, err = kern.StateOf(end, f.frozen)
		s.closed, saved.Ended = kern.HangsUp(end)
		return err
	}))
	known := s.Domain == syscall.AF_UNIX || s.isTCP() || s.isIP() && s.Type == syscall.SOCK_DGRAM && s.Protocol == syscall.IPPROTO_UDP
	if s.Domain != 0 && (!known || s.Extras) {
		f.refuse(Connection, "It has a socket that is not for TCP, UDP or Unix, or that has a filter or a multicast group.", "%v, of family %d", o.holder, s.Domain)
		s.Domain = 0
	}
	for _, d := range s.Datagrams {
		if len(d.Data) == 0 {
			hadEmpty.Store(o.facts.Inode, true)
		}
		_, had := hadEmpty.Load(o.facts.Inode)
		s.Busy = s.Busy || had
	}
	saved.Domain, saved.Type, saved.Protocol, saved.Address, saved.Backlog, saved.Unread = s.Domain, s.Type, s.Protocol, checkpoint.AddressOf(s.Own), s.Backlog, s.Unread
	saved.Shutdown = s.Shutdown
	if f.frozen && s.Domain != 0 {
		f.failed(o.holder, o.withNumber(func(fd int) error { return addOptions(&saved, fd) }))
	}
	o.File.Ref, f.sockets, f.job.Sockets = len(f.sockets), append(f.sockets, s), append(f.job.Sockets, saved)
}

// isPeerOf reports whether s and o are the ends of one connection, or of a socketpair.
func (s *socket) isPeerOf(o socket) bool {
	if s.Domain == syscall.AF_UNIX {
		return uint64(s.PeerInode) == o.facts.Inode
	}
	return o.isTCP() && checkpoint.SameAddress(o.Own, s.Peer) && checkpoint.SameAddress(o.Peer, s.Own)
}

func (f *files) finishSockets() {
	const why = "It has a socket that leads to a process that is not its descendant, or to another machine; try again when it has closed that."
	for i, s := range f.sockets {
		if s.Domain == 0 { // it could not be read, or is refused
			continue
		}
		saved := &f.job.Sockets[i]
		if saved.Lone = s.Peer == nil || s.Type == syscall.SOCK_DGRAM && checkpoint.AddressOf(s.Peer) != ""; saved.Lone {
			saved.Remote = checkpoint.AddressOf(s.Peer)
			f.locate(s, saved)
		} else {
			saved.Peer = slices.IndexFunc(f.sockets, s.isPeerOf)
		}
		if saved.Peer != checkpoint.None && f.sockets[saved.Peer].Sent > s.Received { // the kernel sends on while the job is frozen
			s.Busy = true
		}
		switch other := f.outside.of(s.facts).pid; {
		case s.leadsToSSSD() && !s.Busy:
		case other != 0:
			f.refuse(Connection, why, "%v, which process %d has too", s.holder, other)
		case saved.Lone && saved.Ended:
			f.refuse(Connection, "It has a socket that was reset or shut down; try again when it has closed that.", "%v", s.holder)
		case !saved.Lone && saved.Peer == checkpoint.None && (s.isIP() || !s.closed):
			f.refuse(Connection, why, "%v, to %s", s.holder, cmp.Or(checkpoint.AddressOf(s.Peer), "a local process"))
		case f.frozen && (s.Busy || !f.addDatagrams(s, saved)):
			f.refuse(Connection, "A connection, a datagram or a descriptor waits in one of its sockets; try again.", "%v", s.holder)
		}
		if len(saved.Datagrams) > 0 || saved.Lone && (s.Backlog == 0 || !s.isTCP()) {
			f.job.Files[s.file].Kind = checkpoint.Endpoint
		}
	}
}

// locate finds the file of a Unix socket that has a path.
func (f *files) locate(s socket, saved *checkpoint.Socket) {
	if s.Domain != syscall.AF_UNIX {
		return
	}
	base := "root"
	if saved.Directory = f.directory(s.pid); !strings.HasPrefix(string(saved.Address), "/") {
		base = "cwd"
	}
	if s.FileInode == 0 {
		return
	}
	file := opening{}
	file.facts, _ = kern.Cached(procfs.Default.Path(s.pid, base) + "/" + string(saved.Address)) // zero if it is missing
	if saved.Owner = file.owner(); uint32(file.facts.Inode) != s.FileInode {
		f.refuse(Connection, "It has a Unix socket whose file was removed or renamed.", "%v, at %s", s.holder, saved.Address)
	}
}

// addDatagrams reports whether a restart can send the waiting datagrams again from the same addresses.
func (f *files) addDatagrams(s socket, saved *checkpoint.Socket) bool {
	for _, d := range s.Datagrams {
		from := checkpoint.None
		if saved.Lone && checkpoint.AddressOf(d.From) != "" {
			if from = slices.IndexFunc(f.sockets, func(o socket) bool {
				return o.Domain == s.Domain && o.Type == s.Type && checkpoint.SameAddress(o.Own, d.From)
			}); from < 0 {
				return false
			}
		}
		saved.Datagrams = append(saved.Datagrams, checkpoint.Datagram{From: from, Data: d.Data})
	}
	return true
}
