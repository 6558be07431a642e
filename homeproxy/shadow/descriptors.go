package shadow

import (
	"encoding/binary"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/burst"
	"mosix/homeproxy/late"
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
	alone   map[int32]bool       // the answers of Alone
	flying  time.Time            // until then, survey assumes that a socket hides descriptors
	reads   map[ledger.File]bool // whether the process has the reading end of a pipe
	links   []procfs.FD          // all its descriptors; nil: not known
	locks   map[uint64]bool      // the inodes on which the process has POSIX locks; nil: not known
	locking []int32              // its descriptors with other locks; valid with locks
	watched *sharers.Watches     // what other processes watch
	until   time.Time            // when watched is read again
	copied  bool                 // it is older than the last copy

	onlyReader map[int32]bool // the answers of isOnlyReader
	private    map[int32]bool // the searches of Private
	passes     bool           // the process may have sent descriptors through a socket, where no search finds them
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

// describeStat returns the type and the inode in the struct stat of a file that the process is about to open.
// To undo the open of a file would release the process's POSIX locks on it.
func (ds *descriptors) describeStat(b []byte) (d ledger.Descriptor) {
	const inodeOff, modeOff, deviceOff = 8, 24, 40
	le := binary.LittleEndian
	if d.File.Inode = le.Uint64(b[inodeOff:]); !ds.hasPOSIXLock(d.File.Inode) {
		n := le.Uint32(b[deviceOff:])
		d.Type = typeOf(le.Uint32(b[modeOff:]), n>>8&0xfff, n&0xff|n>>12&0xfff00)
	}
	return d
}

// hasPOSIXLock reports whether the process may have a POSIX lock on a file with this inode number.
func (ds *descriptors) hasPOSIXLock(inode uint64) bool {
	ds.findLocks()
	return ds.locks[inode]
}

// findLocks sets ds.locks and ds.locking, unless they are known.
func (ds *descriptors) findLocks() {
	if ds.locks != nil {
		return
	}
	ds.locks, ds.locking = map[uint64]bool{}, nil
	fds, _ := procfs.Default.FDNumbers(ds.s.PID) // empty if the process has ended
	for _, fd := range fds {
		info, err := procfs.Default.FDInfo(ds.s.PID, fd) // in doubt, the file counts as locked
		if err != nil || slices.ContainsFunc(info.Locks, func(l procfs.FileLock) bool { return l.Kind == "POSIX" }) {
			ds.locks[fileAt(ds.path(int32(fd))).inode] = true
		} else if len(info.Locks) > 0 {
			ds.locking = append(ds.locking, int32(fd))
		}
	}
}

// Unlocks implements ledger.Process. A close releases the POSIX locks of all descriptors of its file.
func (ds *descriptors) Unlocks(fd int32, d ledger.Descriptor) bool {
	info, err := procfs.Default.FDInfo(ds.s.PID, int(fd))
	return err != nil || len(info.Locks) > 0 || ds.hasPOSIXLock(d.File.Inode)
}

// servedTypes lists the file systems of ledger.Served. All of them store what is written, unlike sysfs.
var servedTypes = []string{"nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "gpfs", "beegfs", "9p", "virtiofs", "fuse", "fuseblk", "zfs", "f2fs", "ecryptfs"}

// typeOn returns the type of a buffered regular file on a file system, such as ext4 or fuse.sshfs.
func typeOn(fileSystem string) ledger.Type {
	switch name, _, _ := strings.Cut(fileSystem, "."); {
	case slices.Contains(watchableTypes, name):
		return ledger.Disk
	case slices.Contains(servedTypes, name):
		return ledger.Served
	}
	return ledger.Seekable
}

var showsProcess = regexp.MustCompile(`^/proc/\d+/(task/\d+/)?(fd|fdinfo.*|io|task)$`)

// Describe implements ledger.Process.
func (ds *descriptors) Describe(fd int32) (d ledger.Descriptor) {
	const openPath, unbuffered = 0x200000, syscall.O_DIRECT | syscall.O_DSYNC
	s := ds.s
	f, err := kern.Cached(ds.path(fd))
	info, err2 := procfs.Default.FDInfo(s.PID, int(fd))
	if err == nil && err2 == nil {
		d = ledger.Descriptor{Type: typeOf(f.Mode, f.RdevMajor, f.RdevMinor), File: fileIn(f), Position: int64(info.Pos), Size: int64(f.Size),
			Writes: info.Writable(), Appending: info.Flags&syscall.O_APPEND != 0, Nonblocking: info.Flags&syscall.O_NONBLOCK != 0,
			Cloexec: info.Flags&syscall.O_CLOEXEC != 0, Unlinked: f.Nlink == 0, Changed: f.Ctime}
	} else if os.IsNotExist(err) {
		d.Type = ledger.Closed
	}
	switch is := fileOf(f); {
	case !s.ownsDescriptorsLocked(), late.In(s.Region).Pending(), d.Type == ledger.Pipe && info.Flags&(syscall.O_DIRECT|openPath) != 0:
		d.Type = ledger.Other
	case info.Counter:
		d.Type, d.Size = ledger.Counter, int64(info.Count)
	case f.IsRegular() && info.Flags&unbuffered == 0 && !s.mapped[is] && !s.common[is]:
		system := kern.FileSystemOf(s.PID, ds.path(fd))
		d.Type, d.Generated = typeOn(system), slices.Contains([]string{"proc", "sysfs", "cgroup", "cgroup2"}, system)
	}
	if d.Type == ledger.Seekable && s.machine.Holds() {
		link, _ := os.Readlink(ds.path(fd)) // empty if fd is closed
		d.ShowsProcess = showsProcess.MatchString(link)
	}
	return d
}

// Find implements ledger.Process.
func (ds *descriptors) Find(path []byte) ledger.Descriptor {
	f, err := kern.Cached(fmt.Sprintf("/proc/%d/root%s", ds.s.PID, path))
	if err != nil {
		return ledger.Descriptor{}
	}
	return ledger.Descriptor{File: fileIn(f), Size: int64(f.Size)}
}

// Opened notes that the process has just opened fd.
func (ds *descriptors) Opened(fd int32) { ds.alone[fd] = true }

// Forget drops the answers that the call r may change.
func (ds *descriptors) Forget(r homeproxy.Request) {
	if r.Nr == burst.Call || r.Nr == abi.SysFutex { // they reach only memory
		return
	}
	shared, all := homeproxy.Shares(r.Nr, r.Args)
	if delete(ds.onlyReader, shared); all || homeproxy.MayReopen(r) {
		clear(ds.onlyReader)
	}
	if delete(ds.private, shared); all || homeproxy.MayAddEdges(r) || r.Nr == abi.SysRecvmsg || r.Nr == abi.SysRecvmmsg {
		clear(ds.private)
	}
	if all {
		clear(ds.alone)
		ds.passes = ds.passes || r.Nr == abi.SysSendmsg || r.Nr == abi.SysSendmmsg
	} else if fd, one := homeproxy.Replaced(r.Nr, r.Args); one {
		delete(ds.alone, fd)
		delete(ds.onlyReader, fd)
		delete(ds.private, fd)
	}
	if !homeproxy.Lookup(r.Nr).MovesData() && homeproxy.ReachOf(r) != homeproxy.ReachesWait {
		if clear(ds.reads); homeproxy.ReachOf(r) != homeproxy.ReachesDup { // which takes no lock
			ds.locks, ds.links = nil, nil
		}
	}
}

// RoomAtEnd implements ledger.Process.
func (ds *descriptors) RoomAtEnd(fd int32, d ledger.Descriptor) int {
	switch {
	case ds.s.limitsFiles():
		return 0
	case d.Type == ledger.Served: // even the close of a copy of fd would wait for the server
		return homeproxy.MaxData
	}
	f, err := kern.PidfdGetfd(ds.s.pidfd, int(fd), "descriptor of a shadow")
	if err != nil {
		return 0
	}
	defer f.Close()
	return kern.AppendRoom(f)
}

// Room implements ledger.Process.
func (ds *descriptors) Room(fd int32, d ledger.Descriptor) int {
	f, err := kern.PidfdGetfd(ds.s.pidfd, int(fd), "descriptor of a shadow")
	if err != nil {
		return 0
	}
	defer f.Close()
	if d.Type == ledger.Disk {
		if ds.s.limitsFiles() {
			return 0
		}
		return kern.WriteRoom(f)
	}
	link, _ := os.Readlink(ds.path(fd)) // empty if fd is closed
	switch {
	case !kern.TakesOutput(f), ds.s.kernel.Relays(d.File), d.Type == ledger.Terminal && ds.hasLink("/ptmx"):
		return 0
	case d.Type == ledger.Terminal:
		return homeproxy.MaxData
	case ds.readsPipe(d.File), !strings.HasPrefix(link, "pipe:"): // a FIFO keeps its bytes for the next reader
		return 0
	}
	return ledger.PipeRoom(kern.PipeFill(f))
}

// Watches implements ledger.Process.
func (ds *descriptors) Watches() bool { return ds.hasLink(":inotify") || ds.hasLink(":[fanotify]") }

// hasLink reports whether the link of any descriptor in /proc ends with end.
func (ds *descriptors) hasLink(end string) bool {
	if ds.links == nil {
		ds.links, _ = procfs.Default.FDs(ds.s.PID) // empty if the process has ended
	}
	return slices.ContainsFunc(ds.links, func(fd procfs.FD) bool { return strings.HasSuffix(fd.Link, end) })
}

func (ds *descriptors) readsPipe(pipe ledger.File) bool {
	if reads, known := ds.reads[pipe]; known {
		return reads
	}
	fds, err := procfs.Default.FDNumbers(ds.s.PID)
	reads := err != nil || slices.ContainsFunc(fds, func(fd int) bool {
		f, _ := kern.Cached(ds.path(int32(fd)))
		link, err := os.Lstat(ds.path(int32(fd))) // its mode shows how the file was opened
		return fileIn(f) == pipe && err == nil && link.Mode()&0o400 != 0
	})
	ds.reads[pipe] = reads
	return reads
}

// Now implements ledger.Process.
func (*descriptors) Now(clock int) int64 { return kern.Now(clock) }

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
