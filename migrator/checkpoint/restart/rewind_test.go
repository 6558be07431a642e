package restart

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"mosix/internal/sharers"
)

// kill -9 returns before a process has closed its files. A tracer holds this one at the beginning of its exit.
func TestKilledWriterIsNoRival(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	out, err := os.Create(filepath.Join(t.TempDir(), "out"))
	check(err)
	defer out.Close()
	runtime.LockOSThread() // this thread is the tracer
	cmd := exec.Command("sleep", "600")
	cmd.Stdout, cmd.SysProcAttr = out, &syscall.SysProcAttr{Ptrace: true, Pdeathsig: syscall.SIGKILL}
	check(cmd.Start())
	writer := cmd.Process.Pid
	awaitChange := func() {
		t.Helper()
		_, err := syscall.Wait4(writer, nil, 0, nil)
		check(err)
	}
	awaitChange()
	check(syscall.PtraceSetOptions(writer, syscall.PTRACE_O_TRACEEXIT))
	check(syscall.PtraceCont(writer, 0))
	if pid, answer := rivalOf(int(out.Fd())); pid != writer || answer != sharers.Shared {
		t.Errorf("with the living writer %d, the rival is %d (%v)", writer, pid, answer)
	}

	check(cmd.Process.Kill())
	awaitChange()
	answered := make(chan sharers.Answer, 1)
	go func() {
		_, answer := rivalOf(int(out.Fd()))
		answered <- answer
	}()
	time.Sleep(200 * time.Millisecond)
	if len(answered) > 0 {
		t.Error("the search has not waited for the killed writer")
	}
	check(syscall.PtraceCont(writer, 0))
	awaitChange()
	if answer := <-answered; answer != sharers.Alone {
		t.Errorf("the answer is %v, want %v", answer, sharers.Alone)
	}
}
