package shadow

import (
	"os"

	"mosix/homeproxy"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/kern"
)

// outlets has this agent's copies of the descriptors of held calls. SIGKILL closes the originals.
type outlets struct {
	channels map[ledger.File]*os.File // pipes and terminals
	files    map[outletKey]outlet
	// locks has the descriptors with a flock or an OFD lock. The next holder must find the output written.
	locks map[int32]*os.File
	// losesLock says that the process has a lock which no copy keeps, such as a POSIX lock.
	losesLock bool
}

type outletKey struct {
	fd   int32
	file ledger.File
}

// outlet leads to a regular file.
type outlet struct {
	*os.File
	// served says that File has O_PATH, because the close of a copy would flush the file to its server.
	served bool
}

func newOutlets() outlets {
	return outlets{channels: map[ledger.File]*os.File{}, files: map[outletKey]outlet{}, locks: map[int32]*os.File{}}
}

func (o *outlets) isEmpty() bool { return len(o.channels)+len(o.files) == 0 }

// openOutlet adds the outlet of the held call e, if that is possible.
func (k *kernel) openOutlet(e ledger.Entry) {
	o, key := &k.outlets, outletKey{e.FD, e.File}
	if o.channels[e.File] != nil || o.files[key].File != nil {
		return
	}
	f, err := kern.PidfdGetfd(k.s.pidfd, int(e.FD), "descriptor of a shadow")
	switch {
	case err == nil && isChannel(e):
		o.channels[e.File] = f
	case err == nil:
		o.files[key] = outlet{File: f}
	case e.Type == ledger.Served && (k.Describe(e.FD).Appending || k.Alone(e.FD)): // a new open would not move a shared position
		if f, err := kern.Handle(k.path(e.FD)); err == nil {
			o.files[key] = outlet{File: f, served: true}
		}
	}
}

// keepLocks copies the descriptors through which the process has locks.
func (k *kernel) keepLocks() {
	o := &k.outlets
	if len(o.files) == 0 {
		return
	}
	k.findLocks()
	for inode := range k.locks {
		o.losesLock = o.losesLock || inode != 0 // 0: another thread has just closed the descriptor
	}
	for _, fd := range k.locking {
		if o.locks[fd] != nil {
			continue
		}
		if f, err := kern.PidfdGetfd(k.s.pidfd, int(fd), "descriptor of a shadow"); err == nil {
			o.locks[fd] = f
		} else {
			o.losesLock = true
		}
	}
}

// unlock closes the copies that would keep a lock which the call r releases.
func (o *outlets) unlock(r homeproxy.Request) {
	replaced, one := homeproxy.Replaced(r.Nr, r.Args)
	for fd, f := range o.locks {
		if one && replaced == fd || r.Nr == abi.SysCloseRange {
			f.Close()
			delete(o.locks, fd)
		}
	}
}

// close closes the outlet of the held call e or, with all, each outlet of its file.
func (o *outlets) close(e ledger.Entry, all bool) {
	if all && o.channels[e.File] != nil {
		o.channels[e.File].Close()
		delete(o.channels, e.File)
	}
	for key, f := range o.files {
		if key.file == e.File && (all || key.fd == e.FD) {
			f.Close()
			delete(o.files, key)
		}
	}
}

// closeAll closes all copies. The locks go last.
func (o *outlets) closeAll() {
	for _, f := range o.files {
		f.Close()
	}
	for _, f := range o.channels {
		f.Close()
	}
	for _, f := range o.locks {
		f.Close()
	}
	clear(o.files)
	clear(o.channels)
	clear(o.locks)
	o.losesLock = false
}
