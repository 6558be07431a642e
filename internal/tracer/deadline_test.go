package tracer

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/test/wait"
)

// waitInVfork is a victim with a thread that no tracer can stop until standard input ends.
func waitInVfork() {
	runtime.LockOSThread()
	if pid, _, _ := syscall.RawSyscall(syscall.SYS_CLONE, syscall.CLONE_VFORK|uintptr(syscall.SIGCHLD), 0, 0); pid == 0 {
		_, _, _ = syscall.RawSyscall(syscall.SYS_READ, 0, 0, 1)
		_, _, _ = syscall.RawSyscall(syscall.SYS_EXIT, 0, 0, 0)
	}
	time.Sleep(time.Hour)
}

// lines is a log whose lines a test can wait for.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

// stuckVictim starts a process whose thread stuck cannot stop until wake is closed.
func stuckVictim(t *testing.T) (pid, stuck int, wake io.Closer) {
	t.Helper()
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), "TRACER_VICTIM=vfork")
	wake, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { wake.Close() })
	ready(t, cmd)
	pid = cmd.Process.Pid
	wait.For(t, "a thread has called vfork", func() bool {
		tids, _ := procfs.Default.Tasks(pid)
		for _, tid := range tids {
			if children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, tid)); len(children) > 0 {
				stuck = tid
			}
		}
		return stuck != 0
	})
	return pid, stuck, wake
}

// TestEndAfterAFailedStop: the leader ends only when the thread that was given up is reaped too.
func TestEndAfterAFailedStop(t *testing.T) {
	pid, _, _ := stuckVictim(t)
	err := Run(func() error {
		p, err := Open(pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		p.Impatient = true
		if err := p.SeizeAll(); !errors.Is(err, ErrNoStop) {
			return fmt.Errorf("got %v, want %v", err, ErrNoStop)
		}
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			return err
		}
		p.AwaitEnd()
		return nil
	})
	if tids, _ := procfs.Default.Tasks(pid); err != nil || len(tids) > 1 {
		t.Errorf("threads %v are left: %v", tids, err)
	}
}

// TestThreadThatDoesNotStop: an impatient tracer gives the thread up, and holds the others. A patient
// one logs an error, and gets the thread when it wakes up.
func TestThreadThatDoesNotStop(t *testing.T) {
	log := make(lines, 100)
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(log, nil)))
	pid, stuck, wake := stuckVictim(t)
	err := Run(func() error {
		p, err := Open(pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		p.Impatient = true
		if err := p.SeizeAll(); !errors.Is(err, ErrNoStop) || !strings.Contains(err.Error(), fmt.Sprint("thread ", stuck)) {
			return fmt.Errorf("got %v, want %v for thread %d", err, ErrNoStop, stuck)
		}
		if held := p.Held(); len(held) == 0 || slices.ContainsFunc(held, func(t *Thread) bool { return !t.stopped }) {
			return fmt.Errorf("%d threads are held; want some, and all of them stopped", len(held))
		}
		for len(log) > 0 {
			<-log
		}
		go func() {
			for !strings.Contains(<-log, fmt.Sprint("thread ", stuck)) {
			}
			wake.Close()
		}()
		p.Impatient = false
		_, err = p.Seize(stuck)
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
