package procfs

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
)

// A kept file shows the present, also if it needs many reads.
func TestKeptMaps(t *testing.T) {
	fs := Default.Keeping()
	defer fs.Close()
	var known KnownMaps
	for round := 1; round <= 2; round++ {
		for range 500 {
			b, err := syscall.Mmap(-1, 0, 1, syscall.PROT_NONE, syscall.MAP_SHARED|syscall.MAP_ANON)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = syscall.Munmap(b) }() // it is a mapping
		}
		changed, err := known.Update(fs, os.Getpid())
		shared := slices.DeleteFunc(slices.Clone(known.Areas), func(a Area) bool { return !a.Shared })
		if err != nil || !changed || len(shared) < round*500 {
			t.Errorf("round %d: %d shared areas, changed: %v, %v", round, len(shared), changed, err)
		}
	}
}

func TestKeptFileOfEndedProcess(t *testing.T) {
	fs := Default.Keeping()
	defer fs.Close()
	cmd := exec.Command("true")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_, err := fs.Stat(cmd.Process.Pid)
	if err := errors.Join(err, cmd.Wait()); err != nil {
		t.Fatal(err)
	}
	if _, err := fs.Stat(cmd.Process.Pid); !errors.Is(err, ErrGone) || len(fs.kept.open) > 0 {
		t.Errorf("%v, with the open files %v", err, fs.kept.open)
	}
}
