"""output.py SCENE: a parent at home checks the output and the inputs of a child that it has moved to n2.

The two take turns without a call that forces a copy. Each counts its steps by the position of a
descriptor, which is no input. The parent prints a line when it needs the help of root.
"""
import ctypes, fcntl, mmap, os, select, signal, subprocess, sys, time


def until(what, ok):
    end = time.monotonic() + 60
    while not ok():
        assert time.monotonic() < end, "never true: " + what
        time.sleep(0.01)


def equal(got, want):
    assert got == want, f"got {got!r:.300}, want {want!r:.300}"


def read(name):
    with open(name) as f:
        return f.read()


def write(name, text):
    with open(name, "w") as f:
        f.write(text)


def ask(help):
    print(help, flush=True)
    return input()


STEPS, TURNS = 100, 101


class Job:
    """Runs the generator body in a child, up to its first yield at home, and then on n2."""

    def __init__(self, body, *flags):
        self.turns = os.open(".", os.O_TMPFILE | os.O_RDWR)
        self.steps, self.pid = 1, os.fork()
        if self.pid == 0:
            ctypes.CDLL(None).prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG, for a scene that fails
            steps = os.open(".", os.O_TMPFILE | os.O_RDWR)
            for fd, path in (STEPS, f"/proc/self/fd/{steps}"), (TURNS, f"/proc/{os.getppid()}/fdinfo/{self.turns}"):
                own = os.open(path, os.O_RDONLY | os.O_NOATIME)  # a new atime can force a copy
                os.dup2(own, fd)
                os.close(own)
            for step, _ in enumerate(body(), 1):
                os.lseek(STEPS, step, os.SEEK_SET)
                os.times()  # the host may have kept the lseek until this call
                while int(os.pread(TURNS, 99, 0).split()[1]) < step:
                    time.sleep(0.01)
            os._exit(0)
        self.await_step()
        self.move(*flags)

    def move(self, *flags):
        subprocess.run(["mosixctl", "migrate", *flags, str(self.pid), "n2"], check=True, stdout=subprocess.DEVNULL)

    def await_step(self):
        info = f"/proc/{self.pid}/fdinfo/{STEPS}"
        until(f"step {self.steps}", lambda: os.path.exists(info) and read(info).split()[1] == str(self.steps))

    def go(self):
        os.write(self.turns, b"x")
        self.steps += 1

    def step(self):
        self.go()
        self.await_step()

    def end(self, sig=0):
        os.kill(self.pid, sig)
        assert select.select([os.pidfd_open(self.pid)], [], [], 60)[0], "the job does not end"
        return os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])

    def events(self):
        return subprocess.check_output(["mosixctl", "events", "--pid", str(self.pid), "--since", "5m"], text=True)


def written():
    """When a call has returned, its file, pipe or terminal shows it. A takeover leaves a later edit alone."""
    (r, w), (source, feed), (keys, terminal) = os.pipe(), os.pipe(), os.openpty()

    def body():
        yield
        write("state", "new")
        yield
        os.write(w, b"row")
        yield
        os.write(terminal, b"line")
        yield
        os.read(source, 9)
        yield

    write("state", "the old and longer state")
    os.write(feed, b"input")
    os.set_blocking(r, False)
    job = Job(body)
    job.step()
    equal(read("state"), "new")
    write("state", "edited")
    job.step()
    equal(os.read(r, 9), b"row")
    job.step()
    ask("lose")
    job.await_step()
    job.step()
    equal(select.select([source], [], [], 0)[0], [])
    job.go()
    equal((job.end(), read("state"), os.read(keys, 99)), (0, "edited", b"line"))


def killed():
    """The output of a killed job is there, also under a POSIX lock."""
    def body():
        log = os.open("log", os.O_WRONLY | os.O_CREAT)
        fcntl.lockf(log, fcntl.LOCK_EX)
        yield
        for _ in range(3):
            os.write(log, b"row ")
        yield

    job = Job(body)
    job.step()
    equal((job.end(signal.SIGKILL), read("log")), (-9, "row row row "))


def threads():
    """The job does not see a thread that has ended, although its copy has that thread."""
    r, w = os.pipe()

    def body():
        thread, ends = ctypes.c_ulong(), ctypes.create_string_buffer(32)
        libc = ctypes.CDLL(None)
        libc.pthread_create(ctypes.byref(thread), None, libc.sem_wait, ends)
        yield
        libc.sem_post(ends)
        libc.pthread_join(thread, None)
        until("one thread", lambda: len(os.listdir("/proc/self/task")) == 1)
        os.write(w, b"alone")

    job = Job(body)
    job.go()
    equal((job.end(), os.read(r, 99)), (0, b"alone"))


def reserved_room():
    """A write that the host has answered finds room, although another program has filled the disk since."""
    def body():
        fd = os.open("disk/rows", os.O_WRONLY | os.O_CREAT)
        yield
        count = 0
        try:
            while True:
                count += os.write(fd, bytes(4096))
                time.sleep(0.005)
        except OSError:
            write("count", str(count))

    ask("mount")
    job = Job(body, "--protect", "off")
    job.go()
    until("the first rows", lambda: os.path.getsize("disk/rows") > 50000)
    subprocess.run("cat /dev/zero >disk/other 2>&-", shell=True)
    equal((job.end(), os.path.getsize("disk/rows")), (0, int(read("count"))))


def surprise(look, change, want):
    """The job calls look, and later writes out what the result of that returns. The change asks for a copy."""
    def body():
        yield
        use = look()
        yield
        write("result", str(use()))

    job = Job(body)
    job.step()
    before = ask("periodic")
    change()
    until("a copy is taken", lambda: ask("periodic") != before)
    ask("lose")
    job.go()
    equal((job.end(), read("result"), "have changed" in job.events()), (0, want, False))


def seen_before(name, text):
    """Makes an input whose next read sets no atime, which would force a copy."""
    write(name, text)
    time.sleep(0.05)
    read(name)


def replace(name, text):
    write("next", text)
    os.rename("next", name)


def read_input():
    seen_before("rate", "1")
    surprise(lambda: read("rate").strip, lambda: write("rate", "2"), "1")


def opened_input():
    seen_before("rate", "1")
    surprise(lambda: open("rate").read, lambda: os.remove("rate"), "1")


def nameless_input():
    fd = os.open(".", os.O_TMPFILE | os.O_RDWR | os.O_NOATIME)
    os.write(fd, b"1")
    surprise(lambda: os.pread(fd, 9, 0).decode, lambda: os.write(fd, b"2"), "1")


def reopened_input():
    seen_before("rate", "1")
    fd = os.open("rate", os.O_RDONLY)
    surprise(lambda: os.read(os.open(f"/dev/fd/{fd}", os.O_RDONLY), 9).decode, lambda: write("rate", "2"), "1")


def mapped_input():
    seen_before("rate", "1")
    libc = ctypes.CDLL(None)
    libc.mmap.restype = ctypes.c_void_p

    def look():
        at = libc.mmap(None, 4096, mmap.PROT_READ, mmap.MAP_PRIVATE, os.open("rate", os.O_RDONLY), None)
        return lambda: ctypes.string_at(at).decode()

    surprise(look, lambda: replace("rate", "2"), "1")


def listed_input():
    os.mkdir("inbox")
    time.sleep(0.05)
    os.listdir("inbox")
    surprise(lambda: os.listdir("inbox").copy, lambda: write("inbox/new", ""), "[]")


def directory_input():
    os.mkdir("inbox")
    time.sleep(0.05)
    surprise(lambda: oct(os.stat("inbox").st_mode & 0o700).__str__, lambda: os.chmod("inbox", 0o500), "0o700")


def missing_input():
    surprise(lambda: os.path.exists("QUICK").__bool__, lambda: write("QUICK", ""), "False")


def cached_input():
    """Since the copy, only the host's cache has answered for the name."""
    def look():
        for _ in range(20):
            os.access("QUICK", os.F_OK)
            time.sleep(0.01)
        os.mkdir("copied")
        return os.access("QUICK", os.F_OK).__bool__

    surprise(look, lambda: write("QUICK", ""), "False")


def changed_input_is_told():
    """If the takeover comes first, an event names the file."""
    def body():
        yield
        rate = read("params")
        yield
        write("result", rate)

    seen_before("first", "1")
    write("second", "2")
    os.symlink("first", "params")
    job = Job(body)
    job.step()
    ask("cut")
    os.symlink("second", "new")
    os.rename("new", "params")
    until("the takeover", lambda: "from its copy" in job.events())
    job.go()
    equal(job.end(), 0)
    assert read("result") == "1" or '/params"' in job.events(), job.events()


globals()[sys.argv[1]]()
