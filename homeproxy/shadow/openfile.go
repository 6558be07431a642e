package shadow

import (
	"fmt"
	"os"
	"slices"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/kern"
)

// For a regular file that a guest has open read-only, home sends the host the attributes, and a
// version of the content. For a file that is open for writing, it sends only the attributes, with
// the result of the open. Package files says how long the host uses them.

// fileOfLocked returns Result.File and Result.Position for call j of thread tid. It returns nil if
// the file is neither on a local file system nor on a shared mount. It also returns nil if another
// process can replace the descriptor.
func (s *Shadow) fileOfLocked(tid id.HomePID, j *job, ret int64) (*homeproxy.File, uint64) {
	if !j.File || ret < 0 || s.looks.names == nil {
		return nil, 0
	}
	fd := int32(j.Args[0])
	if homeproxy.Opens(j.Nr) {
		fd = int32(ret)
	}
	f := s.ownDescriptorLocked(tid, fd)
	if f == nil {
		return nil, 0
	}
	defer f.Close()
	// Do not query the file system: a user's FUSE server could block this agent.
	o, err := kern.ObjectOf(f)
	writes := homeproxy.OpensToWrite(j.Nr, j.Args)
	if err != nil || o.Mode&modeType != modeRegular || !writes && !kern.ReadsOnly(f) {
		return nil, 0
	}
	is := &homeproxy.File{Volatile: !isOnDisk(s.PID, ownPath(f))}
	if j.Shared && !writes {
		is.Path = s.looks.names.sharedPath(f, o)
	}
	if is.Volatile && is.Path == "" {
		return nil, 0
	}
	if is.Stat, err = kern.StatBytes(f); err != nil {
		return nil, 0
	}
	if homeproxy.Reads(j.Nr) && ret > 0 && ret < is.Size() { // a program seldom reads a file twice
		s.looks.names.versions.assign(f, is)
	}
	return is, s.positionLocked(j, fd, f)
}

// Fetch reads the file behind descriptor fd into b, starting at offset off, and returns the number
// of bytes. It returns 0 if the file does not have the given version. Fetch reads only from the
// page cache. For other data the host must send the read to the shadow.
func (s *Shadow) Fetch(fd int32, version uint64, off int64, b []byte) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.looks.names
	if n == nil || s.closed || s.ended || off < 0 { // for preadv2, -1 means the file position
		return 0
	}
	f, err := kern.PidfdGetfd(s.pidfd, int(fd), "descriptor of a shadow")
	if err != nil {
		return 0
	}
	defer f.Close()
	o, err := kern.ObjectOf(f)
	if err != nil || o.Mode&modeType != modeRegular || !kern.ReadsOnly(f) || !isOnDisk(s.PID, ownPath(f)) {
		return 0
	}
	got := kern.InMemory(f, off, b)
	// Compare after the read, because a writer changes the times before the content.
	if stat, err := kern.StatBytes(f); err != nil || !n.versions.has(&homeproxy.File{Stat: stat}, version) {
		return 0
	}
	return got
}

const modeRegular = 0x8000

// isOnDisk reports whether the file at path, on a mount of process pid, changes only through system
// calls on this machine. It does not touch the file system.
func isOnDisk(pid int, path string) bool {
	return slices.Contains(watchableTypes, kern.FileSystemOf(pid, path))
}

func ownPath(f *os.File) string { return fmt.Sprintf("/proc/thread-self/fd/%d", f.Fd()) }

// sharedPath returns the path of the file f if it is on a shared mount and every user may read it.
// Otherwise it returns "". It does not touch the file system of f, which may be a user's FUSE mount
// below a shared one.
func (n *Names) sharedPath(f *os.File, o kern.Object) string {
	if len(n.shared) == 0 || o.Mode&0o004 == 0 {
		return ""
	}
	link := ownPath(f)
	path, _ := os.Readlink(link)
	dir := n.shared.Of(path)
	if dir == "" {
		return ""
	}
	mount, err := kern.Cached(dir)
	file, fileErr := kern.Cached(link)
	if err != nil || fileErr != nil || file.DevMajor != mount.DevMajor || file.DevMinor != mount.DevMinor {
		return ""
	}
	return path
}
