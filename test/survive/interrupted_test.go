package survive

import (
	"errors"
	"fmt"
	"io"
	"syscall"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/tracer"
	"mosix/lab"
	"mosix/test/wait"
)

// interrupted makes the call in its argument, and then sleeps in a way that needs no copy. SIGUSR1 has
// SA_RESTART, and SIGUSR2 has not.
const interrupted = `
import ctypes, errno, fcntl, os, select, signal, sys, threading, time
libc, b, handled = ctypes.CDLL(None, use_errno=True), ctypes.create_string_buffer(1 << 17), []
for s in signal.SIGUSR1, signal.SIGUSR2: signal.signal(s, lambda s, _: handled.append(s))
signal.siginterrupt(signal.SIGUSR1, False)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
(r, w), events, queue, locked = os.pipe(), select.epoll(), libc.msgget(0, 0o600), open("lock", "w")
fcntl.flock(os.open("lock", os.O_RDONLY), fcntl.LOCK_EX)
threading.Thread(target=threading.Event().wait, daemon=True).start()
print(flush=True)
signal.sigwait([signal.SIGHUP])
ret = eval("libc." + sys.argv[1])
why = errno.errorcode[ctypes.get_errno()] if ret < 0 else ret
while not os.access("end", os.F_OK) or len(handled) < 2: time.sleep(0.1)  # the other thread may run a handler
print(why, *sorted(handled))
`

// awaitCall waits until the first thread of the shadow of a process of n1 sleeps in the system call nr.
func awaitCall(t *testing.T, s *Site, pid int, nr uint64) {
	t.Helper()
	shadow, err := s.HostPID("n1", pid)
	must(t, err)
	must(t, wait.Err(fmt.Sprint("system call ", nr), func() bool {
		c, in, err := tracer.InCall(shadow, shadow)
		return err == nil && in && c.NR == nr
	}))
}

// TestInterruptedCalls: a call that a signal has ended stays ended after a takeover, and each handler runs once.
func TestInterruptedCalls(t *testing.T) {
	type call struct {
		text string
		nr   uint64
		want string
	}
	for protect, calls := range map[config.Protect][]call{
		config.ProtectOn: {
			{"read(r, b, 1)", syscall.SYS_READ, "EINTR"},
			{"msgrcv(queue, b, 1, 0, 0)", syscall.SYS_MSGRCV, "EINTR"},
			{"write(w, b, len(b))", syscall.SYS_WRITE, "65536"},
		},
		config.ProtectStrict: {
			{"flock(locked.fileno(), fcntl.LOCK_EX)", syscall.SYS_FLOCK, "EINTR"},
			{"epoll_wait(events.fileno(), b, 1, 1000000)", syscall.SYS_EPOLL_WAIT, "EINTR"},
		},
	} {
		t.Run(string(protect), func(t *testing.T) {
			need(t, Python)
			s, err := Up(lab.Options{Name: "eintr", Protect: string(protect)})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			for _, c := range calls {
				dir, err := s.newDir("n1")
				must(t, err)
				cmd, out := startAway(t, s, Python, "-c", "import os; os.chdir('"+dir.as.Dir+"')"+interrupted, c.text)
				must(t, cmd.Signal(syscall.SIGHUP))
				awaitCall(t, s, cmd.PID(), c.nr)
				must(t, cmd.Signal(syscall.SIGUSR2))
				awaitCall(t, s, cmd.PID(), syscall.SYS_CLOCK_NANOSLEEP)
				must(t, syscall.Kill(cmd.HostPID(), syscall.SIGUSR1)) // cmd.Signal would return before the signal is sent
				if !s.killGuest("n2", cmd.PID()) {
					t.Fatalf("%s: the process has left n2\n%s", c.text, s.says("n1", cmd.PID()))
				}
				must(t, dir.touch("end"))
				if got := finish(t, cmd, out); got != c.want+" 10 12\n" {
					t.Errorf("%s: the result and the signals are %q, want %s 10 12", c.text, got, c.want)
				}
			}
		})
	}
}

// TestSignalsPreferTheFirstThread: a signal for the process ends the call of the first thread, although an idle
// thread could take it. The host makes pause, and home makes read.
func TestSignalsPreferTheFirstThread(t *testing.T) {
	const script = `
import ctypes, os, signal, threading
libc, timer, often = ctypes.CDLL(None), ctypes.c_void_p(), (ctypes.c_long * 4)(1, 0, 1, 0)
signal.signal(signal.SIGALRM, lambda *_: None)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
r, w = os.pipe()
idle = threading.Thread(target=libc.pause, daemon=True)
idle.start()
print(flush=True)
signal.sigwait([signal.SIGHUP])
libc.timer_create(1, None, ctypes.byref(timer)), libc.timer_settime(timer, 0, often, None)
print(libc.pause(), libc.read(r, often, 1), idle.is_alive())
libc.timer_delete(timer)
`
	need(t, Python)
	s, err := Up(lab.Options{Name: "first"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startAway(t, s, Python, "-c", script)
	must(t, cmd.Signal(syscall.SIGHUP))
	if got := finish(t, cmd, out); got != "-1 -1 True\n" {
		t.Errorf("the results of pause and read, and whether the other thread still waits: %q", got)
	}
}

// finish returns the rest of the output of cmd, which must end well within Patience.
func finish(t *testing.T, cmd *lab.Cmd, out io.Reader) string {
	t.Helper()
	late := time.AfterFunc(Patience, func() { t.Error("the process hangs; killing it:", cmd.Signal(syscall.SIGKILL)) })
	defer late.Stop()
	rest, err := io.ReadAll(out)
	if err := errors.Join(err, cmd.Wait()); err != nil {
		t.Errorf("%v, after the output %q", err, rest)
	}
	return string(rest)
}

// wakes overwrites a locked file, closes it, and wakes its child without a store to their shared memory.
const wakes = `
import ctypes, fcntl, mmap, os, signal, tempfile
shared, syscall = mmap.mmap(-1, 4096), ctypes.CDLL(None).syscall
word = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(shared)))
futex, wait, wake = 202, 0, 1
fd, _ = tempfile.mkstemp()
os.write(fd, b"old"), fcntl.lockf(fd, fcntl.LOCK_EX)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
if os.fork() == 0:
    syscall(futex, word, wait, 0, None)
    seen = os.pread(fd, 3, 0)
    fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    print(seen.decode(), flush=True)
    os._exit(0)
print(flush=True)
signal.sigwait([signal.SIGHUP])
for i in range(3): os.pwrite(fd, b"new"[i:i + 1], i)
os.close(fd)
while syscall(futex, word, wake, 1, None) < 1: pass
signal.pause()
`

// TestWakeFollowsOutput: a process that a guest wakes sees the guest's earlier writes and closes.
func TestWakeFollowsOutput(t *testing.T) {
	need(t, Python)
	s, err := Up(lab.Options{Name: "wake"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startAway(t, s, "sh", "-c", `exec "$0" -c "$1" 2>&1`, Python, wakes)
	must(t, cmd.Signal(syscall.SIGHUP))
	if got, err := out.ReadString('\n'); got != "new\n" || s.where(cmd.PID()) != "n2" {
		t.Errorf("the woken process prints %q, %v; the waker runs on %s", got, err, s.where(cmd.PID()))
	}
}
