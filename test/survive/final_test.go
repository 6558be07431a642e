package survive

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/homeproxy/guest"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// gated begins a script. gate waits for a file.
const gated = `
import ctypes, mmap, os, signal, time
def gate(name):
    while not os.access(name, os.F_OK): time.sleep(0.02)
`

// trial is a Python script that runs on n2, in a directory of its own.
type trial struct {
	*Site
	workDir
	t    *testing.T
	cmd  *lab.Cmd
	rest func() string // waits for the end, and returns the output
}

// startTrial moves the script after its first line of output, and then creates the file "go".
func startTrial(t *testing.T, script string) trial {
	return startTrialWith(t, lab.Options{Name: "trial"}, script)
}

func startTrialWith(t *testing.T, o lab.Options, script string) trial {
	need(t, Python)
	s, err := Up(o)
	must(t, err)
	t.Cleanup(func() { must(t, s.Down()) })
	dir, err := s.newDir("n1")
	must(t, err)
	cmd, out := startAway(t, s, Python, "-uc", gated+"os.chdir('"+dir.as.Dir+"')"+script)
	must(t, dir.touch("go"))
	return trial{s, dir, t, cmd, func() string { return finish(t, cmd, out) }}
}

// lose kills the guest, creates the file "end", and returns the output.
func (s trial) lose() string {
	s.t.Helper()
	if !s.killGuest("n2", s.cmd.PID()) {
		s.t.Fatalf("the process has left n2\n%s", s.says("n1", s.cmd.PID()))
	}
	must(s.t, s.touch("end"))
	return s.rest()
}

func (s trial) read(name string) string {
	s.t.Helper()
	b, err := os.ReadFile(s.file(name))
	must(s.t, err)
	return string(b)
}

// TestAppendsAreFinal: a neighbour reads a log, rotates it and adds a line. A takeover changes nothing of that.
func TestAppendsAreFinal(t *testing.T) {
	s := startTrial(t, `
log = open("log", "ab", 0); print(); gate("go")
for _ in range(10): log.write(b"job\n")
gate("end"); log.write(b"end\n")`)
	must(t, wait.Err("ten lines", func() bool { return s.size("log") == 40 }))
	must(t, os.WriteFile(s.file("log"), []byte("neighbour\n"), 0o644))
	if s.lose(); s.read("log") != "neighbour\nend\n" {
		t.Errorf("the log has %q", s.read("log"))
	}
}

// TestWokenStaysAwake: a takeover does not repeat a futex wait whose wake another process has counted.
func TestWokenStaysAwake(t *testing.T) {
	s := startTrial(t, `
shared, syscall = mmap.mmap(-1, 4096), ctypes.CDLL(None).syscall
futex = lambda op: syscall(202, ctypes.byref(ctypes.c_int.from_buffer(shared)), op, op, None)
if os.fork() == 0:
    while futex(1) < 1: time.sleep(0.01)
    open("woken", "wb", 0).write(b"x"); os._exit(0)
print(); gate("go")
ret = futex(0); gate("end"); print(ret)`)
	must(t, wait.Err("the wake", func() bool { return s.size("woken") > 0 }))
	if got := s.lose(); got != "0\n" {
		t.Errorf("the wait has returned %q", got)
	}
}

// TestKilledInACall: the guest is killed just before its host reads the buffer of a write. That is no EFAULT.
func TestKilledInACall(t *testing.T) {
	s := startTrial(t, `
counter, fifo = os.eventfd(0), os.mkfifo("fifo") or os.open("fifo", os.O_RDWR)
if os.fork() == 0: gate("write"); os.write(fifo, b"x"); gate("end"); os._exit(0)
print(); gate("go")
os.read(fifo, 1); print(ctypes.CDLL(None).write(counter, b"12345678", 8))`)
	awaitCall(t, s.Site, s.cmd.PID(), syscall.SYS_READ)
	point := guest.LosesCall.Name()
	must(t, errors.Join(s.Arm("n2", point+" block at 2"), s.touch("write"))) // the first attempt asks for a copy
	must(t, wait.Err("the write", func() bool { return s.Hit("n2", point) }))
	// While its keeper is stopped, the guest stays a zombie, and the agent does not learn of its end.
	all := s.Processes("n2")
	g := all[slices.IndexFunc(all, Process.Guest)]
	signal := func(pid int, sig syscall.Signal, state byte) {
		must(t, syscall.Tgkill(pid, pid, sig)) // kill would leave SIGKILL pending
		must(t, wait.Err(sig.String(), func() bool { st, _ := procfs.Default.Stat(pid); return st.State == state }))
	}
	signal(g.PPID, syscall.SIGSTOP, 'T')
	signal(g.PID, syscall.SIGKILL, 'Z')
	must(t, s.Disarm("n2"))
	time.Sleep(300 * time.Millisecond) // no event shows that nothing was sent
	must(t, errors.Join(syscall.Kill(g.PPID, syscall.SIGCONT), s.touch("end")))
	if got := s.rest(); got != "8\n" {
		t.Errorf("the write has returned %q", got)
	}
}

// TestSignalEndsSleepForGood: after the copy that follows a signal, a takeover does not repeat the sleep.
func TestSignalEndsSleepForGood(t *testing.T) {
	s := startTrial(t, `
signal.signal(signal.SIGUSR1, lambda *_: None); poll = ctypes.CDLL(None).poll
print(); gate("go")
ret = poll(None, 0, -1); gate("end"); print(ret)`)
	awaitCall(t, s.Site, s.cmd.PID(), syscall.SYS_POLL)
	sent := time.Now()
	must(t, s.cmd.Signal(syscall.SIGUSR1))
	if _, ok := wait.Until(25*time.Second, func() bool { // the first periodic copy comes after 30 s
		since := time.Since(sent)
		p, err := s.Process("n1", s.cmd.PID())
		return err == nil && p.Protected() && p.Copy.AgeSeconds < since.Seconds()
	}); !ok {
		t.Fatal("no copy follows the signal")
	}
	if got := s.lose(); got != "-1\n" {
		t.Errorf("poll has returned %q", got)
	}
}

// TestStoppedWhileWriting: a process that is stopped among its writes comes home, and has made each once.
func TestStoppedWhileWriting(t *testing.T) {
	s := startTrial(t, `
log, other, turns = open("log", "ab", 0), open("other", "wb", 0), open(os.__file__, "rb", 0)
stop, n = [], 0
signal.signal(signal.SIGUSR1, lambda *_: stop.append(1))
print(); gate("go")
other.write(b"x"); other.close()
while not stop: log.write(b"x"); n += 1; turns.seek(1); time.sleep(0.005)
print(n)`)
	pid := s.cmd.PID()
	shows := func(file, text string) func() bool {
		return func() bool {
			b, err := os.ReadFile(s.Path("n1", fmt.Sprintf("/proc/%d/%s", pid, file)))
			return err == nil && strings.Contains(string(b), text)
		}
	}
	must(t, wait.Err("the first turn", shows("fdinfo/5", "pos:\t1\n")))
	must(t, syscall.Kill(s.cmd.HostPID(), syscall.SIGSTOP))
	must(t, wait.Err("the stop", shows("stat", ") T ")))
	if r, err := s.Migrate("n1", cluster.User1, pid, api.ToHome); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("the move home: %v %s %s", err, r.Result, r.Error)
	}
	must(t, wait.Err("the stop at home", shows("stat", ") T ")))
	must(t, s.cmd.Signal(syscall.SIGUSR1))
	must(t, s.cmd.Signal(syscall.SIGCONT))
	if got := s.rest(); got != fmt.Sprintln(s.size("log")) || s.read("other") != "x" {
		t.Errorf("after %q writes the files have %d and %d bytes", got, s.size("log"), s.size("other"))
	}
}

// TestTimesFollowsWait: times counts a reaped child, although other threads have asked for it a moment earlier.
func TestTimesFollowsWait(t *testing.T) {
	s := startTrial(t, `
import threading
libc, children, missed = ctypes.CDLL(None), [], 0
def ticks():
    tms = (ctypes.c_long * 4)(); libc.times(tms); return tms[2] + tms[3]
def ask():
    gate("go")
    while children: ticks(); libc.getppid()
for _ in range(60):
    children.append(os.fork())
    if not children[-1]:
        while time.process_time() < 0.025: pass
        os._exit(0)
    os.waitid(os.P_PID, children[-1], os.WEXITED | os.WNOWAIT)
for _ in range(4): threading.Thread(target=ask).start()
print(); gate("go")
while children:
    before = ticks(); os.waitpid(children.pop(), 0); missed += ticks() == before
print(missed)`)
	if got := s.rest(); got != "0\n" {
		t.Errorf("times has missed %q children", got)
	}
}

// TestLostInATransaction: a host loses a guest that has locked a database, and stays a member. A neighbour
// gets the lock within Python's default timeout.
func TestLostInATransaction(t *testing.T) {
	s := startTrial(t, `
import sqlite3
if os.fork() == 0: gate("end"); sqlite3.connect("db").execute("begin exclusive"); os._exit(0)
db = sqlite3.connect("db"); print(); gate("go")
db.execute("begin exclusive"); open("locked", "w"); gate("end"); db.rollback(); print(os.wait()[1])`)
	must(t, wait.Err("the lock", func() bool { return s.exists("locked") }))
	if where := s.where(s.cmd.PID()); where != "n2" {
		t.Fatalf("it runs on %q", where)
	}
	_, err := s.AgentKill("n2")
	must(t, errors.Join(err, s.KillGuests("n2"), s.touch("end"), s.StartAgent("n2")))
	if out := s.rest(); out != "0\n" {
		t.Errorf("the neighbour has ended with status %q", out)
	}
}
