package jobs

import (
	"context"
	"fmt"
	"syscall"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue/handover"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/node/api"
)

const queueHelp = `QUEUE is a name from mosixctl jobs, or the PID of a queue. The queue lets its running jobs finish
here; with run --checkpoint it saves them instead. It then continues on NODE, detached, with its output
and its job log. Files that its jobs have written stay here.`

func (a App) rehomeQueue(ctx context.Context, r record.Record, o handover.Order) error {
	s, err := r.State()
	if err != nil {
		return err
	}
	if err := s.CheckHere(); err != nil {
		return err
	}
	if err := syscall.Kill(s.Process.PID, syscall.SIGCONT); err != nil { // after Ctrl-Z it would not answer
		return fmt.Errorf("continue queue %s: %w", s.Name, err)
	}
	s, err = o.Give(ctx, r, func(jobs int) {
		if jobs > 0 {
			say(a.Err, "mosixctl: waiting for %s; with --now, running jobs begin again on %s instead", console.Count(jobs, "running job"), o.To)
		}
	})
	last, _ := r.State()                               // without a state, err stands
	if err != nil && last.State == api.QueueFinished { // before it could take the order
		s, err = last, nil
	}
	return console.Show(a.App, s.View(), withStatus(err), func(record.View) error {
		if !s.Runs() {
			say(a.Out, "Queue %s has finished here, so nothing is left to move.", s.Name)
			return nil
		}
		say(a.Out, "On %s, the queue continues as %s, with %d of %d jobs done.", s.Node, s.Name, s.Done, s.Total)
		say(a.Out, "To get its output there: mosixctl jobs follow %s", s.Name)
		return nil
	})
}
