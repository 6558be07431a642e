package sampler

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"syscall"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// maxKept limits the descriptors that stay open. Reading an open file costs a fifth of opening it
// again, but each one keeps some kernel memory of a process that may have ended.
const maxKept = 600

// files reads /proc by plain system calls, and keeps the descriptors of the files that it reads each
// time. Package os would enter each file into the poller, which costs as much as the reading does.
type files struct {
	procfs.FS
	counts bool // the kernel has schedstat
	// used reads the CPU time of a process. It is nil if FS is not the /proc of the agent's own PID
	// namespace.
	used   func(pid int) (time.Duration, error)
	open   int // descriptors that are kept for processes
	buf    []byte
	steady map[string]*steady // by path
}

// steady is a file that is read in each period.
type steady struct {
	file   kept
	absent int // number of reads that fail without a look, because the file was not there
}

// absentFor is how many periods pass before a missing file is looked for again. A control group
// gets its files when an administrator turns on the controller.
const absentFor = 10

// kept is a descriptor that stays open; its zero value is none.
type kept struct {
	fd   int
	open bool
}

// tids lists the threads of a process. single: it had one thread at the last look. Then the number
// of links of its task directory shows whether that has changed, without reading the directory.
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
// file that does not exist is looked for again after absentFor periods.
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

// close closes the descriptors of regular.
func (f *files) close() {
	for _, s := range f.steady {
		if s.file.open {
			syscall.Close(s.file.fd)
		}
	}
	clear(f.steady)
}

// again returns the contents of a file whose descriptor is kept, or is kept from now on if there is room.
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
		return nil, fmt.Errorf("read %s: %w", path, err)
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

// info reads the stat file of a process; with k its descriptor is kept.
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

// counters reads the kernel's counters of a thread. The descriptor is kept if the process is followed.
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
	return procfs.ParseSchedStat(b)
}

// guess replaces counters if the kernel has no schedstat: a thread in state R counts as ready since
// the last look.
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

// newest returns the number that the kernel gave to a process or thread last. ok is false if it is
// not known.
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

// clock returns kern.UsedTime if it and newest tell about the processes of fs, or nil. self is the
// agent's PID there.
func clock(fs procfs.FS, self int) func(pid int) (time.Duration, error) {
	_, err := kern.UsedTime(1)
	if err != nil || self != os.Getpid() || !fs.Live() {
		return nil
	}
	return kern.UsedTime
}
