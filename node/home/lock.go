package home

import (
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// After a process has come home for a system call, the balancer leaves it at home for lockFirst.
// The time doubles with each repetition, up to lockLongest. It is lockFirst again if the last lock
// ended more than four times its duration ago.
const (
	lockFirst   = 2 * time.Second
	lockLongest = 5 * time.Minute
)

// lockLocked starts the lock of a process that has come home for a system call. shared says that it
// had writable shared memory when it left. The caller holds Home.mu.
func (r *record) lockLocked(shared bool) {
	first := r.lockFor == 0
	r.mayMap = first && !shared
	if first {
		r.Talk = 0 // its first stay may have covered only the program's start, which reads many files
	}
	if first || time.Since(r.LockedUntil) > r.lockFor*4 {
		r.lockFor = lockFirst
	} else {
		r.lockFor = min(2*r.lockFor, lockLongest)
	}
	r.LockedUntil = time.Now().Add(r.lockFor)
}

// UnlockSharers ends the first lock of the processes that have mapped shared memory since they came
// home, and returns them. That is how many workers start: they import their modules, and then open
// the semaphores of their pool. A process must have the same number of areas in two calls, because
// a move fails if it maps another one.
func (h *Home) UnlockSharers() (out []id.Process) {
	var locked []*record
	h.mu.Lock()
	for _, r := range h.records {
		if r.mayMap && r.away == nil && time.Now().Before(r.LockedUntil) {
			locked = append(locked, r)
		}
	}
	h.mu.Unlock()
	for _, r := range locked {
		n := sharedAreas(int(r.id.PID))
		h.mu.Lock()
		if r.mayMap && n > 0 && n == r.shared {
			r.mayMap, r.LockedUntil, out = false, time.Now(), append(out, r.id)
		}
		r.shared = n
		h.mu.Unlock()
	}
	return out
}

// sharedAreas counts the writable shared areas of a process.
func sharedAreas(pid int) (n int) {
	as, _, _ := procfs.Default.Areas(pid, "maps", mem.Range{}) // fails only if the process has ended
	for _, a := range as {
		if isSharedMemory(a) {
			n++
		}
	}
	return n
}

func isSharedMemory(a image.Area) bool { return a.Shared && a.Writable() }
