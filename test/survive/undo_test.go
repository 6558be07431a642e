package survive

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"mosix/internal/id"
	"mosix/test/cluster"
	"mosix/test/soak"
	"mosix/test/wait"
)

// TestWithoutCopies: each script repeats calls that need no copy. Then its guest is killed, and it checks what a
// takeover must have undone. The random sizes and choices differ after the takeover.
func TestWithoutCopies(t *testing.T) {
	for name, x := range map[string]struct{ before, step, after string }{
		"dup2": {`
open("text", "wb").write(bytes(range(200))); fds = [os.open("text", os.O_RDONLY) for _ in "ab"]; own = os.dup(fds[0]); now, counts = 0, [0, 0]`,
			`assert os.read(own, 1)[0] == counts[now] and os.get_inheritable(own) == now; counts[now] += 1; now = os.urandom(1)[0] % 2; os.dup2(fds[now], own, now)`,
			`[os.lseek(fd, 0, 1) for fd in fds] == counts`},
		"an unlinked file": {`
fd = os.open("gone", os.O_RDWR | os.O_CREAT); os.unlink("gone")`, `os.ftruncate(fd, 0)`, `os.fstat(fd).st_size == 0`},
		"an eventfd in an epoll set": {`
import select; fd = os.eventfd(5, os.EFD_NONBLOCK); events = select.epoll(); events.register(fd, select.EPOLLIN); count = 5`,
			`os.eventfd_write(fd, 1); assert events.poll(9) and os.eventfd_read(fd) == count + 1; count = os.urandom(1)[0]; os.eventfd_write(fd, count)`,
			`os.eventfd_write(fd, 1) or os.eventfd_read(fd) == count + 1`},
		"handlers": {`
got = []; signal.signal(signal.SIGUSR1, print)`, `signal.signal(signal.SIGUSR1, lambda *_, n=n: got.append(n))`,
			`os.kill(os.getpid(), signal.SIGUSR1) or time.sleep(0.1) or got == [99]`},
	} {
		t.Run(name, func(t *testing.T) {
			s := startTrial(t, fmt.Sprintf("%s\nprint(); gate('go')\nfor n in range(100): %s\nos.getppid(); gate('end'); print(%s)", x.before, x.step, x.after))
			s.awaitMark(1)
			forced := s.metric("n2", `mosix_copy_stop_seconds_count{kind="forced"}`)
			if forced > 2 {
				t.Errorf("100 steps have forced %g copies", forced)
			}
			if out := s.lose(); out != "True\n" {
				t.Errorf("after the takeover: %q", out)
			}
		})
	}
}

// metric returns the first sample of a node whose name and labels end with name.
func (s trial) metric(node id.Node, name string) float64 {
	text, err := s.Shell(node, cluster.Root, "curl -sS 127.0.0.1:9464/metrics")
	must(s.t, err)
	_, rest, _ := strings.Cut(text, name+" ")
	line, _, _ := strings.Cut(rest, "\n")
	value, _ := strconv.ParseFloat(line, 64) // a missing sample is 0
	return value
}

// awaitMark waits until the guest has called getppid n times.
func (s trial) awaitMark(n float64) {
	s.t.Helper()
	must(s.t, wait.Err("getppid", func() bool { return s.metric("n2", `_count{call="getppid"}`) >= n }))
}

// TestGeneratedText: a takeover does not join the beginning of a text of /proc with the end of a newer one.
func TestGeneratedText(t *testing.T) {
	s := startTrial(t, `
fd = os.open("file", os.O_RDWR | os.O_CREAT); os.lseek(fd, 1999, 0)
info = os.open(f"/proc/self/fdinfo/{fd}", 0); text = os.read(info, 6); os.lseek(fd, 2000, 0)
print(); gate("go"); text += os.read(info, 3); os.getppid(); gate("end"); print(int(text[5:]))`)
	s.awaitMark(1)
	if got := s.lose(); got != "1999\n" {
		t.Errorf("the position was 1999, and the process has read %q", got)
	}
}

// TestPositionInASocket: a takeover does not take back a read whose descriptor was on its way to another process.
func TestPositionInASocket(t *testing.T) {
	s := startTrial(t, `
import socket
open("file", "w").write("abc"); a, b = socket.socketpair()
if os.fork() == 0: gate("take"); os.read(socket.recv_fds(b, 1, 1)[1][0], 1); os.mkdir("taken"); gate("end"); os._exit(0)
fd = os.open("file", 0); socket.send_fds(a, [b"x"], [fd])
print(); gate("go"); os.read(fd, 1); os.getppid(); gate("end"); print(os.read(fd, 1))`)
	s.awaitMark(1)
	must(t, s.touch("take"))
	must(t, wait.Err("the second read", func() bool { return s.exists("taken") }))
	if got := s.lose(); got != "b'c'\n" {
		t.Errorf("the third read has returned %q", got)
	}
}

// TestAwaitedLockStays: another thread opens a file while the first one waits for a lock. A takeover keeps the lock.
func TestAwaitedLockStays(t *testing.T) {
	s := startTrial(t, `
import fcntl, threading
f = open("file", "w")
if os.fork() == 0: fcntl.lockf(f, fcntl.LOCK_EX); os.mkdir("held"); gate("free"); f.close(); gate("end"); os._exit(0)
def other(): gate("look"); os.open("/dev/null", 0); os.getppid(); gate("end")
gate("held"); threading.Thread(target=other).start(); print(); gate("go")
fcntl.lockf(f, fcntl.LOCK_EX); os.open("file", os.O_RDWR); os.getppid(); gate("end")
print(" POSIX " in open(f"/proc/self/fdinfo/{f.fileno()}").read())`)
	awaitCall(t, s.Site, s.cmd.PID(), syscall.SYS_FCNTL)
	must(t, s.touch("look"))
	s.awaitMark(1)
	must(t, s.touch("free"))
	s.awaitMark(2)
	if got := s.lose(); got != "True\n" {
		t.Errorf("does it have the lock? %q", got)
	}
}

// TestAdviceIsInTheCopy: a copy shows which memory has MADV_WIPEONFORK, although its areas are those of the last copy.
func TestAdviceIsInTheCopy(t *testing.T) {
	for want, steps := range map[string]string{
		"0\n": `os.mkdir("a"); m.madvise(18)`,
		"1\n": `m.madvise(18); os.mkdir("a"); ctypes.CDLL(None).mmap(ctypes.byref(ctypes.c_char.from_buffer(m)), 4096, 7, 0x32, -1, None)`,
	} {
		t.Run(want[:1], func(t *testing.T) {
			s := startTrial(t, `
m, many = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE, 7), [mmap.mmap(-1, 4096, mmap.MAP_PRIVATE, n % 2) for n in range(2000)]
print(); gate("go"); `+steps+`; m[0] = 1; os.mkdir("b"); os.getppid(); gate("end")
os.fork() or os._exit(m[0]); print(os.wait()[1] >> 8)`)
			s.awaitMark(1)
			if got := s.lose(); got != want {
				t.Errorf("the child reads %q, want %q", got, want)
			}
		})
	}
}

// TestLongWriteIsWhole: a guest is killed between the pieces of a write to a file. The process writes the rest.
func TestLongWriteIsWhole(t *testing.T) {
	for name, call := range map[string]string{"write": "os.write(fd, text)", "pwrite": "os.pwrite(fd, text, 0)",
		"pwritev2": "os.pwritev(fd, [text[:-9], text[-9:]], -1, os.RWF_DSYNC)",
		"pwritev":  "ctypes.CDLL(None).pwritev(fd, (ctypes.c_char_p * 6)(text[:9], 9, text[9:-9], len(text) - 18, text[-9:], 9), 3, None)"} {
		t.Run(name, func(t *testing.T) {
			s := startTrial(t, `
fd, text = os.open("file", os.O_RDWR | os.O_CREAT | os.O_DSYNC), os.urandom(999) * 40000
print(); gate("go"); n = `+call+`; gate("end"); print(n, open("file", "rb").read() == text)`)
			must(t, wait.Err("the first piece", func() bool { return s.size("file") > 0 }))
			if got := s.lose(); got != "39960000 True\n" {
				t.Errorf("it has printed %q", got)
			}
		})
	}
}

// TestAnnouncedHandler: a guest has said on its terminal that it has a handler. So has it after a takeover.
func TestAnnouncedHandler(t *testing.T) {
	s := startTrial(t, `
master, slave = os.openpty()
if os.fork() == 0: os.closerange(1, 3); os.read(master, 1); os.mkdir("said"); signal.pause()
os.close(master); print(); gate("go")
signal.signal(signal.SIGTERM, lambda *_: print("caught")); os.write(slave, b"x"); gate("end")`)
	must(t, wait.Err("the announcement", func() bool { return s.exists("said") }))
	_, err := s.AgentKill("n2")
	must(t, errors.Join(err, s.KillGuests("n2"), syscall.Kill(s.cmd.HostPID(), syscall.SIGTERM), s.touch("end"), s.StartAgent("n2")))
	if got := s.rest(); got != "caught\n" {
		t.Errorf("it has printed %q", got)
	}
}

// TestKeptTimeOfChild: the result of wait4 that a takeover uses has the CPU time of the child on its host.
func TestKeptTimeOfChild(t *testing.T) {
	s := startTrial(t, `
if (pid := os.fork()) == 0:
    gate("burn")
    while time.process_time() < 0.4: sum(range(99999))
    os._exit(0)
open("child", "w").write(str(pid)); print(); gate("go"); used = sum(os.wait4(pid, 0)[2][:2]); os.getppid(); gate("end"); print(used > 0.3 or used)`)
	s.sendChild()
	must(t, s.touch("burn"))
	s.awaitMark(1)
	if got := s.lose(); got != "True\n" {
		t.Errorf("the child has used %q of 0.4 s", got)
	}
}

// sendChild moves the process whose PID is in the file "child" to n2.
func (s trial) sendChild() {
	pid, err := strconv.Atoi(s.read("child"))
	must(s.t, errors.Join(err, s.send(s.t.Context(), pid, "n2")))
}

// TestLongStream: home's memory does not grow with a stream through a guest, nor while its reader stalls.
func TestLongStream(t *testing.T) {
	const most = 200 << 20
	size := soak.Size(8, 1024) << 20
	s := startTrial(t, fmt.Sprintf(`
import subprocess
source = subprocess.Popen("head -c %d /dev/zero", shell=True, stdout=-1)
sink = subprocess.Popen("head -c 4194304 >/dev/null; sleep 2; wc -c; touch done", shell=True, stdin=-1)
print(); gate("go")
while block := os.read(source.stdout.fileno(), 65536):
    sink.stdin.write(block); sink.stdin.flush(); sum(range(50000))
sink.stdin.close(); gate("end")`, size+4<<20))
	agent, err := s.Agent("n1")
	must(t, err)
	for !s.exists("done") {
		stores, _ := s.Shell("n1", cluster.Root, fmt.Sprintf("stat -Lc %%b /proc/%d/fd/* 2>/dev/null | sort -n | tail -1; sleep 0.5", agent.PID))
		blocks, err := strconv.ParseUint(strings.TrimSpace(stores), 10, 64)
		if used := cluster.Measure(agent.HostPID).Bytes + blocks*512; err != nil || used > most || s.where(s.cmd.PID()) != "n2" {
			t.Fatalf("agent and store use %d MiB: %v\n%s", used>>20, err, s.says("n1", s.cmd.PID()))
		}
	}
	if out := s.lose(); out != fmt.Sprintln(size) {
		t.Errorf("of %d bytes, %q have arrived", size, out)
	}
}

func (s trial) exists(name string) bool {
	_, err := os.Stat(s.file(name))
	return err == nil
}

// TestTellBesideTransfer: a thread that asks for a position does not undo the transfer of another one.
func TestTellBesideTransfer(t *testing.T) {
	s := startTrial(t, `
import threading
open("f", "wb").write(bytes(200)); fd = os.open("f", os.O_RDWR); r, w = os.pipe(); os.write(w, bytes(65536))
if os.fork() == 0: os.close(fd); gate("end"); os.read(r, 65536); os.read(r, 100); os._exit(0)
def b():
    gate("go"); time.sleep(0.5); os.pwrite(fd, b"x", 300); os.lseek(fd, 0, 1); os.getppid()
    while not done: os.pwrite(fd, b"x", 300); os.lseek(fd, 0, 1); os.getppid()
done = False; th = threading.Thread(target=b); th.start(); time.sleep(0.2); print(); gate("go")
n = os.sendfile(w, fd, None, 100); done = True; th.join(); os.fsync(fd); print(n, os.lseek(fd, 0, 1))`)
	must(t, wait.Err("tell", func() bool { return s.metric("n2", `_count{call="getppid"}`) > 0 }))
	must(t, s.touch("end"))
	if out := s.rest(); out != "100 100\n" {
		t.Errorf("got %q", out)
	}
}

// TestHiddenEventfd: a takeover keeps what a child has added, although /proc/PID/fd did not show its descriptor.
func TestHiddenEventfd(t *testing.T) {
	for name, child := range map[string]string{
		"in a socket":            `socket.send_fds(x, [b"x"], [fd]); os.close(fd); add(lambda: socket.recv_fds(y, 1, 1)[1][0])`,
		"behind an ended leader": `threading.Thread(target=add, args=[lambda: fd]).start(); ctypes.CDLL(None).syscall(60, 0)`,
	} {
		t.Run(name, func(t *testing.T) {
			s := startTrial(t, `
import socket, threading
fd = os.eventfd(0, os.EFD_NONBLOCK); x, y = socket.socketpair()
def add(get): gate("add"); os.eventfd_write(get(), 100); open("added", "w"); gate("end"); os._exit(0)
if os.fork() == 0: `+child+`
time.sleep(0.3); print(); gate("go"); os.eventfd_write(fd, 1); os.getppid(); gate("end"); print(os.eventfd_read(fd))`)
			must(t, wait.Err("write", func() bool { return s.metric("n2", `_count{call="getppid"}`) > 0 }))
			must(t, s.touch("add"))
			must(t, wait.Err("added", func() bool { return s.exists("added") }))
			if out := s.lose(); out != "101\n" {
				t.Errorf("got %q", out)
			}
		})
	}
}
