package sampler

import (
	"os"
	"time"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Nursery finds new processes between two samples. It looks only at the PIDs that the kernel has given
// out since the last look, so it can look often. It is not safe for concurrent use.
type Nursery struct {
	files  files
	newest int
	found  map[int]time.Time
}

const (
	nurseryTime = 3 * time.Second       // after this the Sampler knows a process
	nurseryCPU  = 10 * time.Millisecond // most processes end before
	nurserySize = 512                   // PIDs that one look tries, and processes that it follows
)

// NewNursery returns a Nursery for the processes of this machine.
func NewNursery() *Nursery {
	return &Nursery{files: files{FS: procfs.Default, buf: make([]byte, 16<<10), steady: map[string]*steady{}, used: kern.UsedTime}, found: map[int]time.Time{}}
}

// Close closes the descriptors.
func (n *Nursery) Close() { n.files.close() }

// Look returns the new processes that compute now. Each counts as one ready task.
func (n *Nursery) Look() (out []Process) {
	newest, _ := n.files.newest()
	for pid := max(n.newest, newest-nurserySize) + 1; pid <= newest && len(n.found) < nurserySize; pid++ {
		if kern.Tgkill(os.Getpid(), pid, 0) != nil { // no thread of this agent: its own clock could be read
			n.found[pid] = time.Now()
		}
	}
	n.newest = newest
	up := time.Duration(kern.Now(kern.ClockBoottime))
	for pid, at := range n.found {
		cpu, err := n.files.used(pid) // it fails for a thread
		if err != nil || time.Since(at) > nurseryTime {
			delete(n.found, pid)
			continue
		}
		if cpu < nurseryCPU {
			continue
		}
		st, err := n.files.info(pid, nil)
		if age := up - time.Duration(st.Start)*procfs.Tick; err == nil && st.State == 'R' && age < nurseryTime {
			out = append(out, Process{PID: pid, Start: st.Start, Command: st.Comm, PPID: st.PPID, CPU: cpu, ReadyTasks: 1, Age: age,
				RSS: uint64(st.RSSPages) * mem.PageSize, Young: true})
		}
	}
	return out
}
