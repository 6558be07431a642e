package files

import (
	"bytes"

	"mosix/homeproxy"
	"mosix/homeproxy/namecache"
	"mosix/internal/abi"
	"mosix/internal/mem"
)

const (
	// moment is how long attributes and content hold if the guest hears nothing from home, in ns.
	// It bounds how late a guest that polls a file sees a change.
	moment = second / 200
	// volatileMoment replaces moment on a network file system. It is the default of NFS's acregmin.
	volatileMoment = 3 * second
)

// Indexes of Table.fetches.
const (
	fromHome = iota
	fromMount
)

// Shared identifies a file of home that the host may also reach, through a shared mount.
type Shared struct{ Path, Identity string }

// openFile is the regular file that the guest's last call at home has opened, examined or read.
// Unless that call was an open, the descriptor is open only for reading.
type openFile struct {
	homeproxy.File
	fd    int32
	life  int64
	until int64
	at    int64 // the file position; -1: another descriptor may share it, so only home knows it
	// reader is set if that call was a read. It has updated the access time and made an inotify
	// event, which also stand for the reads that the host answers.
	reader *namecache.Reader
	read   bool // that call was a read, perhaps at the end of the file
	shared Shared
	// If the file is not stable, its blocks are from different times. Home reads them in ascending
	// order, so the guest must too: a read before floor, the last block read, goes home.
	floor int64
}

// learnFile stores the description of descriptor fd that came with a result. It returns false if
// it is of no use to ask again soon.
func (t *Table) learnFile(fd int32, r *record, req homeproxy.Request, res homeproxy.Result, now int64) bool {
	d := res.File
	if d == nil || !d.Valid() || t.cache == nil || !t.hearsOnlyHome() {
		return false
	}
	f := &openFile{File: *d, fd: fd, life: moment, at: int64(res.Position) - 1, read: homeproxy.Reads(req.Nr) && req.Args[2] > 0}
	f.Stat = bytes.Clone(d.Stat)
	if d.Stable && d.Path != "" && !r.distant && t.cache.Shared(d.Path) {
		f.shared = Shared{d.Path, d.Identity()}
	}
	if d.Volatile {
		if f.shared == (Shared{}) { // home's agent does not read from a file server, which could block it
			return !f.read // only the result of a read says whether the file is stable
		}
		f.life = volatileMoment
	}
	if f.read && res.Ret > 0 && d.Version != 0 {
		f.reader = &namecache.Reader{Content: t.cache.Content(d)}
	}
	f.until, t.file = now+f.life, f
	return true
}

// useFile answers fstat, isatty, lseek, read and pread for the file of the last call at home.
func (t *Table) useFile(c Call) (Action, int64) {
	f := t.file
	if f == nil || int32(c.Args[0]) != f.fd {
		return Forward, 0
	}
	switch to, stats := homeproxy.StatBuffer(c.Nr, c.Args); {
	case c.Now > f.until:
		// The next data renews until, and was asked for earlier than a forwarded read would be.
		if homeproxy.Reads(c.Nr) && (t.fetches[fromHome].Serves(f.reader) || t.fetches[fromMount].Serves(f.reader)) {
			return Wait, 0
		}
	case stats:
		if (!homeproxy.NeedsEmptyPath(c.Nr) || t.isEmptyPath(c.Args[1])) && t.copyOut(to, f.Stat) {
			return Answer, 0
		}
	case homeproxy.AsksTerminal(c.Nr, c.Args) && !f.Volatile: // a file server may know this ioctl
		return Answer, -enotty
	case c.Nr == abi.SysLseek && f.at >= 0:
		if to, ok := f.Seek(c.Args, f.at); ok && t.movePosition(c, to, to) {
			return Answer, to
		}
	case c.Nr == abi.SysRead && f.at >= 0:
		do, n := t.read(c, uint64(f.at))
		if do != Answer || t.movePosition(c, f.at+n, n) {
			return do, n
		}
	case c.Nr == abi.SysPread64:
		return t.read(c, c.Args[3])
	}
	return Forward, 0
}

func (t *Table) isEmptyPath(at uint64) bool {
	var b [1]byte
	got, _ := t.process.ReadMemory(mem.Addr(at), b[:])
	return got == 1 && b[0] == 0
}

// movePosition sets the position of t.file for the call c, whose result is ret. Home is owed an
// lseek. It returns false if the queue is full.
func (t *Table) movePosition(c Call, to, ret int64) bool {
	f := t.file
	if to != f.at && !t.queue.add(c, Owed{Nr: abi.SysLseek, FD: f.fd, Offset: to}, 0, ret, nil) {
		return false
	}
	f.at = to
	return true
}

// read answers a read at offset at from the cache, or lets it wait for blocks that are on their way.
func (t *Table) read(c Call, at uint64) (Action, int64) {
	f := t.file
	off, end, ok := f.Range(c.Args[1], c.Args[2], at)
	switch {
	case !ok || !f.read:
		return Forward, 0
	case off == end:
		return Answer, 0
	case f.reader == nil, off < f.floor:
		return Forward, 0
	}
	var ask []namecache.Fetch
	var done, wait bool
	fetches, to := &t.fetches[fromHome], c.Args[1]
	if f.shared != (Shared{}) {
		fetches = &t.fetches[fromMount]
	}
	t.cache.Blocks(f.reader.Content, func(b *namecache.Blocks) {
		done = b.Read(f.reader.Content, off, end, func(data []byte) bool {
			to += uint64(len(data))
			return t.copyOut(to-uint64(len(data)), data)
		})
		if done {
			ask = fetches.Answered(b, f.reader, off, end)
		} else {
			ask, wait = fetches.Missed(b, f.reader, off, end)
		}
	})
	for _, x := range ask {
		if f.shared != (Shared{}) {
			t.process.ReadShared(f.shared, x)
		} else {
			t.process.Fetch(f.fd, x)
		}
	}
	switch {
	case wait:
		return Wait, 0
	case !done:
		return Forward, 0
	case !f.Stable:
		f.floor = (end - 1) &^ (namecache.BlockSize - 1)
	}
	return Answer, end - off
}

// Fetched stores the answer to the oldest Process.Fetch or, if shared is true, Process.ReadShared.
// It does not retain data. It returns false if there was no such request.
func (t *Table) Fetched(shared bool, data []byte, now int64) bool {
	from := fromHome
	if shared {
		from = fromMount
	}
	x, ok := t.fetches[from].Arrived(len(data))
	if !ok || t.cache == nil {
		return ok
	}
	t.cache.PutBlocks(x.Reader.Content, x.Off, data)
	switch f := t.file; {
	case f == nil || f.reader != x.Reader:
	case len(data) > 0: // the sender has compared the file's size and times after it has read the data
		f.until = now + f.life
	default:
		if r := t.records[f.fd]; r != nil && shared {
			r.distant = true
		}
		t.forgetMoment()
	}
	return true
}
