package survive

import (
	"io"
	"syscall"
	"testing"

	"mosix/lab"
)

// waitsForMinimum has a thread that has got 3 of 8 bytes while another one forces copies. Each role is
// played once by the first thread. In a third round the guest is killed during a read.
const waitsForMinimum = `
import os, signal, socket, threading, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
print(flush=True)
signal.sigwait([signal.SIGUSR1])
def read(): print(a.recv(20).decode(), flush=True)
def write():
    for _ in range(20):
        c.send(b"x"), d.recv(1), time.sleep(0.01)
    if least == 1:
        print("copied", flush=True)
        signal.sigwait([signal.SIGUSR1])
    b.send(b"water")
c, d = socket.socketpair()
for first, other, least in (read, write, 8), (write, read, 8), (read, write, 1):
    a, b = socket.socketpair()
    a.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, least)
    if least > 1: b.send(b"low")
    done = threading.Event()
    t = threading.Thread(target=lambda: (other(), done.wait()))
    t.start(), first(), done.set(), t.join()
`

// TestLastingCalls: the copies that one thread forces do not interrupt the read of another.
func TestLastingCalls(t *testing.T) {
	need(t, Python)
	s, err := Up(lab.Options{Name: "lasting"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startAway(t, s, Python, "-c", waitsForMinimum)
	must(t, cmd.Signal(syscall.SIGUSR1))
	for _, want := range []string{"lowwater\n", "lowwater\n", "copied\n"} {
		if got, err := out.ReadString('\n'); got != want {
			t.Fatalf("got %q, %v; want %q", got, err, want)
		}
	}
	if !s.killGuest("n2", cmd.PID()) {
		t.Fatalf("the process has left n2\n%s", s.says("n1", cmd.PID()))
	}
	must(t, cmd.Signal(syscall.SIGUSR1))
	rest, _ := io.ReadAll(out)
	if err := cmd.Wait(); err != nil || string(rest) != "water\n" {
		t.Errorf("after the takeover: %q, %v", rest, err)
	}
}
