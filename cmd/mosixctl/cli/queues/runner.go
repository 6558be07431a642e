package queues

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/migrator/checkpoint"
	"mosix/node/api"
)

// Runner runs the queue of this process, and keeps its record.
type Runner struct {
	app
	plan     *record.Plan
	held     *record.Held
	ready    func() // see record.Inherit; nil for a queue in a terminal
	temp     string // the temporary directory of a queue in a terminal, if it needs one
	unlisted bool   // the record is in temp, because the home directory takes none

	jobs    *queue.Jobs
	options queue.Options
	begun   chan struct{} // closed when the queue has accepted its job log

	mu     sync.Mutex
	state  record.State
	order  *order // the accepted order to move; nil: none
	moving bool   // the queue has paused for that order, and will answer it

	storing sync.Mutex // is taken before mu
	stored  record.State
}

// NewRunner returns the Runner for a queue with the first state s. dir is the value of record.Flag. If it is
// empty, the queue runs in a terminal, and gets a new record.
func NewRunner(a *console.App, plan *record.Plan, s record.State, dir string) (*Runner, error) {
	s.Process = checkpoint.InstanceOf(os.Getpid())
	r := &Runner{app: app{a}, plan: plan, state: s, begun: make(chan struct{})}
	if dir == "" {
		return r, r.createRecord()
	}
	syscall.Umask(plan.Umask)
	r.held, r.ready = record.Inherit(dir)
	r.state = r.held.Detached(s)
	return r, nil
}

// createRecord makes the record of a queue in a terminal. Such a queue also runs without a home directory.
func (r *Runner) createRecord() (err error) {
	r.held, err = record.Create()
	r.unlisted = err != nil
	r.state.Temporary = r.plan.Log == ""
	if r.unlisted || r.state.Temporary {
		r.temp, err = os.MkdirTemp("", record.TempPrefix)
	}
	if err == nil && r.unlisted {
		r.held, err = record.CreateIn(r.temp)
	}
	if err != nil {
		return err
	}
	if r.state.Temporary {
		r.state.Log = r.plan.Abs(filepath.Join(r.temp, record.Log))
	}
	if f, ok := regularFile(r.Out); ok {
		path, _ := os.Readlink(fmt.Sprint("/proc/self/fd/", f.Fd())) // without a path, the queue cannot be followed
		r.state.Output = checkpoint.Text(path)
	}
	r.state.Name = r.held.Name()
	return nil
}

func regularFile(w io.Writer) (*os.File, bool) {
	f, _ := w.(*os.File)
	st, err := f.Stat() // fails if f is nil
	return f, err == nil && st.Mode().IsRegular()
}

// Run is like queue.Run, but also publishes the counts, and obeys mosixctl rehome. End must follow it.
func (r *Runner) Run(ctx context.Context, jobs *queue.Jobs, o queue.Options) ([]queue.Result, error) {
	if o.Log == "" {
		o.Log, o.Temporary = string(r.state.Log), r.state.Temporary
	}
	if r.state.Detached {
		o.Archive = string(r.state.Output)
	}
	_, o.ToFile[0] = regularFile(r.Out)
	_, o.ToFile[1] = regularFile(r.Err)
	o.OldLogBytes, o.Counts, o.Pause = r.plan.OldLogBytes, r.count, r.pause
	r.jobs, r.options = jobs, o

	var publisher sync.WaitGroup
	defer publisher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.listen(ctx)
	publisher.Go(func() { r.publish(ctx) })
	for {
		failed, err := queue.Run(ctx, jobs, o)
		if errors.Is(err, syscall.EPIPE) && ctx.Err() != nil { // the same signal has ended the reader
			return failed, ctx.Err()
		}
		if !errors.Is(err, queue.ErrPaused) {
			return failed, err
		}
		if r.move(ctx) {
			return nil, errMoved
		}
		o.Resume = true
	}
}

func (r *Runner) snapshot() record.State {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

func (r *Runner) change(edit func(*record.State)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	edit(&r.state)
}

func (r *Runner) hasBegun() bool {
	select {
	case <-r.begun:
		return true
	default:
		return false
	}
}

// count is queue.Options.Counts.
func (r *Runner) count(p queue.Progress) {
	r.change(func(s *record.State) {
		if p.Done != s.Done || p.Running != s.Running {
			s.DueUnixMS = time.Now().Add(p.Left).UnixMilli()
		}
		s.Done, s.Running, s.Failed, s.LeftSeconds = p.Done, p.Running, p.Failed, p.Left.Seconds()
	})
	if r.hasBegun() {
		return
	}
	if r.ready != nil {
		if err := r.store(); err != nil {
			r.Complain(err)
		}
		r.ready()
	}
	close(r.begun)
}

// publish writes the state to the record and to the agent, until ctx ends.
func (r *Runner) publish(ctx context.Context) {
	select {
	case <-r.begun:
	case <-ctx.Done():
	}
	for ctx.Err() == nil && !r.unlisted {
		_ = r.store() // the jobs do not depend on it, and End reports an error that lasts
		r.report(r.snapshot().Queue)
		select {
		case <-time.After(api.QueueReportEvery):
		case <-ctx.Done():
		}
	}
}

// store writes the state to the record, if it has changed.
func (r *Runner) store() error {
	r.storing.Lock()
	defer r.storing.Unlock()
	s := r.snapshot()
	s.LeftSeconds = 0 // readers use DueUnixMS, so the disk can rest during long jobs
	if s == r.stored {
		return nil
	}
	if err := r.held.SetState(s); err != nil {
		return err
	}
	r.stored = s
	return nil
}
