package queue

import (
	"errors"
	"os"
	"os/exec"
	"testing"
)

func TestPipesAreMarked(t *testing.T) {
	var c collector
	cmd := exec.Command("sh", "-c", "test -k /dev/stdout && test -k /dev/stderr")
	if err := errors.Join(c.start(cmd, [2]*os.File{os.Stdout, os.Stderr}), cmd.Wait(), c.wait()); err != nil {
		t.Error(err)
	}
}
