package thaw

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// TestCountsAreRead gives a program a page of counts. It must see them in wait4 and in its own files in
// /proc, with each build of glibc. A copy of such a file, and a child, must not change.
func TestCountsAreRead(t *testing.T) {
	feature.Need(t, feature.MapFiles)
	feature.NeedPrograms(t, "cc")
	program := filepath.Join(t.TempDir(), "reader")
	if out, err := exec.Command("cc", "-static", "-o", program, "testdata/reader.c").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const want = `read: 123456 9 20 0 of 52
wait4: 300
pread: 123456 9 320 4 of 52
thread: 70 8 0 0 of 52
copy: 70 8 0 0 of 52
child: 0 0 0 0 of 52
`
	for _, way := range []string{"library", "plain", "framed"} {
		t.Run(way, func(t *testing.T) {
			cmd := exec.Command(program, way)
			cmd.Dir = t.TempDir()
			in, err := cmd.StdinPipe()
			pipe, err2 := cmd.StdoutPipe()
			if err := errors.Join(err, err2, cmd.Start()); err != nil {
				t.Fatal(err)
			}
			defer in.Close()
			out := bufio.NewReader(pipe)
			var child int
			if _, err := fmt.Fscanln(out, &child); err != nil {
				t.Fatal(err)
			}
			err = tracer.With(cmd.Process.Pid, stub.Load(), func(p *tracer.Process) error { return countTwice(p, child) })
			if err := errors.Join(err, in.Close()); err != nil {
				t.Error(err)
			}
			got, err := io.ReadAll(out)
			if err := errors.Join(err, cmd.Wait()); err != nil || string(got) != want {
				t.Errorf("%v\n%swant:\n%s", err, got, want)
			}
		})
	}
}

// countTwice gives a process a page of counts, and then one that is larger and replaces the first.
func countTwice(p *tracer.Process, child int) error {
	seconds := func(user, sys uint64) image.Usage {
		return image.Usage{Run: (user + sys) * 1e9, User: user * 1e9, Sys: sys * 1e9}
	}
	c := Counts{
		Process:  seconds(123456, 9),
		Threads:  map[int]image.Usage{p.PID: seconds(70, 8)},
		Children: &Children{Gone: seconds(20, 0), Each: map[int]image.Usage{child: seconds(300, 4)}},
	}
	for i := range 100 {
		c.Threads[1<<23+i] = seconds(1, 1)
	}
	if err := p.SeizeAll(); err != nil {
		return err
	}
	_, errEmpty := showCounts(p, Counts{})
	_, err := showCounts(p, c)
	err = errors.Join(errEmpty, err)
	if err == nil && !HasCounts(p.PID) {
		return errors.New("the second page of counts is not found")
	}
	return err
}
