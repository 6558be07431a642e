package kern_test

import (
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"

	"mosix/internal/kern"
	"mosix/test/wait"
)

// TestOnDyingThread runs functions from many goroutines, so that some begin on the main thread. Each
// must run on another thread, which must end.
func TestOnDyingThread(t *testing.T) {
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 50 {
				tid := 0
				kern.OnDyingThread(func() { tid = syscall.Gettid() })
				if tid == 0 || tid == os.Getpid() {
					t.Errorf("it ran on thread %d of process %d", tid, os.Getpid())
					return
				}
				err := wait.Err("the thread ends", func() bool {
					_, err := os.Stat(fmt.Sprintf("/proc/self/task/%d", tid))
					return err != nil
				})
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}
