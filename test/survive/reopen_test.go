package survive

import (
	"io"
	"syscall"
	"testing"

	"mosix/lab"
	"mosix/test/wait"
)

// reopens appends to a file that it opens again for each line. Then it waits for a file.
const reopens = `
import os, signal, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
print(flush=True)
signal.sigwait([signal.SIGUSR1])
for n in range(30):
    fd = os.open("lines", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(fd, b"%02d," % n), os.close(fd)
while not os.access("end", os.F_OK): time.sleep(0.01)
print(open("lines").read() == "".join("%02d," % n for n in range(30)))
`

// TestReopenedFile: a closed file has each line once after a takeover that follows the death of home's agent.
func TestReopenedFile(t *testing.T) {
	need(t, Python)
	s, err := Up(lab.Options{Name: "reopen"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	dir, err := s.newDir("n1")
	must(t, err)
	cmd, out := startAway(t, s, Python, "-c", "import os; os.chdir('"+dir.as.Dir+"')"+reopens)
	must(t, cmd.Signal(syscall.SIGUSR1))
	must(t, wait.Err("all lines", func() bool { return dir.size("lines") == 90 }))
	_, err = s.AgentKill("n1")
	must(t, err)
	if !s.killGuest("n2", cmd.PID()) {
		t.Fatalf("the process has left n2\n%s", s.says("n1", cmd.PID()))
	}
	must(t, dir.touch("end"))
	must(t, s.StartAgent("n1"))
	rest, _ := io.ReadAll(out)
	if err := cmd.Wait(); err != nil || string(rest) != "True\n" {
		t.Errorf("after the takeover: %q, %v", rest, err)
	}
}
