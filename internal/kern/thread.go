package kern

import (
	"runtime"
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
