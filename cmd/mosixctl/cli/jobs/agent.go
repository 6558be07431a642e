package jobs

import (
	"context"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
)

// localAgent implements restart.Agent.
type localAgent struct {
	ctx    context.Context
	client *control.Client
}

// briefly sends a request with a time limit: a job can often restart without an agent.
func briefly[Q, A any](ctx context.Context, ask func(context.Context, Q) (A, error), req Q) (A, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return ask(ctx, req)
}

func (a localAgent) NextPID(in int, pid id.HomePID) (id.HomePID, error) {
	was, err := briefly(a.ctx, a.client.NextPID, api.NextPID{PID: pid, In: id.HomePID(in)})
	return was.PID, err
}

func (a localAgent) Opener(ownPIDs bool) (string, error) {
	opener, err := briefly(a.ctx, a.client.Opener, struct{}{})
	if ownPIDs {
		return opener.Path, err
	}
	return opener.Clocks, err
}

func (a localAgent) ShiftClocks(pid int, monotonic, boottime int64) error {
	_, err := briefly(a.ctx, a.client.ShiftClocks, api.ClockShift{PID: id.HomePID(pid), Monotonic: monotonic, Boottime: boottime})
	return err
}
