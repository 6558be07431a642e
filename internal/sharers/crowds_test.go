package sharers

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyWritersInACrowdGetAnOldResult(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, nil, 0o600))
	open := func(flags int) *os.File {
		f, err := os.OpenFile(path, flags, 0)
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	q := Query{Targets: []Target{{File: FileAt(path)}}, Skip: []int{os.Getpid()}, Permitted: true}
	writer := startNeighbour(t, "for _ in range(19): os.dup(3)\nready()", open(os.O_RDWR))
	first := len(FindForMember(q, writer.Process.Pid).Uses[0])
	reader := startNeighbour(t, "ready()", open(os.O_RDONLY))
	second := len(FindForMember(q, reader.Process.Pid).Uses[0])
	if first != 20 || second != 21 {
		t.Errorf("the searches find %d and %d uses, want 20 and 21", first, second)
	}
	known := crowd{Result: Find(q)}
	if !known.has(writer.Process.Pid) || known.has(reader.Process.Pid) {
		t.Error("only the writer may get this result again")
	}
}

func TestParentShares(t *testing.T) {
	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	defer w.Close()
	files := make([]*os.File, w.Fd()-2) // from descriptor 3 on
	files[r.Fd()-3], files[w.Fd()-3] = r, r
	pid := startNeighbour(t, "ready()", files...).Process.Pid
	if !ParentShares(pid, int(r.Fd())) || ParentShares(pid, int(w.Fd())) {
		t.Error("only the reading end has the same number in both")
	}
}
