package sharers

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/test/wait"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const prelude = `
import ctypes, os, socket, sys, threading, time
libc = ctypes.CDLL(None)
a, b = socket.socketpair(type=socket.SOCK_DGRAM)
def park(fd, into=a): socket.send_fds(into, [b"x"], [fd]); os.close(fd)
def other(): return os.open("/proc/self/ns/net", 0)
def ready(): print(flush=True); sys.stdin.readline()
def end_first_thread():
    def go_on():
        while ") Z" not in open("/proc/self/stat").read(): time.sleep(0.001)
        ready()
    threading.Thread(target=go_on).start(); libc.syscall(60, 0)
`

// neighbour is a Python script that has called ready.
type neighbour struct {
	*exec.Cmd
	input io.Closer
}

// startNeighbour gives the script the files as its descriptors 3, 4 and so on.
func startNeighbour(t *testing.T, script string, files ...*os.File) neighbour {
	t.Helper()
	feature.NeedPrograms(t, "python3")
	feature.Need(t, feature.Kcmp, feature.Pidfd)
	cmd := exec.Command("python3", "-ISc", prelude+script)
	cmd.ExtraFiles, cmd.Stderr = files, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // its children end with it
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _, _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL), cmd.Wait() }) // its status is that of the kill
	_, err = bufio.NewReader(out).ReadString('\n')
	must(t, err)
	return neighbour{cmd, in}
}

// search looks only at n. Other tests may hide descriptors at the same time.
func (n neighbour) search(q Query) Result {
	s := newSearch(q)
	process{procfs.Default, true, n.Process.Pid}.serve([]*search{s})
	return s.Result
}

func newFile(t *testing.T) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	must(t, err)
	t.Cleanup(func() { f.Close() })
	return f
}

func linkOf(f *os.File) string { return fmt.Sprint("/proc/self/fd/", f.Fd()) }

func writes(u Use) bool { return u.Writes }

func TestOpenFile(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		want   Answer
	}{
		"inherited":          {`ready()`, Shared},
		"opened again":       {`os.open("/dev/fd/3", 2); os.close(3); ready()`, Alone},
		"first thread ended": {`end_first_thread()`, Shared},
		"table of a thread": {`done = threading.Event()
threading.Thread(target=lambda: (libc.unshare(0x400), done.set(), time.sleep(999))).start(); done.wait(); os.close(3); ready()`, Shared},
		"parked":                    {`park(3); ready()`, Shared},
		"parked behind plain bytes": {`c, d = socket.socketpair(); c.send(b"text"); park(3, c); ready()`, Shared},
		"another file parked":       {`os.close(3); park(other()); ready()`, Alone},
		"opened again and parked":   {`park(os.open("/dev/fd/3", 2)); os.close(3); ready()`, Alone},
		"parked behind another":     {`park(other()); park(3); ready()`, Unknown},
		"parked in a parked socket": {`c, d = socket.socketpair(); park(3, c); park(d.detach()); ready()`, Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFile(t)
			target := Target{File: FileAt(f.Name()), Open: Descriptor{os.Getpid(), int(f.Fd())}}
			found := startNeighbour(t, c.script, f).search(Query{Targets: []Target{target}, Origin: os.Getpid()})
			if _, got := found.Answer(0, writes); got != c.want {
				t.Errorf("answer %d, want %d: %+v", got, c.want, found)
			}
		})
	}
}

// TestPeekLeavesNoTrace: a socket keeps its message, its SO_PEEK_OFF and its pending error.
func TestPeekLeavesNoTrace(t *testing.T) {
	n := startNeighbour(t, `
c, d = socket.socketpair(); d.setsockopt(socket.SOL_SOCKET, 42, 0)
e, f = socket.socketpair(type=socket.SOCK_SEQPACKET)
for into in a, c, e: park(other(), into)
f.send(b"unread"); e.close(); ready()
assert d.getsockopt(socket.SOL_SOCKET, 42) == 0 and f.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
for s in b, d, f: s.setblocking(False); assert socket.recv_fds(s, 1, 1)[1]`)
	before, err := procfs.Default.FDNumbers(os.Getpid())
	must(t, err)
	n.search(Query{Targets: []Target{{File: FileAt("/")}}})
	after, err := procfs.Default.FDNumbers(os.Getpid())
	if err != nil || len(after) > len(before) {
		t.Errorf("descriptors %v have become %v: %v", before, after, err)
	}
	must(t, n.input.Close())
	must(t, n.Wait())
}

// TestQueueOfOtherUsers: what a connection of root hides does not concern a user's process.
func TestQueueOfOtherUsers(t *testing.T) {
	feature.Need(t, feature.TraceOthers, feature.OtherUsers)
	job := startNeighbour(t, `os.setresuid(4711, 4711, 4711); libc.prctl(4, 1, 0, 0, 0); ready()`)
	for script, want := range map[string]bool{
		``: false,
		`os.seteuid(4711); a, b = socket.socketpair(); os.seteuid(0)`: true,
	} {
		n := startNeighbour(t, script+"\npark(other(), a); park(other(), a); ready()")
		found := n.search(Query{Targets: []Target{{File: FileAt("/")}}, Origin: job.Process.Pid})
		if found.Hidden != want {
			t.Errorf("after %q: %+v", script, found)
		}
	}
}

// TestBehindAnEndedThread: each kind of search finds a process whose first thread has ended. Its mapping is
// read-only, and the file has another name by now.
func TestBehindAnEndedThread(t *testing.T) {
	f := newFile(t)
	pid := startNeighbour(t, `libc.mmap(None, 4096, 1, 1, 3, None)
libc.inotify_add_watch(libc.inotify_init(), b"/dev/fd/3", 0x20); end_first_thread()`, f).Process.Pid
	must(t, os.Link(f.Name(), f.Name()+"2"))
	tids, err := process{procfs.Default, true, pid}.laterThreads()
	must(t, err)
	areas, _, err := procfs.Default.SharedMaps(tids[0])
	must(t, err)
	object := ObjectOf(areas[slices.IndexFunc(areas, func(a procfs.Area) bool { return a.Name == f.Name() })])
	for _, private := range []bool{false, true} {
		found := Find(Query{Targets: []Target{{File: FileAt(f.Name() + "2")}, {Mapped: object}}, Skip: []int{os.Getpid()}, Private: private})
		for i := range found.Uses {
			if use, _ := found.Answer(i, writes); use.PID != pid {
				t.Errorf("target %d: %+v, want a writer %d", i, found, pid)
			}
		}
	}
	if got, _ := Newborn(0, nil, map[image.Object]bool{object: true}); got != pid {
		t.Errorf("newborn %d, want %d", got, pid)
	}
	if got, _ := Part(tids[0], kern.SameDescriptors); !slices.Equal(got, []int{pid}) {
		t.Errorf("the table belongs to %v, want %d", got, pid)
	}
	if got, _ := FindWatches(os.Getpid()).Of(linkOf(f), Open); got != pid {
		t.Errorf("watcher %d, want %d", got, pid)
	}
}

func TestUnreadProcess(t *testing.T) {
	fs := procfs.FS{Root: t.TempDir()}
	must(t, os.MkdirAll(fs.Path(7, "task", "7", "stat"), 0o755))
	must(t, os.WriteFile(fs.Path(7, "fd"), nil, 0o644))
	found := Find(Query{FS: fs, Targets: []Target{{File: FileNamed("/log")}}, Permitted: true})
	if _, got := found.Answer(0, writes); got != Unknown || found.Unread != 1 {
		t.Errorf("answer %d: %+v", got, found)
	}
}

// TestOnePassServesAll: searches that arrive during a pass do not get its old results, but share the next one.
func TestOnePassServesAll(t *testing.T) {
	const late = 5
	sizes, proceed := make(chan int, 1+late), make(chan struct{})
	l := &line{pass: func(_ procfs.FS, all []*search) {
		sizes <- len(all)
		<-proceed
	}}
	var askers sync.WaitGroup
	ask := func() { l.serve(newSearch(Query{})) }
	askers.Go(ask)
	<-sizes
	for range late {
		askers.Go(ask)
	}
	wait.For(t, "the late searches wait", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.waiting) == late
	})
	close(proceed)
	askers.Wait()
	if got := <-sizes; got != late {
		t.Errorf("the second pass has served %d searches, want %d", got, late)
	}
}

func TestWhichWatchesCount(t *testing.T) {
	f := newFile(t)
	file, err := kern.Cached(f.Name())
	must(t, err)
	dir, err := kern.Cached(filepath.Dir(f.Name()))
	must(t, err)
	own, foreign := FileOf(file).dev, procfs.Dev{Major: 4000}
	for name, c := range map[string]struct {
		mark    procfs.Mark
		layered bool
		want    Answer
	}{
		"the file":                  {procfs.Mark{Inode: file.Inode, Dev: own}, false, Shared},
		"its directory":             {procfs.Mark{Inode: dir.Inode, Dev: own}, false, Shared},
		"its file system":           {procfs.Mark{Dev: own}, false, Shared},
		"its mount":                 {procfs.Mark{Mount: file.Mount}, false, Shared},
		"another file":              {procfs.Mark{Inode: file.Inode + dir.Inode, Dev: own}, false, Alone},
		"another file system":       {procfs.Mark{Dev: foreign}, false, Alone},
		"another mount":             {procfs.Mark{Mount: file.Mount + 1}, false, Alone},
		"its number elsewhere":      {procfs.Mark{Inode: file.Inode, Dev: foreign}, false, Alone},
		"its number, as with btrfs": {procfs.Mark{Inode: file.Inode, Dev: foreign}, true, Shared},
	} {
		w := Watches{marks: newMarks(), pid: os.Getpid(), plain: map[procfs.Dev]bool{own: !c.layered}}
		c.mark.Events = syscall.IN_OPEN
		w.add(mark{c.mark, 7})
		_, opens := w.Of(linkOf(f), Open)
		_, reads := w.Of(linkOf(f), Access)
		if opens != c.want || reads != Alone {
			t.Errorf("a watch of %s: answer %d for opens, %d for reads", name, opens, reads)
		}
	}
}
