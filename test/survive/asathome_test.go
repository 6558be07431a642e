package survive

import (
	"syscall"
	"testing"

	"mosix/node/api"
	"mosix/test/cluster"
)

// reusesAddress puts private memory at the address p, fills it, and comes home.
const reusesAddress = `libc.munmap(p, N); libc.mmap(p, N, 3, 0x32, -1, None); ctypes.memset(p, 65, N)
os.fork() or os._exit(0)
print(ctypes.string_at(p, N) == b"A" * N)`

// TestAsAtHome: each script runs one part at home and one as a guest. On Linux it prints True.
func TestAsAtHome(t *testing.T) {
	const head = `
import select, socket, sys, threading
class Address(ctypes.c_void_p): pass
libc, N = ctypes.CDLL(None), 1 << 20; libc.mmap.restype = Address
`
	for name, x := range map[string]struct{ home, away string }{
		"memory in place of a file":        {`open("f", "wb").write(b"f" * N); fd = os.open("f", 0); p = libc.mmap(None, N, 1, 2, fd, None); os.close(fd)`, reusesAddress},
		"memory in place of shared memory": {`p = libc.mmap(None, 2 * N, 3, 0x21, -1, None)`, reusesAddress},
		"a long append": {`fd = os.open("log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
if not os.fork():
    gate("go")
    while not os.access("done", 0): os.write(fd, b"b"); time.sleep(0.001)
    os._exit(0)`, `os.write(fd, b"A" * 8 * N); os.mkdir("done"); print(b"b" not in open("log", "rb").read().strip(b"b"))`},
		"SEEK_DATA in a mapped memfd": {`fd = os.memfd_create("x"); os.ftruncate(fd, N); m = mmap.mmap(fd, N)`, `m[8192] = 1; print(libc.lseek(fd, 8192, os.SEEK_DATA) == 8192)`},
		"truncate of a mapped memfd": {`fd = os.memfd_create("x"); os.write(fd, b"A"); m = mmap.mmap(fd, 1)`,
			`os.truncate(f"/dev/fd/{fd}", 0); os.truncate(f"/dev/fd/{fd}", 1); print(m[0] == 0)`},
		"MSG_TRUNC on TCP": {`l = socket.create_server(("127.0.0.1", 0)); a = socket.create_connection(l.getsockname()); b, _ = l.accept(); a.send(b"1234")`,
			`x = bytearray(b"kept"); b.recv_into(x, 4, socket.MSG_TRUNC); print(x == b"kept")`},
		"a CPU timer and execve": {``, `signal.setitimer(signal.ITIMER_PROF, 100)
os.execv(sys.executable, [sys.executable, "-c", "import signal; print(signal.getitimer(2)[0] > 0)"])`},
		"a poll behind a write": {`fd, i = os.open("f", os.O_WRONLY | os.O_CREAT), libc.inotify_init(); libc.inotify_add_watch(i, b"f", 2)`,
			`os.write(fd, b"x"); print(select.select([i], [], [], 0)[0] == [i])`},
		"epoll behind a write": {`fd, i = os.open("f", os.O_WRONLY | os.O_CREAT), libc.inotify_init(); libc.inotify_add_watch(i, b"f", 2); e = select.epoll(); e.register(i, 1)`,
			`os.write(fd, b"x"); print(len(e.poll(0)) == 1)`},
		"a poll behind a close": {`fd = os.open(os.__file__, 0); p = select.poll(); p.register(fd, 1)`, `os.close(fd); print(p.poll(0)[0][1] == select.POLLNVAL)`},
		"a terminal of its own": {`master, slave = os.openpty(); log = open("log", "ab", 0)
def drain(n=0):
    gate("go"); time.sleep(0.3)
    while n < 100000: n += len(os.read(master, 4096))
reader = threading.Thread(target=drain); reader.start()`, `log.write(b"x"); os.write(slave, b"x" * 100000); reader.join(); print(True)`},
		"fdinfo behind a write": {`fd = os.open("f", os.O_WRONLY | os.O_CREAT); info = os.open(f"/proc/self/fdinfo/{fd}", 0)`,
			`os.write(fd, b"abc"); print(os.pread(info, 999, 0).split()[1] == b"3")`},
		"a listing behind a close": {`os.dup2(os.open(os.__file__, 0), 777); d = os.open("/proc/self/fd", 0); b = ctypes.create_string_buffer(8192)`,
			`os.close(777); print(libc.getdents64(d, b, 8192) > 0 and b"\n777\0" not in b.raw)`},
		"a robust mutex of the first thread": {`a, m = ctypes.create_string_buffer(8), ctypes.create_string_buffer(64)
libc.pthread_mutexattr_setrobust(a, 1); libc.pthread_mutex_init(m, a); first = ctypes.c_ulong(threading.get_ident())
def heir(): libc.pthread_join(first, None); print(libc.pthread_mutex_trylock(m) == 130); os._exit(0)`,
			`libc.pthread_mutex_lock(m); threading.Thread(target=heir).start(); libc.syscall(60, 0)`},
		"mremap beside mmap": {`open("f", "wb").write(b"f" * 8192)
libc.mremap.restype = Address
def spin():
    q = libc.mmap(None, N, 3, 0x22, -1, None); gate("go")
    while True: libc.mremap(q, N, N, 0)
for _ in range(4): threading.Thread(target=spin, daemon=True).start()`,
			`time.sleep(0.1); p = libc.mremap(libc.mmap(None, 4096, 1, 2, os.open("f", 0), None), 4096, 8192, 1); print(ctypes.string_at(p, 8192) == b"f" * 8192); os._exit(0)`},
		"membarrier": {`libc.syscall(324, 16, 0, 0)`, `print(libc.syscall(324, 8, 0, 0) == 0 and libc.syscall(324, 32, 0, 0) == -1)`},
		"a stack beyond its limit": {`import resource; hard = resource.getrlimit(3)[1]; low = ctypes.c_size_t.in_dll(libc, "__libc_stack_end").value - 4 * N`,
			`ctypes.memset(low, 0, 1); resource.setrlimit(3, (N, hard)); os.fork() or os._exit(0); print(ctypes.string_at(low, 1) == bytes(1))`},
		"mremap of locked memory": {`libc.mremap.restype, N = ctypes.c_long, 16384; p, q = libc.mmap(None, N, 3, 0x22, -1, None), libc.mmap(None, 4 * N, 0, 0x22, -1, None)
ctypes.memmove(p, (N - 8).to_bytes(4, "little"), 4); libc.mremap(p, N, N, 3, q); assert libc.mlock(q, N) == 0 # only libgcrypt's unused pool moves`,
			`libc.munmap(Address(q.value + N), N); libc.mremap(q, N, 2 * N, 0); os.fork() or os._exit(0); print(libc.mremap(q, 2 * N, 3 * N, 1) != -1)`},
		"statm byte by byte": {``, `libc.mmap(None, ctypes.c_size_t(1 << 36), 0, 0x4022, -1, None); fd = os.open("/proc/self/statm", 0)
print(b"".join(iter(lambda: os.read(fd, 1), b"")).endswith(b" 0\n"))`},
		"the rest of status": {`fd = os.open("/proc/self/status", 0); os.read(fd, 64)`, `libc.mmap(None, ctypes.c_size_t(1 << 36), 0, 0x4022, -1, None)
print(int(os.read(fd, 8192).split(b"VmSize:")[1].split()[0]) < 1 << 26)`},
		// The next two reach a second piece only if net.core.wmem_max is above 1 MiB.
		"a long datagram": {`a, b = socket.socketpair(type=socket.SOCK_SEQPACKET); a.setsockopt(1, socket.SO_SNDBUF, 4 * N); n = min(N + 9, a.getsockopt(1, socket.SO_SNDBUF) // 2)`,
			`a.send(bytes(n)); print(len(b.recv(2 * N)) == n)`},
		"a long peek": {`a, b = socket.socketpair(); a.setsockopt(1, socket.SO_SNDBUF, 4 * N); text = bytes(min(N, a.getsockopt(1, socket.SO_SNDBUF) // 2)) + b"tail"; a.send(text)`,
			`print(b.recv(len(text), socket.MSG_PEEK | socket.MSG_WAITALL) == text)`},
		"a FIFO whose reader changes": {`os.mkfifo("f")
if not os.fork(): r = os.open("f", 0); gate("go"); select.select([r], [], []); time.sleep(0.05); os._exit(0)
w = os.open("f", os.O_WRONLY)`, `n = 0
while libc.write(w, b"x", 1) == 1: n += 1; time.sleep(0.005)
print(len(os.read(os.open("f", os.O_NONBLOCK), N)) == n)`},
	} {
		t.Run(name, func(t *testing.T) {
			if got := startTrial(t, head+x.home+"\nprint(); gate('go')\n"+x.away).rest(); got != "True\n" {
				t.Errorf("it has printed %q", got)
			}
		})
	}
}

// TestGrownStack: a guest grows its stack by pages of zeros, and is fetched while it waits. It can still use them.
func TestGrownStack(t *testing.T) {
	s := startTrial(t, `
low = ctypes.c_size_t.in_dll(ctypes.CDLL(None), "__libc_stack_end").value - (2 << 20); signal.pthread_sigmask(signal.SIG_BLOCK, [1])
print(); gate("go"); ctypes.memset(low, 0, 1); signal.sigwait([1]); ctypes.memset(low, 1, 1 << 20); print("used")`)
	awaitCall(t, s.Site, s.cmd.PID(), syscall.SYS_RT_SIGTIMEDWAIT)
	if r, err := s.Migrate("n1", cluster.User1, s.cmd.PID(), api.ToHome); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%+v, %v", r, err)
	}
	must(t, s.cmd.Signal(syscall.SIGHUP))
	if got := s.rest(); got != "used\n" {
		t.Errorf("it has printed %q", got)
	}
}
