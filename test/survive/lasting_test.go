package survive

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"

	"mosix/internal/config"
	"mosix/internal/kern"
	"mosix/internal/tracer"
	"mosix/lab"
	"mosix/node/ferry"
	"mosix/test/cluster"
	"mosix/test/wait"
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

// TestReadBelowMinimum: nothing that makes mosix interrupt a read ends it below SO_RCVLOWAT.
func TestReadBelowMinimum(t *testing.T) {
	need(t, Python)
	on, off := string(config.ProtectOn), string(config.ProtectOff)
	home := func(s *Site, pid int) error {
		_, err := s.Migrate("n1", cluster.User1, pid, "home")
		return err
	}
	signal := func(s *Site, pid int) error {
		_, err := s.Shell("n1", cluster.User1, fmt.Sprint("kill -USR2 ", pid))
		return err
	}
	for _, c := range []struct {
		name, protect string
		disturb       func(s *Site, pid int) error
	}{
		{"precopy", off, home}, // only an unprotected guest is stopped for that
		{"last other thread ends", on, signal},
		{"blocked signal", on, signal},
		{"takeover", on, func(s *Site, pid int) error {
			s.killGuest("n2", pid)
			return nil
		}},
		{"failed move", on, func(s *Site, pid int) error {
			return errors.Join(s.Arm("n1", ferry.AtComplete.Name()+" error"), home(s, pid))
		}},
		{"failed move without a copy", off, func(s *Site, pid int) error {
			err := errors.Join(s.Arm("n1", ferry.AtComplete.Name()+" error once"), home(s, pid))
			if err == nil && !s.Hit("n1", ferry.AtComplete.Name()) {
				return errors.New("the first move has not failed")
			}
			return err
		}},
		{"new agent", on, func(s *Site, pid int) error {
			_, err := s.AgentKill("n2")
			return errors.Join(err, s.StartAgent("n2"), signal(s, pid))
		}},
	} {
		t.Run(c.name, func(t *testing.T) { readBelowMinimum(t, c.name, c.protect, c.disturb) })
	}
}

func readBelowMinimum(t *testing.T, name, protect string, disturb func(s *Site, pid int) error) {
	const script = `
import os, signal, socket, sys, threading
def other():
    signal.sigwait([signal.SIGUSR2])
    if sys.argv[1] == "blocked signal":
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
    if sys.argv[1] != "last other thread ends":
        os.umask(0)  # forces a copy
        signal.pause()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGUSR2])
threading.Thread(target=other, daemon=True).start()
a, b = socket.socketpair()
a.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 8)
print(flush=True)
signal.sigwait([signal.SIGUSR1])
ballast = b"x" * (200 << 20 if sys.argv[1] == "precopy" else 0)
b.send(b"low")
print(b.fileno(), flush=True)
print(a.recv(20).decode())
`
	s, err := Up(lab.Options{Name: "minimum", Protect: protect})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startAway(t, s, Python, "-c", script, name)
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
	if _, ok := wait.Until(Patience, func() bool {
		c, in, _ := tracer.InCall(shadow, shadow)
		return in && c.NR == syscall.SYS_RECVFROM
	}); !ok {
		t.Fatal("the shadow does not read")
	}
	err = disturb(s, cmd.PID())
	if _, ok := wait.Until(Patience, func() bool { return s.where(cmd.PID()) != "n2" }); !ok {
		t.Error("its read was not interrupted")
	}
	_, _ = peer.WriteString("water") // fails if the read has ended early
	if got, _ := io.ReadAll(out); cmp.Or(err, cmd.Wait()) != nil || string(got) != "lowwater\n" {
		t.Errorf("it has read %q; the move: %v", got, err)
	}
}
