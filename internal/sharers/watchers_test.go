package sharers

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"mosix/test/wait"
)

// TestWatcherOfASleeper: a process that has slept during one search is read again when it has run, and a watch
// that another process adds to its descriptor shows too.
func TestWatcherOfASleeper(t *testing.T) {
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC)
	must(t, err)
	inotify := os.NewFile(uintptr(fd), "inotify")
	defer inotify.Close()
	cmd := exec.Command("sh", "-c", "echo; read x; exec 4<&3 3<&-; echo; read x")
	cmd.ExtraFiles = []*os.File{inotify}
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	defer func() { _, _ = in.Close(), cmd.Wait() }() // read fails at the end of its input
	lines := bufio.NewScanner(out)
	for _, when := range []string{"while it sleeps", "after it has renumbered its descriptor"} {
		f := newFile(t)
		watcher := func() int {
			pid, _ := FindWatches(os.Getpid()).Of(linkOf(f), Open)
			return pid
		}
		if !lines.Scan() || watcher() != 0 {
			t.Fatal("the shell has ended, or a new file has a watcher")
		}
		_, err := syscall.InotifyAddWatch(fd, f.Name(), syscall.IN_OPEN)
		must(t, err)
		_, found := wait.Until(30*time.Second, func() bool { return watcher() == cmd.Process.Pid }) // after a minute, all is read again
		if !found {
			t.Fatal("no watcher", when)
		}
		fmt.Fprintln(in)
	}
}
