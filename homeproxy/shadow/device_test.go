package shadow

import (
	"os"
	"runtime"
	"syscall"
	"testing"

	"mosix/internal/feature"
)

// No test may run on the main thread. It never ends, and /proc shows what it has unshared as the state
// of the whole process.
func init() { runtime.LockOSThread() }

// TestOwnDescriptors: the same number is another descriptor in a thread that has a table of its own.
func TestOwnDescriptors(t *testing.T) {
	feature.Need(t, feature.Kcmp)
	if !oneTable(os.Getpid()) {
		t.Error("the threads of this process have the same descriptors")
	}
	runtime.LockOSThread() // the thread ends with the test
	if err := syscall.Unshare(syscall.CLONE_FILES); err != nil {
		t.Fatal(err)
	}
	if oneTable(os.Getpid()) {
		t.Error("a thread has a descriptor table of its own, which was not noticed")
	}
}
