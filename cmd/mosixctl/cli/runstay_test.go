package cli

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/test/clitest"
)

// lockingAgent records the requests for locks.
type lockingAgent struct {
	clitest.Agent
	asked chan api.OwnerRequest
}

func (a *lockingAgent) Owner(_ context.Context, _ control.Asker, req api.OwnerRequest) (api.OwnerState, error) {
	a.asked <- req
	return api.OwnerState{}, nil
}

func TestRunStayLocksTheCommand(t *testing.T) {
	t.Parallel()
	ag := &lockingAgent{asked: make(chan api.OwnerRequest, 1)}
	c, stdout, stderr := start(t, clitest.Serve(t, ag), "run", "--stay", "--", "sh", "-c", "echo $$")
	if err := c.Wait(); err != nil || len(ag.asked) != 1 {
		t.Fatalf("%v, %d requests, errors %q", err, len(ag.asked), stderr)
	}
	if req := <-ag.asked; req.Op != api.OpLock || !req.Run || fmt.Sprintf("%d\n", req.PID) != stdout.String() {
		t.Errorf("asked for %+v, want a lock of process %s", req, stdout)
	}
}

func TestRunStayStartsNothingWithoutALock(t *testing.T) {
	t.Parallel()
	c, stdout, stderr := start(t, filepath.Join(t.TempDir(), "none"), "run", "--stay", "--", "echo", "started")
	_ = c.Wait() // c.ProcessState has the result
	if c.ProcessState.ExitCode() != console.ExitNotStarted || stdout.String() != "" || !strings.Contains(stderr.String(), "cannot be locked") {
		t.Errorf("%v, output %q, errors %q", c.ProcessState, stdout, stderr)
	}
}
