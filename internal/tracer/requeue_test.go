package tracer

import (
	"encoding/binary"
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

func info(sig, value int) (si abi.Siginfo) {
	binary.LittleEndian.PutUint32(si[:], uint32(sig))
	binary.LittleEndian.PutUint32(si[24:], uint32(value))
	return si
}

func TestInOrder(t *testing.T) {
	a, b := 34, 35
	for _, c := range []struct {
		name       string
		want, have []abi.Siginfo
		ok         bool
		others     int
	}{
		{"nothing", nil, nil, true, 0},
		{"all there", []abi.Siginfo{info(a, 1), info(a, 2)}, []abi.Siginfo{info(a, 1), info(a, 2)}, true, 0},
		{"more behind", []abi.Siginfo{info(a, 1)}, []abi.Siginfo{info(a, 1), info(a, 2)}, true, 1},
		{"one before", []abi.Siginfo{info(a, 1)}, []abi.Siginfo{info(a, 0), info(a, 1)}, false, 1},
		{"one between", []abi.Siginfo{info(a, 1), info(a, 2)}, []abi.Siginfo{info(a, 1), info(a, 7), info(a, 2)}, false, 1},
		{"another number before", []abi.Siginfo{info(a, 1)}, []abi.Siginfo{info(b, 0), info(a, 1)}, true, 1},
		{"changed places", []abi.Siginfo{info(a, 1), info(a, 2)}, []abi.Siginfo{info(a, 2), info(a, 1)}, false, 0},
		{"one missing", []abi.Siginfo{info(a, 1), info(a, 2)}, []abi.Siginfo{info(a, 1)}, true, 0},
		{"the same twice", []abi.Siginfo{info(a, 1), info(a, 1)}, []abi.Siginfo{info(a, 1), info(a, 1)}, true, 0},
	} {
		ok, others := inOrder(c.want, c.have)
		if ok != c.ok || len(others) != c.others {
			t.Errorf("%s: %v with %d others, want %v with %d", c.name, ok, len(others), c.ok, c.others)
		}
	}
}

// TestRequeueLosesNoSignal: all saved and all newer signals are pending afterwards in their order, also if
// they are too many to be sorted in one batch.
func TestRequeueLosesNoSignal(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	const sig, siQueue = 40, 0xffffffff
	for _, c := range []struct{ saved, newer int }{{20, 6}, {2000, 600}, {1, 1500}, {3100, 10}, {10, 3100}} {
		cmd := exec.Command("env", fmt.Sprintf("--block-signal=%d", sig), "sh", "-c", "echo ready; while :; do :; done")
		ready(t, cmd)
		saved := make([]abi.Siginfo, c.saved)
		for i := range saved {
			saved[i] = info(sig, i)
			binary.LittleEndian.PutUint32(saved[i][8:], siQueue)
		}
		var pending []abi.Siginfo
		err := Run(func() error {
			p, err := Open(cmd.Process.Pid, stub.Load())
			if err != nil {
				return err
			}
			defer p.Close()
			if err := p.SeizeAll(); err != nil {
				return err
			}
			if err := p.Plant(p.Leader(), stub.Base, 1); err != nil {
				return err
			}
			for range c.newer {
				if err := cmd.Process.Signal(syscall.Signal(sig)); err != nil {
					return err
				}
			}
			if err := p.Leader().Requeue(nil, saved); err != nil {
				return err
			}
			if pending, err = kern.PeekSiginfo(p.PID, true); err != nil {
				return err
			}
			return p.ReleaseAll()
		})
		if err != nil || len(pending) != c.saved+c.newer {
			t.Errorf("%d saved and %d newer signals: %d are pending (%v)", c.saved, c.newer, len(pending), err)
		} else if !slices.Equal(pending[:c.saved], saved) {
			t.Errorf("%d saved and %d newer signals: a newer one has overtaken", c.saved, c.newer)
		}
		// Until it is reaped, its signals count against the user's RLIMIT_SIGPENDING.
		_, _ = cmd.Process.Kill(), cmd.Wait()
	}
}
