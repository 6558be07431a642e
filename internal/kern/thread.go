package kern

import (
	"runtime"
	"sync"
	"syscall"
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

// SpareThreads makes the Go runtime start enough threads now that it needs no new one in the next moments.
// A new thread would take a PID that the caller has chosen for another task.
func SpareThreads() {
	var locked, done sync.WaitGroup
	n := min(runtime.GOMAXPROCS(0), 16) + 4
	locked.Add(n)
	for range n {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			locked.Done()
			locked.Wait()
		})
	}
	done.Wait()
}
