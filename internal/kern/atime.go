package kern

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Atime has the facts from which Linux decides whether a read sets the access time of a file.
type Atime struct {
	Atime, Mtime, Ctime int64 // ns since 1970
	IsDirectory         bool
	MountFlags          int64 // as FSOf returns them
}

// AtimeOf returns these facts for the file at path, and follows links. Its statfs may ask a file server.
func AtimeOf(path string) (Atime, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_BASIC_STATS, &st); err != nil {
		return Atime{}, fmt.Errorf("statx %s: %w", path, err)
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err != nil {
		return Atime{}, fmt.Errorf("statfs %s: %w", path, err)
	}
	ns := func(t unix.StatxTimestamp) int64 { return t.Sec*1e9 + int64(t.Nsec) }
	return Atime{Atime: ns(st.Atime), Mtime: ns(st.Mtime), Ctime: ns(st.Ctime),
		IsDirectory: st.Mode&unix.S_IFMT == unix.S_IFDIR, MountFlags: fs.Flags}, nil
}

// IsDue reports whether a read at the time now, in ns, sets the access time. See relatime in mount(8).
func (a Atime) IsDue(now int64) bool {
	const day = 24 * 3600 * 1e9
	switch {
	case a.MountFlags&(FSReadOnly|FSNoAtime) != 0, a.IsDirectory && a.MountFlags&unix.ST_NODIRATIME != 0:
		return false
	case a.MountFlags&FSRelAtime == 0:
		return true
	}
	return a.Atime <= a.Mtime || a.Atime <= a.Ctime || now-a.Atime >= day
}
