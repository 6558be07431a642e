package procfs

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
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC)
	must(err)
	inotify := os.NewFile(uintptr(fd), "inotify")
	defer inotify.Close()
	cmd := exec.Command("sh", "-c", "echo; read x; exec 4<&3 3<&-; echo; read x")
	cmd.ExtraFiles = []*os.File{inotify}
	in, err := cmd.StdinPipe()
	must(err)
	out, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	defer func() { _, _ = in.Close(), cmd.Wait() }() // read fails at the end of its input
	lines := bufio.NewScanner(out)
	for _, when := range []string{"while it sleeps", "after it has renumbered its descriptor"} {
		dir, st := t.TempDir(), syscall.Stat_t{}
		if must(syscall.Stat(dir, &st)); !lines.Scan() || Watcher(st.Ino) != 0 {
			t.Fatal("the shell has ended, or a new directory has a watcher")
		}
		_, err := syscall.InotifyAddWatch(fd, dir, syscall.IN_OPEN)
		must(err)
		_, found := wait.Until(30*time.Second, func() bool { return Watcher(st.Ino) == cmd.Process.Pid }) // after a minute, all is read again
		if !found {
			t.Fatal("no watcher", when)
		}
		fmt.Fprintln(in)
	}
}
