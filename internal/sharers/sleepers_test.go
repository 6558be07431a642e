package sharers

import (
	"os"
	"slices"
	"syscall"
	"testing"

	"mosix/internal/procfs"
	"mosix/test/wait"
)

// has reports whether a pass finds f in the neighbour.
func (ss *sleepers) has(n neighbour, f *os.File) bool {
	s := newSearch(Query{Targets: []Target{{File: FileAt(f.Name())}}})
	ss.pass(procfs.Default, []*search{s})
	return slices.ContainsFunc(s.Uses[0], func(u Use) bool { return u.PID == n.Process.Pid })
}

// remembering returns sleepers that know the files of n, which lacks f.
func remembering(t *testing.T, n neighbour, f *os.File) *sleepers {
	ss := &sleepers{}
	wait.For(t, "the neighbour to sleep", func() bool { return !ss.has(n, f) && ss.byPID[n.Process.Pid] != nil })
	return ss
}

func TestSleeperWakesAndOpens(t *testing.T) {
	f := newFile(t)
	n := startNeighbour(t, `ready(); os.dup2(os.open("`+f.Name()+`", 2), 9); time.sleep(999)`)
	ss := remembering(t, n, f)
	must(t, n.input.Close())
	wait.For(t, "its open", func() bool { return FileAt(procfs.Default.Path(n.Process.Pid, "fd", "9")) != File{} })
	if !ss.has(n, f) {
		t.Error("its new descriptor is not found")
	}
}

func TestSleeperIsSentADescriptor(t *testing.T) {
	for kind, text := range map[int]string{syscall.SOCK_STREAM: "x", syscall.SOCK_DGRAM: ""} {
		pair, err := syscall.Socketpair(syscall.AF_UNIX, kind|syscall.SOCK_CLOEXEC, 0)
		must(t, err)
		f, end := newFile(t), os.NewFile(uintptr(pair[1]), "socket")
		n := startNeighbour(t, `ready()`, end)
		must(t, end.Close())
		ss := remembering(t, n, f)
		must(t, syscall.Sendmsg(pair[0], []byte(text), syscall.UnixRights(int(f.Fd())), nil, 0))
		if !ss.has(n, f) {
			t.Errorf("a descriptor in a socket of type %d is not found", kind)
		}
		must(t, syscall.Close(pair[0]))
	}
}

// Another process could change the table while this one sleeps.
func TestSharedTableIsNotRemembered(t *testing.T) {
	n := startNeighbour(t, `
if libc.syscall(56, 0x400 | 17, 0, 0, 0, 0) == 0: time.sleep(999)
ready()`)
	joined, err := joinedProcesses(procfs.Default)
	must(t, err)
	if !slices.Contains(joined, n.Process.Pid) {
		t.Errorf("process %d is not among %v", n.Process.Pid, joined)
	}
}
