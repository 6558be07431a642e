package host

import (
	"os"
	"os/exec"
	"testing"

	"mosix/test/wait"
)

func TestIsRunnable(t *testing.T) {
	sleeper := exec.Command("sleep", "600")
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = sleeper.Process.Kill(), sleeper.Wait() }() // its status is that of the kill
	err := wait.Err("a test that runs beside a sleeper", func() bool { return isRunnable(os.Getpid()) && !isRunnable(sleeper.Process.Pid) })
	if err != nil {
		t.Error(err)
	}
}
