package survive

import (
	"cmp"
	"fmt"
	"io"
	"syscall"
	"testing"

	"mosix/internal/config"
	"mosix/internal/kern"
	"mosix/internal/tracer"
	"mosix/lab"
	"mosix/test/cluster"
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

// TestReadBelowMinimum: the stop that begins the precopy of a homecoming does not end a read early.
func TestReadBelowMinimum(t *testing.T) {
	const script = `
import signal, socket
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
a, b = socket.socketpair()
a.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 8)
print(flush=True)
signal.sigwait([signal.SIGUSR1])
ballast = b"x" * (200 << 20)
b.send(b"low")
print(b.fileno(), flush=True)
print(a.recv(20).decode())
`
	need(t, Python)
	s, err := Up(lab.Options{Name: "minimum", Protect: string(config.ProtectOff)})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startAway(t, s, Python, "-c", script)
	must(t, cmd.Signal(syscall.SIGUSR1))
	var fd int
	_, err = fmt.Fscanln(out, &fd)
	must(t, err)
	shadow, err := s.HostPID("n1", cmd.PID())
	must(t, err)
	pidfd, err := kern.PidfdOpen(shadow)
	must(t, err)
	defer pidfd.Close()
	peer, err := kern.PidfdGetfd(pidfd, fd, "socket")
	must(t, err)
	defer peer.Close()
	if _, ok := cluster.Until(Patience, func() bool {
		c, in, _ := tracer.InCall(shadow, shadow)
		return in && c.NR == syscall.SYS_RECVFROM
	}); !ok {
		t.Fatal("the shadow does not read")
	}
	_, err = s.Migrate("n1", cluster.User1, cmd.PID(), "home")
	_, _ = peer.WriteString("water") // fails if the read has ended early
	if got, _ := io.ReadAll(out); cmp.Or(err, cmd.Wait()) != nil || string(got) != "lowwater\n" {
		t.Errorf("it has read %q; the move: %v", got, err)
	}
}
