package shadow

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/burst"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
)

// descriptors implements ledger.Process. It asks no file server. Shadow.mu is held during its methods.
type descriptors struct {
	s       *Shadow
	alone   map[int32]bool   // the answers of Alone
	flying  time.Time        // until then, survey assumes that a socket hides descriptors
	locks   map[uint64]bool  // the inodes on which the process has POSIX locks; nil: not known
	watched *sharers.Watches // what other processes watch
	until   time.Time        // when watched is read again

	private map[int32]bool // the searches of Private
	passes  bool           // the process may have sent descriptors through a socket, where no search finds them
}

func (ds *descriptors) path(fd int32) string { return fmt.Sprintf("/proc/%d/fd/%d", ds.s.PID, fd) }

func fileIn(f kern.FileFacts) ledger.File {
	return ledger.File{Dev: uint64(f.DevMajor)<<32 | uint64(f.DevMinor), Inode: f.Inode}
}

// typeOf returns the type of a file with this mode and device number. A regular file is ledger.Seekable.
func typeOf(mode, major, minor uint32) ledger.Type {
	const memory, console, control, firstPty, lastPty = 1, 4, 5, 136, 143
	switch mode & syscall.S_IFMT {
	case syscall.S_IFREG, syscall.S_IFDIR, syscall.S_IFLNK:
		return ledger.Seekable
	case syscall.S_IFIFO:
		return ledger.Pipe
	case syscall.S_IFCHR:
		if major == memory && slices.Contains([]uint32{3, 5, 8, 9}, minor) { // null, zero, random, urandom
			return ledger.Empty
		}
		if major == console || major == control && minor == 0 || major >= firstPty && major <= lastPty {
			return ledger.Terminal
		}
	}
	return ledger.Other
}

// describeProbed describes the file f, which a call of the process names. To undo the open
// of a file would release the process's POSIX locks on it.
func (ds *descriptors) describeProbed(f kern.FileFacts) ledger.Descriptor {
	d := ledger.Descriptor{File: fileIn(f), Size: int64(f.Size), Changed: f.Ctime}
	if !ds.hasPOSIXLock(f.Inode) {
		d.Type = typeOf(f.Mode, f.RdevMajor, f.RdevMinor)
	}
	return d
}

// hasPOSIXLock reports whether the process may have a POSIX lock on a file with this inode number.
func (ds *descriptors) hasPOSIXLock(inode uint64) bool {
	ds.findLocks()
	return ds.locks[inode]
}

// findLocks sets ds.locks, unless it is known.
func (ds *descriptors) findLocks() {
	if ds.locks != nil {
		return
	}
	ds.locks = map[uint64]bool{}
	fds, _ := procfs.Default.FDNumbers(ds.s.PID) // empty if the process has ended
	for _, fd := range fds {
		info, err := procfs.Default.FDInfo(ds.s.PID, fd) // in doubt, the file counts as locked
		if err != nil || slices.ContainsFunc(info.Locks, func(l procfs.FileLock) bool { return l.Kind == "POSIX" }) {
			ds.locks[fileAt(ds.path(int32(fd))).inode] = true
		}
	}
}

// Unlocks implements ledger.Process. A close releases the POSIX locks of all descriptors of its file.
func (ds *descriptors) Unlocks(fd int32, d ledger.Descriptor) bool {
	info, err := procfs.Default.FDInfo(ds.s.PID, int(fd))
	return err != nil || len(info.Locks) > 0 || ds.hasPOSIXLock(d.File.Inode)
}

// Describe implements ledger.Process.
func (ds *descriptors) Describe(fd int32) (d ledger.Descriptor) {
	const openPath, unbuffered = 0x200000, syscall.O_DIRECT | syscall.O_DSYNC
	s := ds.s
	f, err := kern.Cached(ds.path(fd))
	info, err2 := procfs.Default.FDInfo(s.PID, int(fd))
	if err == nil && err2 == nil {
		d = ledger.Descriptor{Type: typeOf(f.Mode, f.RdevMajor, f.RdevMinor), File: fileIn(f), Position: int64(info.Pos), Size: int64(f.Size),
			Writes: info.Writable(), Nonblocking: info.Flags&syscall.O_NONBLOCK != 0,
			Cloexec: info.Flags&syscall.O_CLOEXEC != 0, Unlinked: f.Nlink == 0, Changed: f.Ctime}
	} else if os.IsNotExist(err) {
		d.Type = ledger.Closed
	}
	switch is := fileOf(f); {
	case !s.ownsDescriptorsLocked(), d.Type == ledger.Pipe && info.Flags&(syscall.O_DIRECT|openPath) != 0:
		d.Type = ledger.Other
	case info.Counter:
		d.Type, d.Size = ledger.Counter, int64(info.Count)
	case d.Type == ledger.Seekable:
		system := kern.FileSystemOf(s.PID, ds.path(fd))
		d.Generated = slices.Contains([]string{"proc", "sysfs", "cgroup", "cgroup2"}, system)
		isPlain := f.IsRegular() && info.Flags&unbuffered == 0 && !s.mapped[is] && !s.common[is]
		if isPlain && slices.Contains(watchableTypes, system) {
			d.Type = ledger.Disk
		}
	}
	return d
}

// Opened notes that the process has just opened fd.
func (ds *descriptors) Opened(fd int32) { ds.alone[fd] = true }

// Forget drops the answers that the call r may change.
func (ds *descriptors) Forget(r homeproxy.Request) {
	if r.Nr == burst.Call || r.Nr == abi.SysFutex { // they reach only memory
		return
	}
	shared, all := homeproxy.Shares(r.Nr, r.Args)
	if delete(ds.private, shared); all || homeproxy.MayAddEdges(r) || r.Nr == abi.SysRecvmsg || r.Nr == abi.SysRecvmmsg {
		clear(ds.private)
	}
	if all {
		clear(ds.alone)
		ds.passes = ds.passes || r.Nr == abi.SysSendmsg || r.Nr == abi.SysSendmmsg
	} else if fd, one := homeproxy.Replaced(r.Nr, r.Args); one {
		delete(ds.alone, fd)
		delete(ds.private, fd)
	}
	reach := homeproxy.ReachOf(r)
	if !homeproxy.Lookup(r.Nr).MovesData() && reach != homeproxy.ReachesWait && reach != homeproxy.ReachesDup { // it may take a lock
		ds.locks = nil
	}
}

func pageRanges(pages []mem.Addr) (rs []mem.Range) {
	for _, a := range pages {
		rs = append(rs, mem.Range{Start: a, End: a + mem.PageSize})
	}
	return rs
}

// Twins implements ledger.Process. There are none if the filter of the process forbids the dup3 of a takeover.
func (ds *descriptors) Twins(fd int32) (twins []int32) {
	fds, _ := procfs.Default.FDNumbers(ds.s.PID) // empty if the process has ended
	for _, n := range fds {
		if n != int(fd) && kern.SameOpenFile(ds.s.PID, int(fd), ds.s.PID, n) && ds.s.allows(abi.SysDup3, [6]uint64{uint64(n), uint64(fd)}) {
			twins = append(twins, int32(n))
		}
	}
	return twins
}
