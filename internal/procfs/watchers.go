package procfs

import (
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"mosix/internal/kern"
)

// Watcher returns another process that has an inotify or fanotify watch for opens, reads or closes
// on one of these inodes, or 0. It ignores devices, whose numbers differ on btrfs and overlayfs.
func Watcher(inodes ...uint64) int {
	const access, closeNoWrite, open = 0x1, 0x10, 0x20
	all := Watchers(access | closeNoWrite | open)
	for _, inode := range inodes {
		if pid := all[inode].PID; pid != 0 {
			return pid
		}
	}
	return 0
}

// WholeMount is the key of Watchers for a fanotify mark on a mount or a file system.
const WholeMount = 0

// Watch says that processes watch an inode.
type Watch struct {
	PID    int // one of them
	Events uint64
}

// lastSearch has the result of the last call of Watchers, by PID. Most processes of a desktop sleep, and it would
// take tens of milliseconds to read their descriptors again.
var lastSearch struct {
	mu  sync.Mutex
	all map[int]*notifier
}

// notifier has the inotify and fanotify descriptors of one process.
type notifier struct {
	used   time.Duration // CPU time of the process before its descriptors were listed
	listed time.Time
	fds    []int
	marks  []Mark
	until  time.Time // when marks is read again
}

// renew reads what may have changed. Another process can share a descriptor, or the whole table. So the marks of
// a sleeping process are read for a hundredth of the time, and its descriptors once a minute.
func (n *notifier) renew(pid int) {
	if used, err := kern.UsedTime(pid); err != nil || used != n.used || time.Since(n.listed) > time.Minute {
		*n = notifier{used: used, listed: time.Now()}
		fds, _, _ := Default.Links(pid) // empty if the process has ended
		for _, fd := range fds {
			if strings.HasPrefix(fd.Link, "anon_inode:") && strings.Contains(fd.Link, "notify") {
				n.fds = append(n.fds, fd.N)
			}
		}
	}
	if began := time.Now(); began.After(n.until) {
		n.marks = nil
		for _, fd := range n.fds {
			info, _ := Default.FDInfo(pid, fd) // no marks if it has been closed
			n.marks = append(n.marks, info.Marks...)
		}
		n.until = began.Add(100 * time.Since(began))
	}
}

// Watchers returns the inodes that other processes watch for one of the events.
func Watchers(events uint64) map[uint64]Watch {
	lastSearch.mu.Lock()
	defer lastSearch.mu.Unlock()
	pids, _ := Default.PIDs() // the agent does not start without /proc
	all, earlier := map[uint64]Watch{}, lastSearch.all
	lastSearch.all = make(map[int]*notifier, len(pids))
	for _, pid := range slices.DeleteFunc(pids, func(pid int) bool { return pid == os.Getpid() }) {
		n := earlier[pid]
		if n == nil {
			n = &notifier{}
		}
		lastSearch.all[pid] = n
		n.renew(pid)
		for _, m := range n.marks {
			if m.Events&events != 0 {
				all[m.Inode] = Watch{pid, all[m.Inode].Events | m.Events&events}
			}
		}
	}
	return all
}
