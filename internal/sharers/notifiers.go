package sharers

import (
	"os"
	"strings"
	"sync"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// mark is a watch of a process.
type mark struct {
	procfs.Mark
	pid int
}

// marks has the watches of all other processes. It does not change after its search.
type marks struct {
	byInode  map[uint64][]mark // procfs.WholeMount is a key too
	byDevice map[procfs.Dev]uint64
	events   uint64 // of all
}

func newMarks() marks { return marks{byInode: map[uint64][]mark{}, byDevice: map[procfs.Dev]uint64{}} }

func (ms *marks) add(m mark) {
	ms.byInode[m.Inode] = append(ms.byInode[m.Inode], m)
	ms.byDevice[m.Dev] |= m.Events
	ms.events |= m.Events
}

// lastSearch has the result of the last search for watches. Most processes of a desktop sleep, and it would
// take tens of milliseconds to read their descriptors again.
var lastSearch = struct {
	mu        sync.Mutex
	began     time.Time
	notifiers map[int]*notifier // by PID
	marks     marks
	repeats   allowance
}{repeats: allowance{burst: 250 * time.Millisecond}}

// findMarks returns the result of a search that has begun after the call.
func findMarks() marks {
	asked := time.Now()
	lastSearch.mu.Lock()
	defer lastSearch.mu.Unlock()
	if lastSearch.began.After(asked) {
		return lastSearch.marks
	}
	return searchMarksLocked()
}

// findMarksIfCheap returns the result of a search that has begun at most age before the call. Each guest repeats this
// call, and is one more process to search. So fresh is false, and the result older, if the allowance is used up.
func findMarksIfCheap(age time.Duration) (_ marks, fresh bool) {
	oldest := time.Now().Add(-age)
	lastSearch.mu.Lock()
	defer lastSearch.mu.Unlock()
	if !lastSearch.began.After(oldest) && lastSearch.repeats.permits(time.Now()) {
		searchMarksLocked()
		lastSearch.repeats.spend(lastSearch.began, time.Now())
	}
	return lastSearch.marks, lastSearch.began.After(oldest)
}

func searchMarksLocked() marks {
	lastSearch.began = time.Now()
	all := newMarks()
	notifiers := map[int]*notifier{}
	self := os.Getpid()
	err := newWalk(procfs.Default).visitNew(func(p process) {
		if p.pid == self {
			return
		}
		n := lastSearch.notifiers[p.pid]
		if n == nil {
			n = &notifier{}
		}
		notifiers[p.pid] = n
		n.renew(p)
		for _, m := range n.marks {
			all.add(mark{m, p.pid})
		}
	})
	if err == nil { // otherwise the last result is the better one
		lastSearch.notifiers, lastSearch.marks = notifiers, all
	}
	return lastSearch.marks
}

// notifier has the inotify and fanotify descriptors of one process.
type notifier struct {
	used   time.Duration // CPU time of the process before its descriptors were listed
	listed time.Time
	fds    []Descriptor
	marks  []procfs.Mark
	until  time.Time // when marks is read again
}

// renew reads what may have changed. Another process can share a descriptor, or the whole table. So the marks of
// a sleeping process are read for a hundredth of the time, and its descriptors once a minute.
func (n *notifier) renew(p process) {
	used, err := kern.UsedTime(p.pid)
	if err != nil || used != n.used || time.Since(n.listed) > time.Minute {
		*n = notifier{used: used, listed: time.Now()}
		if err := p.eachTable(n.list); err != nil && !isDenied(err) {
			n.listed = time.Time{}
		}
	}
	began := time.Now()
	if began.Before(n.until) {
		return
	}
	n.marks = nil
	for _, d := range n.fds {
		info, _ := p.fs.FDInfo(d.PID, d.FD) // no marks if it has been closed
		for _, m := range info.Marks {
			if m.Events&(Access|Modify|CloseWrite|CloseNoWrite|Open) != 0 {
				n.marks = append(n.marks, m)
			}
		}
	}
	n.until = began.Add(100 * time.Since(began))
}

// list adds the descriptors of thread tid. It is an argument for eachTable.
func (n *notifier) list(tid int) (bool, error) {
	fds, err := procfs.Default.Links(tid)
	for _, fd := range fds {
		if strings.HasPrefix(fd.Link, "anon_inode:") && strings.Contains(fd.Link, "notify") {
			n.fds = append(n.fds, Descriptor{tid, fd.N})
		}
	}
	return len(fds) > 0, err
}
