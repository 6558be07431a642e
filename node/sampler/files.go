package sampler

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"syscall"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// maxKept limits the number of descriptors that stay open. Rereading an open file costs a fifth of
// reopening it. But each descriptor pins kernel memory of a process that may have ended.
const maxKept = 600

// files reads /proc with plain system calls, and keeps files open that it reads in every period.
// Package os would register each file with the runtime's poller, which costs as much as the read.
type files struct {
	procfs.FS
	counts bool // the kernel has schedstat
	// used reads the CPU time of a process. It is nil if FS is not the /proc of the agent's own PID
	// namespace.
	used   func(pid int) (time.Duration, error)
	open   int // number of open per-process descriptors; at most maxKept
	buf    []byte
	steady map[string]*steady // files read in every period, keyed by path
}

func newFiles(proc procfs.FS) files {
	return files{FS: proc, buf: make([]byte, 16<<10), steady: map[string]*steady{}}
}

// steady is a file that is read in each period.
type steady struct {
	file   kept
	absent int // remaining reads that return ErrNotExist without trying to open the file
}

// absentFor is how many periods pass before the sampler tries to open a missing file again. A
// control group gets its files when an administrator turns on the controller.
const absentFor = 10

// kept is a descriptor that stays open; the zero value means no descriptor.
type kept struct {
	fd   int
	open bool
}

// tids lists the TIDs of a process. single says that it had one thread at the last sample. In that
// case the link count of /proc/PID/task shows whether this is still true, without reading the
// directory.
func (f *files) tids(pid int, single bool) ([]int, error) {
	if single {
		var st syscall.Stat_t
		if err := syscall.Stat(f.Path(pid, "task"), &st); err != nil {
			return nil, err
		}
		if st.Nlink == 3 {
			return []int{pid}, nil
		}
	}
	return f.Tasks(pid)
}

// read returns the contents of a file, valid until the next read.
func (f *files) read(path string) ([]byte, error) {
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	defer syscall.Close(fd)
	return f.pread(fd)
}

// regular returns the contents of a file that is read in each period. Its descriptor stays open. A
// missing file is tried again after absentFor periods.
func (f *files) regular(path string) ([]byte, error) {
	s := f.steady[path]
	if s == nil {
		s = &steady{}
		f.steady[path] = s
	}
	if s.absent > 0 {
		s.absent--
		return nil, fmt.Errorf("open %s: %w", path, fs.ErrNotExist)
	}
	if s.file.open {
		if n, err := syscall.Pread(s.file.fd, f.buf, 0); err == nil && n > 0 {
			return f.buf[:n], nil
		}
		syscall.Close(s.file.fd) // the control group was removed, and may exist again
		s.file = kept{}
	}
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			s.absent = absentFor - 1
		}
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	s.file = kept{fd, true}
	return f.pread(fd)
}

// close closes the descriptors that the method regular has opened.
func (f *files) close() {
	for _, s := range f.steady {
		if s.file.open {
			syscall.Close(s.file.fd)
		}
	}
	clear(f.steady)
}

// again rereads path through the descriptor k. If k is not open, it opens the file and keeps the
// descriptor in k, unless maxKept descriptors are open.
func (f *files) again(k *kept, path string) ([]byte, error) {
	if !k.open {
		if f.open >= maxKept {
			return f.read(path)
		}
		fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", path, err)
		}
		f.open++
		*k = kept{fd, true}
	}
	b, err := f.pread(k.fd)
	if err != nil || len(b) == 0 {
		f.drop(k)
		return nil, fmt.Errorf("read %s: %w", path, cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return b, nil
}

func (f *files) pread(fd int) ([]byte, error) {
	n, err := syscall.Pread(fd, f.buf, 0)
	return f.buf[:max(n, 0)], err
}

// drop closes a kept descriptor.
func (f *files) drop(k *kept) {
	if k.open {
		syscall.Close(k.fd)
		f.open--
		*k = kept{}
	}
}

// info reads /proc/PID/stat. If k is not nil, the descriptor stays open in k.
func (f *files) info(pid int, k *kept) (procfs.Stat, error) {
	if k == nil {
		return f.Stat(pid)
	}
	b, err := f.again(k, f.Path(pid, "stat"))
	if err != nil {
		return procfs.Stat{}, err
	}
	return procfs.ParseStat(b)
}

// counters reads the schedstat file of a thread. If follow is true, the descriptor stays open in k.
func (f *files) counters(pid, tid int, k *kept, follow bool) (procfs.SchedStat, error) {
	var b []byte
	var err error
	switch {
	case follow:
		b, err = f.again(k, f.Path(pid, "task", strconv.Itoa(tid), "schedstat"))
	case pid == tid:
		b, err = f.read(f.Path(pid, "schedstat"))
	default:
		return f.SchedStat(pid, tid)
	}
	if err != nil {
		return procfs.SchedStat{}, err
	}
	st, err := procfs.ParseSchedStat(b)
	return st.WithEmulated(tid), err
}

// guess stands in for the method counters if the kernel has no schedstat. A thread in state R
// counts as ready for the whole elapsed time.
func (f *files) guess(pid, tid int, last procfs.SchedStat, elapsed time.Duration) (procfs.SchedStat, error) {
	st, err := f.TaskStat(pid, tid)
	if err == nil && st.State == 'R' {
		last.Wait += max(0, elapsed)
	}
	return last, err
}

// uptime reads the time since boot, on the same clock as the start times of processes.
func (f *files) uptime() (time.Duration, error) {
	b, err := f.regular(f.Root + "/uptime")
	if err != nil {
		return 0, err
	}
	return procfs.ParseUptime(b)
}

// newest returns the PID or TID that the kernel allocated most recently, from /proc/loadavg. ok is
// false if it is unknown.
func (f *files) newest() (pid int, ok bool) {
	if f.used == nil {
		return 0, false
	}
	b, err := f.regular(f.Root + "/loadavg")
	if err != nil {
		return 0, false
	}
	fields := bytes.Fields(b)
	pid, err = strconv.Atoi(string(fields[len(fields)-1]))
	return pid, err == nil
}

// clock returns kern.UsedTime if that function works and fs is the live /proc of the agent's PID
// namespace. Otherwise it returns nil. self is the agent's PID according to fs.
func clock(fs procfs.FS, self int) func(pid int) (time.Duration, error) {
	_, err := kern.UsedTime(1)
	if err != nil || self != os.Getpid() || !fs.Live() {
		return nil
	}
	return kern.UsedTime
}
