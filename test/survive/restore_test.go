package survive

import (
	"fmt"
	"testing"

	"mosix/migrator/thaw"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// withSignals is a script that keeps two signals pending while it is away, and then counts them.
const withSignals = `
signal.pthread_sigmask(signal.SIG_BLOCK, [40]); signal.raise_signal(40); signal.raise_signal(40)
print(); gate("end"); print(len(list(iter(lambda: signal.sigtimedwait([40], 0), None))))`

// TestRestorationIsRepeated: an error in the last step of a homecoming costs nothing, if it does not come again.
func TestRestorationIsRepeated(t *testing.T) {
	s := startTrial(t, withSignals)
	must(t, s.Arm("n1", thaw.AtRequeued.Name()+" error once"))
	r, err := s.Migrate("n1", cluster.User1, s.cmd.PID(), api.ToHome)
	if err != nil || r.Result != api.ResultMoved || !s.Hit("n1", thaw.AtRequeued.Name()) {
		t.Fatalf("%+v, %v", r, err)
	}
	must(t, s.touch("end"))
	if out := s.rest(); out != "2\n" {
		t.Errorf("it has counted %q signals", out)
	}
}

// TestUnrestoredProcessEnds: if the error comes again, the process neither runs with a part of its state nor hangs.
func TestUnrestoredProcessEnds(t *testing.T) {
	s := startTrial(t, withSignals)
	s.ExpectErrors("it must not run with a part of its state")
	must(t, s.Arm("n1", thaw.AtRequeued.Name()+" error"))
	_, _ = s.Migrate("n1", cluster.User1, s.cmd.PID(), api.ToHome) // the move may count as done, or as failed
	must(t, wait.Err("the end of the process", func() bool {
		_, err := s.Shell("n1", cluster.User1, fmt.Sprintf("! grep -q VmSize /proc/%d/status", s.cmd.PID()))
		return err == nil
	}))
}
