package homeproxy

import (
	"encoding/binary"
)

// File is home's description of a regular file that a process has open read-only, or has just opened
// for writing.
type File struct {
	Stat []byte // the file's struct stat
	// Version names the content, for Fetch frames and the host's cache; 0: the host must not cache it.
	Version uint64
	// Stable says that any change of the content also changes Version. Otherwise a process may write
	// through a mapping, and each description has a new Version.
	Stable bool

	// These fields are set only if the request has Request.Shared.
	Path     string // the file's path on a shared mount; empty: only home can read the file
	Volatile bool   // other machines can change the file without home noticing
}

// Identity returns a string that is equal on two nodes if they see the same state of the same file.
// It has the inode number, size, mtime and ctime.
func (f *File) Identity() string {
	return string(f.Stat[statInode:][:8]) + string(f.Stat[statSize:][:8]) + string(f.Stat[statMtime:][:32])
}

// Device returns st_dev as a comparable string.
func (f *File) Device() string { return string(f.Stat[:8]) }

// Size returns the size of the file in bytes.
func (f *File) Size() int64 { return int64(binary.LittleEndian.Uint64(f.Stat[statSize:])) }

// Changed returns st_ctim in ns.
func (f *File) Changed() int64 {
	ctime := f.Stat[statMtime+16:]
	return int64(binary.LittleEndian.Uint64(ctime)*1e9 + binary.LittleEndian.Uint64(ctime[8:]))
}

// Offsets in struct stat. st_ctim follows st_mtim.
const (
	statInode = 8
	statSize  = 48
	statMtime = 88
)

const (
	nrOpen       = 2
	nrFstat      = 5
	nrPread      = 17
	nrNewfstatat = 262
	nrOpenat     = 257

	atEmptyPath = 0x1000
)

// Opens reports whether a call returns a descriptor of a file that it has opened by its name.
func Opens(nr uint32) bool { return nr == nrOpen || nr == nrOpenat }

// OpensToRead reports whether a call opens a file for reading, and not as a directory or a path.
func OpensToRead(nr uint32, args [6]uint64) bool {
	return Opens(nr) && openFlags(nr, args)&(openAccess|openDirectory|openPath) == 0
}

// OpensToWrite reports whether a call opens a named file with O_WRONLY or O_RDWR.
func OpensToWrite(nr uint32, args [6]uint64) bool {
	const writeOnly, readWrite = 1, 2
	how := openFlags(nr, args) & (openAccess | openDirectory | openPath)
	return Opens(nr) && (how == writeOnly || how == readWrite)
}

// O_ACCMODE, O_DIRECTORY and O_PATH.
const openAccess, openDirectory, openPath = 3, 0x10000, 0x200000

func openFlags(nr uint32, args [6]uint64) uint64 {
	if nr == nrOpenat {
		return args[2]
	}
	return args[1]
}

// Reads reports whether a call is read or pread64.
func Reads(nr uint32) bool { return nr == nrRead || nr == nrPread }

// MayOwe reports whether Request.Owed can be set for a call.
func MayOwe(nr uint32) bool {
	const munmap, pwrite = 11, 18
	return nr == nrWrite || nr == pwrite || nr == nrLseek || nr == munmap
}

// AsksTerminal reports whether a call is the TCGETS or TCGETS2 ioctl, which isatty uses. For a
// regular file on a local file system that ioctl fails with ENOTTY.
func AsksTerminal(nr uint32, args [6]uint64) bool {
	cmd := uint32(args[1])
	return nr == nrIoctl && (cmd == askTerminal || cmd == askTerminal2)
}

// UsesFile reports whether cached data about the open file args[0] can help to answer a call.
func UsesFile(nr uint32, args [6]uint64) bool {
	_, stats := StatBuffer(nr, args)
	return stats || Reads(nr) || nr == nrLseek
}

// NeedsEmptyPath reports whether a call refers to its descriptor only if its path is empty, as
// newfstatat does with AT_EMPTY_PATH.
func NeedsEmptyPath(nr uint32) bool { return nr == nrNewfstatat }

// Replaced returns the descriptor that close, dup2 or dup3 replaces. The result one is false for
// other calls, which may replace several descriptors.
func Replaced(nr uint32, args [6]uint64) (fd int32, one bool) {
	switch nr {
	case nrClose:
		return int32(args[0]), true
	case nrDup2, nrDup3:
		return int32(args[1]), true
	}
	return 0, false
}

// largestFile keeps sums of offsets and lengths from overflowing. Home serves larger files.
const largestFile = 1 << 61

// Valid reports whether a host can use f.
func (f *File) Valid() bool { return len(f.Stat) == sizeStat && uint64(f.Size()) <= largestFile }

// StatBuffer returns the address of the struct stat of an fstat, or of a newfstatat with
// AT_EMPTY_PATH. ok is false for other calls.
func StatBuffer(nr uint32, args [6]uint64) (at uint64, ok bool) {
	if nr == nrNewfstatat {
		return args[2], args[3] == atEmptyPath
	}
	return args[1], nr == nrFstat
}

// Range returns the part of the file that a read of size bytes at offset at returns. buffer is the
// address of its output. ok is false if the kernel may refuse the arguments: then home must answer.
func (f *File) Range(buffer, size, at uint64) (off, end int64, ok bool) {
	const userEnd, most = 1<<47 - 4096, 0x7ffff000 // end of the user address space; MAX_RW_COUNT
	if at > largestFile || size > most || buffer > userEnd-size {
		return 0, 0, false
	}
	return min(int64(at), f.Size()), min(int64(at+size), f.Size()), true
}
