package kern

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

// OnDyingThread runs do on an OS thread that exits afterwards. So the kernel detaches the thread's
// tracees, and no other goroutine inherits changed thread settings. The main thread is never used:
// it ends only with the program, and the kernel sometimes treats it as the whole process.
func OnDyingThread(do func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		if syscall.Gettid() == syscall.Getpid() {
			OnDyingThread(do)
			runtime.UnlockOSThread()
			return
		}
		do()
	}()
	<-done
}

// spared has the time of the last call of SpareThreads.
var spared struct {
	sync.Mutex
	at time.Time
}

// SpareThreads gives the Go runtime enough idle threads that it needs no new one in the next moments.
// A new thread would take a PID that the caller has chosen for another task. Of calls that follow each other
// within a second only the first starts threads, because ns_last_pid may be set during the later ones.
func SpareThreads() {
	spared.Lock()
	defer spared.Unlock()
	if time.Since(spared.at) > time.Second {
		// The runtime reuses a thread only after it has parked. On a busy machine it first waits for a processor.
		tids := occupyThreads(min(runtime.GOMAXPROCS(0), 16) + 14)
		for began := time.Now(); len(tids) > 0 && time.Since(began) < time.Second; time.Sleep(time.Millisecond) {
			tids = slices.DeleteFunc(tids, func(tid int) bool { return tid == syscall.Gettid() || !isRunnable(tid) })
		}
	}
	spared.at = time.Now()
}

// occupyThreads uses n threads at the same time, and returns their TIDs.
func occupyThreads(n int) []int {
	var locked, done sync.WaitGroup
	tids := make([]int, n)
	locked.Add(n)
	for i := range n {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			tids[i] = syscall.Gettid()
			locked.Done()
			locked.Wait()
		})
	}
	done.Wait()
	return tids
}

// isRunnable reports whether a thread of this process runs, or waits for a processor.
func isRunnable(tid int) bool {
	status, err := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/status", tid))
	return err == nil && bytes.Contains(status, []byte("\nState:\tR"))
}
