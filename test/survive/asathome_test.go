package survive

import "testing"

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
