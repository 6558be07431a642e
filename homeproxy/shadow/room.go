package shadow

import (
	"os"

	"mosix/homeproxy"
	"mosix/homeproxy/late"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// roomOfLocked returns how many more bytes can be written to j's descriptor without an error, if
// the host has asked and the write was complete. That space is reserved. It returns 0 if the process could notice that a
// later write is delayed. That is the case if the process shares its descriptor table, has mapped
// the file, has RLIMIT_FSIZE set, or has a late error pending.
func (s *Shadow) roomOfLocked(tid id.HomePID, j *job, ret int64) uint32 {
	counts := j.Nr != abi.SysWritev && j.Nr != abi.SysPwritev // true if args[2] is a byte count
	if !j.Room || ret <= 0 || counts && uint64(ret) != j.Args[2] || late.In(s.Region).Pending() || !s.isRegular(j.Args[0]) {
		return 0
	}
	if at := fileAt(s.fdPath(tid, j.Args[0])); s.mapped[at] || s.common[at] {
		return 0
	}
	f := s.ownDescriptorLocked(tid, int32(j.Args[0]))
	if f == nil {
		return 0
	}
	defer f.Close()
	room := kern.WriteRoom(f)
	if room == 0 || s.limitsFiles() {
		return 0
	}
	if facts, err := kern.CachedOf(f); err != nil || !s.reserveLocked(facts) {
		return 0
	}
	return uint32(min(room, homeproxy.MaxData))
}

// ownDescriptorLocked returns a copy of descriptor fd of thread tid. It returns nil if another
// process can replace the descriptor, or if the thread has a descriptor table of its own.
func (s *Shadow) ownDescriptorLocked(tid id.HomePID, fd int32) *os.File {
	if !s.ownsDescriptorsLocked() {
		return nil
	}
	if same, err := kern.SameDescriptors(s.PID, int(tid)); err != nil || !same {
		return nil
	}
	f, err := kern.PidfdGetfd(s.pidfd, int(fd), "descriptor of a shadow")
	if err != nil {
		return nil
	}
	return f
}

// ownsDescriptorsLocked is like sharesNoDescriptors, but caches the answer in s.fdTable.
func (s *Shadow) ownsDescriptorsLocked() bool {
	if s.fdTable == unknown {
		s.fdTable = isShared
		if s.sharesNoDescriptors() {
			s.fdTable = isAlone
		}
	}
	return s.fdTable == isAlone
}

// limitsFiles reports whether RLIMIT_FSIZE is set: a write beyond it raises SIGXFSZ. The answer is
// not cached, because another process can set the limit.
func (s *Shadow) limitsFiles() bool {
	const limitFileSize, unlimited = 1, ^uint64(0) // RLIMIT_FSIZE, RLIM_INFINITY
	all, err := procfs.Default.Limits(s.PID)
	return err != nil || all[limitFileSize].Soft != unlimited
}
