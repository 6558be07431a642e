package save

import (
	"io"
	"os"
	"os/exec"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// TestKilledWhileHeld: the end of a process shows although this tracer has one of its threads.
func TestKilledWhileHeld(t *testing.T) {
	if os.Getenv("HELD") != "" {
		os.Stdout.Close()
		io.ReadAll(os.Stdin)
		return
	}
	feature.Need(t, feature.PtraceSeize)
	child := exec.Command(os.Args[0], "-test.run", t.Name())
	child.Env = []string{"HELD=1"}
	child.StdinPipe()
	out, _ := child.StdoutPipe()
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer child.Wait()
	defer child.Process.Kill()
	io.ReadAll(out)
	err := tracer.With(child.Process.Pid, stub.Load(), func(p *tracer.Process) error {
		tids, _ := procfs.Default.Tasks(p.PID)
		_, err := p.Seize(tids[1])
		if child.Process.Kill(); !hasEnded(p.PID) {
			t.Error("it has not ended")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
