package queues

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/queue/handover"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/internal/id"
	"mosix/migrator/checkpoint"
	"mosix/node/api"
)

// errMoved is the error of Run for a queue that has moved to another node.
var errMoved = errors.New("the queue has moved")

// order is a handover.Order whose mosixctl rehome waits for the answer.
type order struct {
	handover.Order
	ctx  context.Context // ends if the order is withdrawn
	conn net.Conn

	// the result of a move, which End sends
	there record.State
	err   error
}

// answer ends mosixctl rehome.
func (o *order) answer(s record.State, err error) {
	defer o.conn.Close()
	if err != nil {
		_ = checkpoint.NewStream(o.conn).Fail(err) // that command may have been killed
		return
	}
	_ = checkpoint.NewStream(o.conn).Done(s) // as above
}

// decline answers that the queue stays, because of err.
func (o *order) decline(err error) {
	text := fmt.Sprintf("the queue has not moved to %s, and runs on here", o.To)
	failure := &checkpoint.Failure{Text: fmt.Sprintf("%s: %v", text, err)}
	refused, ok := errors.AsType[*checkpoint.Failure](err)
	if ok && len(refused.Refusals) > 0 {
		failure = &checkpoint.Failure{Text: text, Refusals: refused.Refusals}
	}
	o.answer(record.State{}, failure)
}

// listen takes orders in the background, until ctx ends.
func (r *Runner) listen(ctx context.Context) {
	l, err := handover.Listen(r.held)
	if err != nil {
		return // the queue runs without a socket, and mosixctl rehome reports that
	}
	context.AfterFunc(ctx, func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go r.serve(conn)
		}
	}()
}

// serve checks one order, and keeps it in r.order until it is answered or withdrawn.
func (r *Runner) serve(conn net.Conn) {
	ctx, withdraw := context.WithCancel(context.Background())
	defer withdraw()
	o := &order{ctx: ctx, conn: conn}
	if err := checkpoint.NewStream(conn).AwaitDone(&o.Order); err != nil {
		o.decline(err)
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, conn) // an error ends the order too
		withdraw()
	}()
	o.Now = o.Now || r.options.Checkpoints != ""
	err := r.sender(o).Check(ctx)
	if err == nil {
		err = r.accept(o)
	}
	if err != nil {
		o.decline(err)
		return
	}
	<-ctx.Done()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.order == o && !r.moving {
		r.order = nil
		o.decline(errors.New("interrupted"))
	}
}

// accept makes the queue pause for o.
func (r *Runner) accept(o *order) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.order != nil {
		return fmt.Errorf("another mosixctl rehome is taking it to %s", r.order.To)
	}
	awaited := r.state.Running
	if o.Now {
		awaited = 0
	}
	if err := checkpoint.NewStream(o.conn).Done(awaited); err != nil {
		return err
	}
	r.order = o
	return nil
}

// pause is queue.Options.Pause.
func (r *Runner) pause() queue.Pause {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.order == nil:
		return queue.NoPause
	case r.order.Now:
		return queue.PauseNow
	}
	return queue.PauseAfterJobs
}

func (r *Runner) sender(o *order) handover.Sender {
	dial := func(ctx context.Context) (io.ReadWriteCloser, error) {
		return r.Client().Rehome(ctx, api.RehomeRequest{To: o.To})
	}
	return handover.Sender{Dial: dial, Record: r.held, State: r.snapshot(), Plan: r.plan, Jobs: r.jobs, Checkpoints: r.options.Checkpoints}
}

// claimOrder returns the accepted order, or nil. The caller must answer it.
func (r *Runner) claimOrder() *order {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moving = r.order != nil
	return r.order
}

func (r *Runner) dropOrder() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.order, r.moving = nil, false
}

// move sends the paused queue, and reports whether it has left. Otherwise it must continue here.
func (r *Runner) move(ctx context.Context) (left bool) {
	o := r.claimOrder()
	if o == nil {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(o.ctx, cancel)()
	there, err := r.sender(o).Send(ctx, func(name string) error { return r.commit(id.Node(o.To), name) })
	s := r.snapshot()
	switch {
	case s.Runs():
		r.dropOrder()
		o.decline(err)
		return false
	case err != nil:
		o.err = fmt.Errorf("the queue has ended here, and %s has not confirmed its start (%v); if it does not run there, continue it there with: mosixctl jobs resume %s", o.To, err, s.MovedAs)
		return true
	}
	o.there = there
	r.change(func(s *record.State) { s.MovedTo = there.Node }) // the user may have spelled it differently
	_ = r.held.Clear()                                         // a file that stays only takes room
	return true
}

// commit records that the queue has moved to a node, where it has this name.
func (r *Runner) commit(to id.Node, name string) error {
	before := r.snapshot()
	r.change(func(s *record.State) {
		s.End(api.QueueMoved, console.ExitNotStarted)
		s.MovedTo, s.MovedAs = to, name
	})
	err := r.store()
	if err != nil {
		r.change(func(s *record.State) { *s = before })
	}
	return err
}

// answerAtEnd answers an order that still waits. s is the last state of the queue.
func (r *Runner) answerAtEnd(s record.State) {
	o := r.claimOrder()
	switch {
	case o == nil:
	case s.State == api.QueueMoved:
		o.answer(o.there, o.err)
	case s.State == api.QueueFinished:
		o.answer(s, nil)
	default:
		o.answer(s, fmt.Errorf("the queue was %s before it could move", s.State))
	}
}
