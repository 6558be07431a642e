package shadow

import (
	"syscall"

	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

const sysStatx = 332

// describeTruncated is like describeStat for an open with O_TRUNC of the file f.
func (ds *descriptors) describeTruncated(f kern.FileFacts) ledger.Descriptor {
	s := ds.s
	d := ledger.Descriptor{Type: typeOf(f.Mode, f.RdevMajor, f.RdevMinor), File: fileIn(f)}
	mapped := s.mapped[fileOf(f)] || s.common[fileOf(f)]
	if f.IsRegular() && !mapped && !ds.hasPOSIXLock(f.Inode) && s.ownsDescriptorsLocked() && !s.kernel.HasLateError() && ds.mayTruncate(f) {
		d.Type = typeOn(mountOf(s.PID, f.Mount).FSType)
	}
	return d
}

// MayTruncate implements ledger.Process.
func (ds *descriptors) MayTruncate(fd int32) bool {
	f, err := kern.Cached(ds.path(fd))
	return err == nil && ds.mayTruncate(f)
}

// mayTruncate is MayTruncate for a file that the process can open for writing. A file without a name may be a
// sealed memfd. Landlock can forbid a truncation, and only no_new_privs hints at it.
func (ds *descriptors) mayTruncate(f kern.FileFacts) bool {
	if f.Nlink == 0 || f.AppendOnly || f.Mode&(syscall.S_ISUID|syscall.S_ISGID) != 0 || !ds.s.allows(abi.SysFtruncate, [6]uint64{}) {
		return false
	}
	st, err := procfs.Default.Status(ds.s.PID)
	return err == nil && !st.NoNewPrivs
}
