package shadow

import (
	"log/slog"
	"os"
	"testing"
	"time"

	"mosix/homeproxy/namecache"
	"mosix/internal/id"
	"mosix/test/wait"
)

func openNames(t *testing.T) *Names {
	t.Helper()
	n, err := OpenNames(1, nil, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestNamesClose closes Names at the moment at which its goroutine is about to look for news.
func TestNamesClose(t *testing.T) {
	for range 20 {
		n := openNames(t)
		n.mu.Lock()
		n.wake <- struct{}{}
		time.Sleep(2 * time.Millisecond) // now push waits for the lock
		closed := make(chan struct{})
		go func() {
			n.mu.Unlock()
			n.Close()
			close(closed)
		}()
		select {
		case <-closed:
		case <-time.After(wait.Patience):
			t.Fatal("Close does not return")
		}
	}
}

// TestTwoFirstConnections: two guests connect at the same time with an agent that their host does not
// know yet. The second must not use an answer of the first that a change has made wrong before.
func TestTwoFirstConnections(t *testing.T) {
	n, a := openNames(t), namecache.NewAnswers(1<<20)
	defer n.Close()
	connect := func() {
		news, ok := n.Read(0, 0, func() {}).News()
		if !ok {
			t.Fatal("a new connection does not begin with news")
		}
		a.Forget("n1", news)
	}
	connect()
	a.Heard("n1", 1, 0)
	n.mu.Lock()
	v := namecache.Vouch{Root: 1, Numbers: []uint64{n.tree.Number(n.tree.Root("/"))}, At: n.tree.End()}
	n.mu.Unlock()
	q := namecache.Question{Op: namecache.Open, Path: "/missing"}
	a.Put("n1", 1, v, q, -2, nil, 0)
	has := func() bool { _, _, ok := a.Get("n1", 1, v, q, 0); return ok }
	if !has() {
		t.Fatal("the answer is not kept")
	}
	n.mu.Lock()
	n.tree.ClearRoots("/") // the change, of which the first connection has not told yet
	n.mu.Unlock()
	connect()
	if has() {
		t.Error("the host still has the answer from before the change")
	}
}

// TestLessonAfterChroot: what a thread can see after it has changed its root directory says nothing
// about the names in the old one.
func TestLessonAfterChroot(t *testing.T) {
	n := openNames(t)
	defer n.Close()
	s := &Shadow{PID: os.Getpid()}
	n.mu.Lock()
	root := n.tree.Root("/")
	n.mu.Unlock()
	l := lesson{s: s, tid: id.HomePID(s.PID), q: namecache.Question{Op: namecache.Stat, Path: "/proc"}, view: &view{tid: id.HomePID(s.PID), root: root}}
	for _, x := range []struct {
		age  uint64
		want namecache.Kind
	}{{1, namecache.Unseen}, {0, namecache.Foreign}} {
		s.looks.age.Store(x.age)
		n.take(l)
		n.mu.Lock()
		got := n.tree.Ask(root, nil, l.q)
		n.mu.Unlock()
		if kind := got.End(); (kind == nil) != (x.want == namecache.Unseen) || kind != nil && kind.Kind() != x.want {
			t.Errorf("after %d changes of the root: %+v", x.age, got)
		}
	}
}

// TestIsOnDisk: a file system that can change without an event is told by its mount alone.
func TestIsOnDisk(t *testing.T) {
	for _, twice := range []bool{false, true} {
		for path, want := range map[string]bool{"/proc/self/stat": false, "/sys": false, t.TempDir(): true} {
			if got := isOnDisk(os.Getpid(), path); got != want {
				t.Errorf("%s (again: %v): %v, want %v", path, twice, got, want)
			}
		}
	}
}
