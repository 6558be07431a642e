package shelljob

import (
	"slices"
	"strconv"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Terminal has the device numbers of the terminal of a job: its controlling one, and those of its standard streams.
type Terminal [][2]uint32

// TerminalOf returns the terminal of the job with these roots.
func TerminalOf(roots []int) (t Terminal) {
	for _, pid := range roots {
		t = append(t, controlling(pid))
		for n := range 3 {
			if device, ok := deviceOf(pid, n); ok {
				t = append(t, device)
			}
		}
	}
	return t
}

func controlling(pid int) [2]uint32 {
	st, _ := procfs.Default.Stat(pid) // zero if it has ended
	return [2]uint32{uint32(st.TTYMajor()), uint32(st.TTYMinor())}
}

func deviceOf(pid, fd int) (device [2]uint32, isTerminal bool) {
	f, _ := kern.Cached(procfs.Default.Path(pid, "fd", strconv.Itoa(fd))) // zero if it is closed
	if device = [2]uint32{f.RdevMajor, f.RdevMinor}; device == [2]uint32{5, 0} {
		device = controlling(pid) // /dev/tty
	}
	return device, f.IsTerminal()
}

func (t Terminal) has(pid, fd int) bool {
	device, ok := deviceOf(pid, fd)
	return ok && slices.Contains(t, device)
}

// Stream reports whether a descriptor leads to t, and for which standard stream it stands. A shell parks its own
// streams above 9 while a command has others, and libuv opens each again. In doubt, it is an output.
func (t Terminal) Stream(pid, fd int) (n int, ok bool) {
	if ok = t.has(pid, fd); !ok || fd <= 2 {
		return fd, ok
	}
	info, _ := procfs.Default.FDInfo(pid, fd) // zero if it is closed
	same := func(n int) bool { return kern.SameOpenFile(pid, fd, pid, n) }
	parked := fd > 9 && info.Flags&syscall.O_CLOEXEC != 0 && info.Flags&syscall.O_NONBLOCK == 0
	switch {
	case !info.Writable():
		return 0, true
	case !t.has(pid, 1) && info.Flags&syscall.O_NONBLOCK == 0 && (same(0) || same(2) || !t.has(pid, 2)):
		return 1, true
	case parked && !t.has(pid, 2) && same(0) && same(1):
		return 2, true
	case parked && !t.has(pid, 0) && same(1) && same(2), same(0) && !same(1) && !same(2):
		return 0, true
	case same(1):
		return 1, true
	}
	return 2, true
}
