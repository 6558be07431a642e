package queues

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
	"mosix/node/api"
)

const (
	exitInterrupted = 128 + int(syscall.SIGINT)
	exitBrokenPipe  = 128 + int(syscall.SIGPIPE)
)

// End keeps the finished output, and records the end of the queue. failed and err come from Run.
// It returns the exit status of mosixctl as an error.
func (r *Runner) End(failed int, err error) error {
	s := r.snapshot()
	state, status, message := r.outcome(failed, err)
	s.End(state, status)
	var kept rescued
	unwanted := status == exitBrokenPipe && state == api.QueueInterrupted && !r.hasLostStderr() // a reader such as head wants no more
	if s.Temporary && !unwanted && (state == api.QueueInterrupted || state == api.QueueCancelled) {
		kept = r.rescue(&s)
		message = errors.Join(message, kept.note)
	}
	s.Disposable = !s.Detached && !kept.inRecord && !kept.inTemp
	r.change(func(now *record.State) { *now = s })
	if message != nil && s.Detached {
		r.Complain(message) // mosixctl jobs follow reads no further once the record is free
		message = nil
	}
	if err := r.closeRecord(s); err != nil {
		message = errors.Join(message, fmt.Errorf("cannot record the end of the queue: %w", err))
	}
	if r.temp != "" && !kept.inTemp && !(r.unlisted && kept.inRecord) {
		_ = os.RemoveAll(r.temp) // a directory that stays only takes room
	}
	r.answerAtEnd(s)
	return console.ExitWith(status, message)
}

// hasLostStderr reports whether standard error had a reader of its own, which has gone. That is how ssh without a
// terminal hangs up.
func (r *Runner) hasLostStderr() bool {
	stderr, ok := r.Err.(*os.File)
	if !ok {
		return false
	}
	stdout, _ := r.Out.(*os.File)
	out, _ := stdout.Stat()  // nil is not the same file
	errs, _ := stderr.Stat() // as above
	_, broken := kern.Events(stderr)
	return broken && !os.SameFile(out, errs)
}

// outcome returns the last state of the queue, its exit status, and a message for its user or nil.
func (r *Runner) outcome(failed int, err error) (state string, status int, message error) {
	s := r.snapshot()
	halted, isHalted := errors.AsType[*queue.Halted](err)
	state = api.QueueInterrupted
	if r.held.TakeCancel() {
		state = api.QueueCancelled
	}
	switch {
	case err == nil:
		return api.QueueFinished, min(failed, queue.MaxStatus), nil
	case isHalted:
		return api.QueueFinished, halted.Status, halted
	case errors.Is(err, errMoved):
		return api.QueueMoved, console.ExitNotStarted, fmt.Errorf("the queue has moved to %s, so do not resume it here; mosixctl jobs follow %s prints its output there", s.MovedTo, s.MovedAs)
	case errors.Is(err, syscall.EPIPE):
		return state, exitBrokenPipe, nil
	case !errors.Is(err, context.Canceled):
		return state, console.ExitNotStarted, err
	case s.Detached:
		return state, exitInterrupted, nil
	case s.Temporary:
		return state, exitInterrupted, errors.New(state)
	}
	return state, exitInterrupted, errors.New(state + "; --resume runs the remaining jobs, and prints only the remaining output (append it with >>)")
}

// closeRecord stores the last state s, and unlocks the record.
func (r *Runner) closeRecord(s record.State) error {
	defer r.held.Release()
	_ = os.Remove(r.held.Path(record.Socket)) // some file systems have no sockets
	switch {
	case r.unlisted, !r.hasBegun() && s.Detached: // the earlier state of a resumed queue stays true
		return nil
	case !r.hasBegun():
		return r.held.Remove()
	}
	err := r.store()
	if !s.Detached || err == nil && *s.Status == 0 {
		err = errors.Join(err, os.RemoveAll(r.held.Path(record.PlanFile))) // its environment may have secrets
	}
	r.report(s.Queue)
	record.Prune()
	return err
}

// rescued says where the output is that a queue had not printed at its end.
type rescued struct {
	inRecord bool
	inTemp   bool
	note     error // for the user
}

// rescue takes the finished output out of the temporary directory, and updates s.Output.
func (r *Runner) rescue(s *record.State) rescued {
	waiting, err := queue.FindWaiting(string(s.Log))
	if err == nil && len(waiting.Jobs) == 0 {
		return rescued{}
	}
	var bytes int64
	if err == nil {
		bytes, err = r.printWaiting(waiting)
	}
	if err != nil {
		return rescued{inTemp: true, note: fmt.Errorf("the output of finished jobs stays in %s: %w", queue.OutputDir(string(s.Log)), err)}
	}
	if bytes == 0 {
		return rescued{}
	}
	s.Output = checkpoint.Text(r.held.Path(record.Stdout))
	jobs := console.Count(len(waiting.Jobs), "finished job")
	if r.unlisted {
		return rescued{inRecord: true, note: fmt.Errorf("the output of %s is kept in %s", jobs, r.held.Dir)}
	}
	return rescued{inRecord: true, note: fmt.Errorf("the output of %s is kept; mosixctl jobs follow %s prints it", jobs, s.Name)}
}

// printWaiting prints into the record, and returns how many bytes that has got. The queue's own output must have no
// gaps, because scripts pair its lines with the inputs.
func (r *Runner) printWaiting(waiting queue.Waiting) (bytes int64, err error) {
	var writers [2]io.Writer
	var files []*os.File
	for stream, name := range []string{record.Stdout, record.Stderr} {
		f, err := r.held.Append(name)
		if err != nil {
			return 0, err
		}
		defer f.Close()
		writers[stream] = f
		files = append(files, f)
	}
	err = waiting.Print(writers)
	for _, f := range files {
		size, seekErr := f.Seek(0, io.SeekEnd)
		bytes += size
		err = errors.Join(err, seekErr, f.Sync())
	}
	return bytes, err
}
