package kern

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

const (
	fileRoom = 1 << 20 // what WriteRoom returns if there is room, in bytes
	// minFree is the free space below which WriteRoom reports no room. Other programs write too, and
	// a write of one byte can take a whole block.
	minFree = 64 * fileRoom
	// smallestMaxSize is the lowest limit for the size of a file on the file systems of WriteRoom:
	// that of ext2 with blocks of 1 KiB.
	smallestMaxSize = 16 << 30
)

// WriteRoom returns how many bytes can be written to f without an error, or 0 if that is not known.
// It is known only for regular files on ext2, ext3, ext4, xfs and tmpfs without quotas. On btrfs,
// statfs shows neither qgroups nor the lack of space for metadata. With O_DIRECT, O_SYNC and O_DSYNC
// the result is 0, because the program relies on the result of such a write.
func WriteRoom(f *os.File) (room int) {
	_ = control(f, func(fd int) {
		if hasFreeSpace(fd) && takesWrites(fd) && !hasQuotas(fd) {
			room = fileRoom
		}
	})
	return room
}

// DiskRoom returns the free bytes of the file system of f, or 0 if that keeps its files in memory.
func DiskRoom(f *os.File) (room uint64) {
	_ = control(f, func(fd int) {
		var fs unix.Statfs_t
		if unix.Fstatfs(fd, &fs) == nil && fs.Type != unix.TMPFS_MAGIC && fs.Type != unix.RAMFS_MAGIC {
			room = fs.Bavail * uint64(fs.Bsize)
		}
	})
	return room
}

// hasFreeSpace reports whether the file system of fd has minFree bytes left that a write can surely use.
func hasFreeSpace(fd int) bool {
	var fs unix.Statfs_t
	if unix.Fstatfs(fd, &fs) != nil || fs.Flags&(unix.ST_RDONLY|unix.ST_SYNCHRONOUS) != 0 {
		return false
	}
	free := fs.Bavail*uint64(fs.Bsize) >= minFree // Bavail lacks the blocks that are reserved for root
	switch fs.Type {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC:
		return free
	case unix.TMPFS_MAGIC: // Blocks is 0 without a size limit. Another process can seal a memfd.
		seals, err := unix.FcntlInt(uintptr(fd), unix.F_GET_SEALS, 0)
		return (free || fs.Blocks == 0) && err == nil && seals&^unix.F_SEAL_EXEC == unix.F_SEAL_SEAL
	}
	return false
}

// takesWrites reports whether fd is a regular file that is open for buffered writes, and is well below smallestMaxSize.
func takesWrites(fd int) bool {
	var st unix.Statx_t
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err != nil || flags&unix.O_ACCMODE == unix.O_RDONLY || flags&(unix.O_DIRECT|unix.O_SYNC|unix.O_DSYNC) != 0 ||
		unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_TYPE|unix.STATX_SIZE, &st) != nil ||
		st.Mode&unix.S_IFMT != unix.S_IFREG || st.Attributes&unix.STATX_ATTR_IMMUTABLE != 0 {
		return false
	}
	at, err := unix.Seek(fd, 0, io.SeekCurrent)
	return err == nil && max(uint64(at), st.Size) < smallestMaxSize-fileRoom
}
