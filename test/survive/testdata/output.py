"""output.py SCENE: a parent at home checks the held output of a child that it has moved to n2.

The two take turns without a call that forces a copy. The child counts its steps by the position of a
descriptor, and the parent by the size of a file. The parent prints a line when it needs the help of root.
"""
import ctypes, fcntl, os, resource, select, signal, subprocess, sys, termios, time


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

    def __init__(self, body):
        self.turns = os.open(".", os.O_TMPFILE | os.O_RDWR)  # a file with a name would count as an input
        self.steps, self.pid = 1, os.fork()
        if self.pid == 0:
            ctypes.CDLL(None).prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG, for a scene that fails
            for fd in STEPS, TURNS:
                own = os.open(f"/proc/self/fd/{self.turns}", os.O_RDONLY | os.O_NOATIME)  # a new atime can force a copy
                os.dup2(own, fd)
                os.close(own)
            for step, _ in enumerate(body(), 1):
                os.lseek(STEPS, step, os.SEEK_SET)
                os.times()  # the host may have kept the lseek until this call
                while not os.pread(TURNS, 1, step - 1):
                    time.sleep(0.01)
            os._exit(0)
        self.await_step()
        self.move("n2")

    def move(self, node):
        subprocess.run(["mosixctl", "migrate", str(self.pid), node], check=True, stdout=subprocess.DEVNULL)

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


def save():
    """A save forces no copy, the job sees its own truncation, and SIGKILL leaves the new content."""
    def body():
        yield
        with open("state", "w") as f, open("index", "w"):
            time.sleep(0.01)  # so that home answers the fstat
            f.write(f"new after {os.fstat(f.fileno()).st_size}")
        yield

    def saves_in_time():
        """Home asks for a copy once a file has been empty for 100 ms. So only a faster save can show that it forces none."""
        write("state", "the old and longer state")
        write("index", "old")
        job = Job(body)
        before = ask("forced")
        began = time.monotonic()
        job.step()
        equal(job.end(signal.SIGKILL), -9)
        in_time = time.monotonic() - began < 0.1
        equal(read("state"), "new after 0")
        if in_time:
            equal(ask("forced"), before)
        return in_time

    until("a save takes less than 100 ms", saves_in_time)


def killed():
    """The output of a killed job is there before its lock is free, and before its parent's line."""
    r, w = os.pipe()
    log = os.open("log", os.O_WRONLY | os.O_CREAT)

    def body():
        fcntl.flock(os.open("lock", os.O_CREAT), fcntl.LOCK_EX)
        yield
        for fd in log, w, log, w:
            os.write(fd, b"row ")
        yield

    job = Job(body)
    job.step()
    os.kill(job.pid, signal.SIGKILL)
    fcntl.flock(os.open("lock", os.O_RDONLY), fcntl.LOCK_EX)
    equal(read("log"), "row row ")
    equal(job.end(), -9)
    for fd in log, w:
        os.write(fd, b"ended")
        os.close(fd)
    equal((read("log"), read(r)), ("row row ended",) * 2)


def posix_lock():
    """No write follows the release of a POSIX lock."""
    def body():
        fd = os.open("table", os.O_WRONLY | os.O_CREAT)
        fcntl.lockf(fd, fcntl.LOCK_EX)
        yield
        os.write(fd, b"dead")
        yield

    job = Job(body)
    job.step()
    fd = os.open("table", os.O_WRONLY)
    os.kill(job.pid, signal.SIGKILL)
    fcntl.lockf(fd, fcntl.LOCK_EX)
    os.write(fd, b"next")
    job.end()
    equal(read("table"), "next")


def threads():
    """The job does not see the thread that delays its end, and a debugger can attach."""
    r, w = os.pipe()

    def body():
        yield
        for count in lambda: 1, lambda: len(os.listdir("/proc/self/task")), lambda: os.stat("/proc/self/task").st_nlink - 2, \
                lambda: int(read("/proc/self/stat").split()[19]), lambda: read("/proc/self/status").count("Threads:\t1\n"):
            os.write(w, b"%d" % count())
        yield

    job = Job(body)
    job.step()
    attach, detach = 16, 17
    until("a debugger attaches", lambda: ctypes.CDLL(None).ptrace(attach, job.pid, None, None) == 0)
    os.waitpid(job.pid, 0)
    until("it finds one thread", lambda: len(os.listdir(f"/proc/{job.pid}/task")) == 1)
    ctypes.CDLL(None).ptrace(detach, job.pid, None, None)
    job.go()
    equal((job.end(), os.read(r, 99)), (0, b"11111"))


def stalled_terminal():
    """A handler saves and ends the job although its earlier line waits for Ctrl-Q. The line is not lost."""
    keys, terminal = os.openpty()

    def stop(*_):
        write("saved", "yes")
        os._exit(3)

    def body():
        signal.signal(signal.SIGTERM, stop)
        log = os.open("log", os.O_WRONLY | os.O_CREAT)
        yield
        for fd in log, terminal, log, terminal:
            os.write(fd, b"row ")
        yield

    job = Job(body)
    job.step()
    termios.tcflow(terminal, termios.TCOOFF)
    equal((job.end(signal.SIGTERM), read("saved"), read("log")), (3, "yes", "row row "))
    termios.tcflow(terminal, termios.TCOON)
    equal(open(keys, "rb").read(8), b"row row ")


def converter():
    """Returns a job that has closed disk/result, and removes its input in its next step."""
    def body():
        os.dup2(os.open("errors", os.O_WRONLY | os.O_CREAT), 2)
        yield
        write("disk/result", "x" * 50000)
        yield
        os.remove("input")

    ask("mount")
    write("input", "data")
    write("disk/result", "")
    job = Job(body)
    job.step()
    return job


def used():
    disk = os.statvfs("disk")
    return disk.f_blocks - disk.f_bfree


def full_disk():
    """Held writes keep their room."""
    job = converter()
    until("room is reserved", used)
    subprocess.run("cat /dev/zero >disk/other 2>&-", shell=True)
    job.go()
    equal((job.end(), os.path.getsize("disk/result")), (0, 50000))


def failed_write():
    """No effect follows a held write that has failed."""
    job = converter()
    resource.prlimit(job.pid, resource.RLIMIT_FSIZE, (1000, 1000))
    job.go()
    status = job.end()
    if os.path.getsize("disk/result") < 50000:  # on a very slow machine a copy comes before the limit
        equal((status, os.path.exists("input"), 'disk/result": file too large' in read("errors")), (1, True, True))


def reader():
    """Returns a job that has read its parameters through a link, and writes them out in its next step."""
    def body():
        yield
        read("first")
        rate = read("params")
        yield
        write("result", rate)

    write("first", "1")
    write("second", "2")
    os.symlink("first", "params")
    job = Job(body)
    job.step()
    return job


def changed_input():
    """A change of an input asks for a copy."""
    job = reader()
    before = ask("periodic")
    write("first", "2")
    until("a copy is taken", lambda: ask("periodic") != before)
    ask("lose")
    job.go()
    equal((job.end(), read("result"), "have changed" in job.events()), (0, "1", False))


def changed_input_is_told():
    """If the takeover comes first, an event names the file."""
    job = reader()
    ask("cut")
    os.symlink("second", "new")
    os.rename("new", "params")
    until("the takeover", lambda: "from its copy" in job.events())
    job.go()
    equal(job.end(), 0)
    assert read("result") == "1" or '/params"' in job.events(), job.events()


globals()[sys.argv[1]]()
