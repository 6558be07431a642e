package sampler

import (
	"os"
	"time"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Nursery finds new processes between two samples. It checks only the PIDs that the kernel has
// allocated since the last call of Look, so frequent calls are cheap. It is not safe for concurrent
// use.
type Nursery struct {
	files  files
	newest int
	found  map[int]tracked
}

// tracked is a process that Look checks.
type tracked struct {
	since time.Time
	old   bool          // it comes from Nursery.Add, and may have any age
	cpu   time.Duration // at the last Look
}

const (
	nurseryTime = 3 * time.Second       // age at which the Sampler takes over a process
	nurseryCPU  = 10 * time.Millisecond // minimum CPU time to report; most processes use less
	nurserySize = 512                   // limit on PIDs tried per Look, and on tracked processes
)

// NewNursery returns a Nursery for the processes of this machine.
func NewNursery() *Nursery {
	return &Nursery{files: files{FS: procfs.Default, buf: make([]byte, 16<<10), steady: map[string]*steady{}, used: kern.UsedTime}, found: map[int]tracked{}}
}

// Close closes the descriptors.
func (n *Nursery) Close() { n.files.close() }

// Add makes Look report an older process for as long as a new one.
func (n *Nursery) Add(pid int) { n.found[pid] = tracked{since: time.Now(), old: true} }

// Look returns the new processes that compute now. Each counts as one ready task.
func (n *Nursery) Look() (out []Process) {
	newest, _ := n.files.newest()
	for pid := max(n.newest, newest-nurserySize) + 1; pid <= newest && len(n.found) < nurserySize; pid++ {
		// Skip the agent's own threads: kern.UsedTime would succeed for their TIDs.
		if kern.Tgkill(os.Getpid(), pid, 0) != nil {
			n.found[pid] = tracked{since: time.Now()}
		}
	}
	n.newest = newest
	up := time.Duration(kern.Now(kern.ClockBoottime))
	for pid, t := range n.found {
		cpu, err := n.files.used(pid) // fails if pid is a thread and not a process
		if err != nil || time.Since(t.since) > nurseryTime {
			delete(n.found, pid)
			continue
		}
		if cpu < nurseryCPU {
			continue
		}
		ran := cpu > t.cpu+time.Millisecond // the state is that of its first thread only
		n.found[pid] = tracked{t.since, t.old, cpu}
		st, err := n.files.info(pid, nil)
		if age := up - time.Duration(st.Start)*procfs.Tick; err == nil && (st.State == 'R' || t.old && st.Threads > 1 && ran) && (age < nurseryTime || t.old) {
			out = append(out, Process{PID: pid, Start: st.Start, Command: st.Comm, PPID: st.PPID, CPU: cpu, ReadyTasks: 1, Age: age,
				RSS: uint64(st.RSSPages) * mem.PageSize, Young: age < nurseryTime})
		}
	}
	return out
}
