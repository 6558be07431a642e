package ferry

import (
	"fmt"
	"log/slog"
	"os/exec"
	"testing"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/test/wait"
)

// TestFreezeAfterFreeze: a sleeper is stopped again before it has had a processor. Each Holder must know its call.
func TestFreezeAfterFreeze(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	cmd := exec.Command("sleep", "600")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	pid := cmd.Process.Pid
	wait.For(t, "the process sleeps", func() bool {
		c, _, _ := tracer.InCall(pid, pid)
		return c.NR == abi.SysClockNanosleep
	})
	err := tracer.Run(func() error {
		for i := range 200 {
			h, err := NewHolder(pid, stub.Load(), slog.New(slog.DiscardHandler))
			if err != nil {
				return err
			}
			if err = h.Freeze(false); err == nil && h.Continues(pid) != abi.SysClockNanosleep {
				err = fmt.Errorf("stop %d: the thread continues call %d", i, h.Continues(pid))
			}
			if h.P.Close(); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
