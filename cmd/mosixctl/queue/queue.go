// Package queue runs many commands, a limited number at a time, for mosixctl run --queue. The jobs
// are ordinary child processes, which the balancer spreads. Its one invariant: a job enters the job
// log only when it has ended and its output is on the disk. So a resumed queue loses no job.
package queue

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// Options are the settings of a queue. Run never calls Progress while the output of a job is being
// written.
type Options struct {
	Env            []string
	Stdout, Stderr io.Writer
	// ToFile says which of these two lead to regular files. An interrupted queue completes a write to those.
	ToFile [2]bool
	// Archive is the path of the file behind Stdout, if only this queue writes it. Each job's output
	// then appears there once, also after a crash.
	Archive      string
	Log          string // path of the job log
	Temporary    bool   // no later process resumes Log, so nothing is synced
	Resume       bool   // skip the jobs in Log
	ResumeFailed bool   // skip only the jobs in Log that have succeeded
	// OldLogBytes limits ResumeFailed to the lines within so many bytes of Log; 0: no limit.
	OldLogBytes int64
	// Checkpoints is the directory in which each running job has one for its checkpoints; empty: none. Saved
	// returns the words that run a command with such a directory, or continue it from there. inputs is a
	// digest of the job's inputs, which are not part of that command.
	Checkpoints string
	Saved       func(dir, inputs string) []string
	// Room returns how many jobs may run now, at least 1. groups has the process groups of the
	// running jobs.
	Room func(groups []int) int
	// Rises returns a channel that fires when Room may answer with more. It may be nil.
	Rises    func() <-chan time.Time
	Progress func(Progress)
	// Counts is like Progress, but is also called while output is written. It may be nil.
	Counts func(Progress)
	// Pause is asked at least once a second. It may be nil.
	Pause func() Pause

	Hosts   *Hosts
	Tries   int // how often a job that fails runs in all; 0 means 1
	Halt    Halt
	Timeout Timeout
	Tag     bool // begin each line of output with the job's inputs
	// Rerun reports a lost job that starts again. Run calls it only when it could call Progress.
	Rerun func(Result)
}

func (o Options) resumes() bool { return o.Resume || o.ResumeFailed }

func (o Options) repeats(r Result) bool {
	return o.ResumeFailed && r.failed() && (o.OldLogBytes == 0 || r.logEnd <= o.OldLogBytes)
}

// Pause says whether Run must return ErrPaused before all jobs have ended.
type Pause int

// The values of Pause.
const (
	NoPause        Pause = iota
	PauseAfterJobs       // start no job, and wait for the running ones
	PauseNow             // end the running jobs; with Options.Checkpoints, save them first
)

// ErrPaused is the error of a queue that has obeyed Options.Pause. It has printed only whole jobs.
var ErrPaused = errors.New("the queue has paused")

// Progress counts the jobs of a queue.
type Progress struct {
	Total, Done, Running, Failed int
	Left                         time.Duration // estimated remaining time; 0: no estimate
}

// maxLosses is how often a lost job runs again. A job may itself be what kills its hosts.
const maxLosses = 3

// killAfter is how long a job may take to end after SIGTERM.
const killAfter = 5 * time.Second

// saveTime is how long its checkpoint may take before that. systemd waits 90 s for a unit.
const saveTime = 80 * time.Second

// outputAfter is how long the background processes of a job may still write after the job has
// ended.
const outputAfter = 10 * time.Second

// logDescriptor is the descriptor on which each job inherits the job log. It is above the
// descriptors that scripts use. If the queue is killed, its jobs keep the flock of the log until
// they end.
const logDescriptor = 40

type queue struct {
	Options
	jobs  *Jobs
	store store
	shell string

	printing   chan error  // not nil while output is written: a slow reader must not hold up the jobs
	writesFile atomic.Bool // that output goes to a regular file at the moment

	running  map[int]*running // running jobs, by Seq
	started  int              // the jobs up to this number have started, or need not
	again    []int            // jobs that wait for another attempt
	attempts map[int]attempts // of the jobs that have had to run again, by Seq
	reruns   []Result         // lost jobs that Rerun has not got yet
	halted   *Halted
	ends     chan Result
	done     map[int]bool // finished jobs, by Seq
	failed   []Result
	tally    tally
	took     time.Duration // total run time of the jobs in tally
}

type running struct {
	group   int
	start   time.Time
	overdue time.Time // when the timeout has sent SIGTERM
	ended   atomic.Bool
}

// attempts counts the runs of one job that have not succeeded.
type attempts struct{ failed, lost int }

// Run runs the jobs, prints their output in order, and returns the jobs that have failed. If ctx
// ends or an error occurs, it ends the running jobs first. If o.Halt holds, the error is a *Halted.
func Run(ctx context.Context, jobs *Jobs, o Options) (failed []Result, err error) {
	if o.Checkpoints != "" {
		release, err := claim(o.Checkpoints, o.Hosts.Home)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	s, earlier, err := openStore(jobs, o)
	if err != nil {
		return nil, err
	}
	defer s.close()
	q := &queue{Options: o, jobs: jobs, store: s, running: map[int]*running{}, attempts: map[int]attempts{}, ends: make(chan Result), done: map[int]bool{}}
	if q.shell, err = exec.LookPath("bash"); err != nil {
		q.shell = "/bin/sh"
	}
	for _, r := range earlier {
		if !o.repeats(r) {
			q.count(r)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go q.Hosts.follow(ctx)
	terminated := make(chan os.Signal, 1)
	if o.Checkpoints != "" && !signal.Ignored(syscall.SIGTERM) {
		signal.Notify(terminated, syscall.SIGTERM)
	}
	err = q.run(ctx)
	cancel()
	signal.Stop(terminated)
	paused := errors.Is(err, ErrPaused)
	if !paused { // otherwise a job could meet Halt now, and the resumed queue would not know
		err = cmp.Or(q.finishEnded(ctx), err)
	}
	if len(terminated) > 0 || paused && o.Checkpoints != "" {
		q.save()
	}
	q.stop()
	q.awaitPrinting()
	slices.SortFunc(q.failed, func(a, b Result) int { return cmp.Compare(a.Seq, b.Seq) })
	return q.failed, err
}

func (q *queue) run(ctx context.Context) error {
	tick := time.NewTicker(time.Second)
	if q.Timeout.isSet() {
		tick.Reset(time.Second / 10)
	}
	defer tick.Stop()
	jobControl := make(chan os.Signal, 2) // signals from the terminal do not reach the process groups of the jobs
	signal.Notify(jobControl, syscall.SIGTSTP, syscall.SIGCONT)
	defer signal.Stop(jobControl)
	for printed := 0; ctx.Err() == nil; {
		pause := q.pause()
		if pause == NoPause {
			if err := q.fill(ctx); err != nil {
				return err
			}
		}
		q.tellCounts()
		if q.printing == nil {
			for _, r := range q.reruns {
				q.Rerun(r)
			}
			q.reruns = nil
			for q.halted != nil && len(q.running) == 0 && printed < q.jobs.Len() && !q.done[printed+1] {
				printed++ // that job will not run
			}
			if q.Progress(q.progress(time.Now())); printed == q.jobs.Len() {
				if q.halted != nil {
					return q.halted
				}
				return nil
			}
			if q.done[printed+1] {
				printed++
				q.startPrinting(printed)
			} else if pause == PauseNow || pause == PauseAfterJobs && len(q.running) == 0 {
				return ErrPaused
			}
		}
		var rises <-chan time.Time
		if q.Rises != nil && pause == NoPause && q.started < q.jobs.Len() {
			rises = q.Rises()
		}
		select {
		case <-rises:
		case err := <-q.printing:
			q.printing = nil
			if err != nil {
				return err
			}
		case sig := <-jobControl:
			q.passOn(sig.(syscall.Signal))
		case <-ctx.Done():
		case <-tick.C:
			q.endOverdue(time.Now())
		case r := <-q.ends:
			if err := q.finish(ctx, r); err != nil {
				return fmt.Errorf("write the job log: %w", err)
			}
		}
	}
	q.tellCounts()
	return ctx.Err()
}

func (q *queue) tellCounts() {
	if q.Counts != nil {
		q.Counts(q.progress(time.Now()))
	}
}

// pause returns the answer of Options.Pause. A halted queue does not pause: a resumed one would start further jobs.
func (q *queue) pause() Pause {
	if q.Pause == nil || q.halted != nil {
		return NoPause
	}
	return q.Pause()
}

// finishEnded records the jobs that have ended just before the queue, so that stop does not drop their output.
func (q *queue) finishEnded(ctx context.Context) error {
	hasEnded := func(r *running) bool { return r.ended.Load() }
	for slices.ContainsFunc(slices.Collect(maps.Values(q.running)), hasEnded) {
		if err := q.finish(ctx, <-q.ends); err != nil {
			return fmt.Errorf("write the job log: %w", err)
		}
		q.tellCounts()
	}
	return nil
}

// fill starts as many jobs as there is room for. Jobs that run again come first.
func (q *queue) fill(ctx context.Context) error {
	for room := q.Room(q.groups()); q.halted == nil && len(q.running) < room; {
		var seq int
		switch {
		case len(q.again) > 0:
			seq, q.again = q.again[0], q.again[1:]
		case q.started == q.jobs.Len():
			return nil
		default:
			q.started++
			seq = q.started
		}
		if q.done[seq] {
			continue
		}
		if err := q.start(ctx, seq); err != nil {
			return fmt.Errorf("start job %d: %w", seq, err)
		}
	}
	return nil
}

// passOn stops or continues the jobs together with this process.
func (q *queue) passOn(sig syscall.Signal) {
	for _, group := range q.groups() {
		_ = syscall.Kill(-group, sig)
	}
	if sig == syscall.SIGTSTP {
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	}
}

func (q *queue) groups() (out []int) {
	for _, r := range q.running {
		if r.group != 0 {
			out = append(out, r.group)
		}
	}
	return out
}

func (q *queue) start(ctx context.Context, seq int) error {
	job := q.jobs.At(seq - 1)
	inputs := fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(job.Env, "\x00"))))
	files, err := q.store.create(seq, inputs, q.resumes() || q.attempts[seq] != attempts{})
	if err != nil {
		return err
	}
	r := Result{Seq: seq, Command: job.Text, Host: q.Hosts.Home, start: time.Now()}
	cmd := exec.Command(q.shell, "-c", "--", job.Script, fmt.Sprint("job ", seq)) // $0 shows in ps, and in the shell's errors
	var output collector
	launch := func() error { return output.start(cmd, files) }
	cmd.Env, cmd.SysProcAttr = slices.Concat(q.Env, job.Env), &syscall.SysProcAttr{Setpgid: true}
	if q.Checkpoints != "" { // a restart cuts files back to the checkpoint, which it cannot do with pipes
		cmd.Args = append(q.Saved(q.store.checkpointsOf(seq), inputs), cmd.Args...)
		cmd.Path, cmd.Stdout, cmd.Stderr = cmd.Args[0], files[0], files[1]
		launch = cmd.Start
	} else if !q.Temporary {
		cmd.ExtraFiles = append(make([]*os.File, logDescriptor-3), q.store.log)
	}
	run := &running{start: r.start}
	var t *trail
	switch err = launch(); {
	case err == nil:
		run.group, t = cmd.Process.Pid, q.Hosts.begin(cmd.Process.Pid, r.start)
	case errors.Is(err, syscall.E2BIG): // the command is too long: only this job fails
	default:
		return errors.Join(err, files[0].Close(), files[1].Close())
	}
	q.running[seq] = run
	go func() {
		if err == nil {
			err = cmd.Wait()
			err = cmp.Or(err, output.wait())
		}
		run.ended.Store(true)
		r.end(cmp.Or(err, files[0].Close()), files[1])
		files[1].Close()
		if t != nil {
			r.Host, r.Lost = q.Hosts.end(ctx, t)
		}
		q.ends <- r
	}()
	return nil
}

// end sets the run time and exit status of r from err, the error of its command. An error of the
// queue itself goes to the job's stderr.
func (r *Result) end(err error, stderr io.Writer) {
	r.took = time.Since(r.start)
	switch exit, ok := errors.AsType[*exec.ExitError](err); {
	case err == nil:
	case ok && exit.Exited():
		r.Exit = exit.ExitCode()
	case ok:
		r.Signal = int(exit.Sys().(syscall.WaitStatus).Signal())
	case errors.Is(err, exec.ErrWaitDelay):
		fmt.Fprintf(stderr, "mosixctl: job %d has left a process behind; its further output is lost\n", r.Seq)
	default:
		fmt.Fprintf(stderr, "mosixctl: job %d: %v\n", r.Seq, err)
		r.Exit = 126
	}
}

func (q *queue) finish(ctx context.Context, r Result) error {
	if run := q.running[r.Seq]; !run.overdue.IsZero() {
		_ = syscall.Kill(-run.group, syscall.SIGKILL) // its children may have ignored SIGTERM
		r.TimedOut, r.Exit, r.Signal = true, exitTimedOut, cmp.Or(r.Signal, int(syscall.SIGTERM))
	}
	delete(q.running, r.Seq)
	// At a shutdown, all processes get a signal, and a job may get it just before the queue does.
	// Such a job has not failed: a resumed queue must repeat it.
	if sig := syscall.Signal(cmp.Or(r.Signal, r.Exit-128)); !r.TimedOut && (sig == syscall.SIGTERM || sig == syscall.SIGHUP) {
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(r.start.Add(r.took + time.Second))):
		}
	}
	continues := q.store.canContinue(r)
	if r.Lost && !r.failed() { // a pipeline hides the end of its first commands
		r.Signal = int(syscall.SIGKILL)
	}
	if r.failed() && ctx.Err() != nil {
		q.store.abandon(r.Seq)
		return nil
	}
	if r.failed() && q.halted == nil && q.repeat(r) {
		if !continues {
			q.store.reset(r.Seq)
		}
		return nil
	}
	q.count(r)
	q.tally.done, q.took = q.tally.done+1, q.took+r.took
	if r.failed() {
		q.tally.failed++
	} else {
		q.Timeout.learn(r.took)
	}
	if !continues {
		if err := q.keepTag(r.Seq); err != nil {
			return err
		}
		if err := q.store.record(r); err != nil {
			return err
		}
	}
	if q.halted == nil {
		if q.halted = q.Halt.check(r, q.tally, q.jobs.Len()); q.halted != nil && q.Halt.now {
			q.stop()
		}
	}
	return nil
}

// repeat queues a failed job again, if it has attempts left. A loss does not use up Tries.
func (q *queue) repeat(r Result) bool {
	a := q.attempts[r.Seq]
	switch {
	case r.Lost && a.lost < maxLosses:
		a.lost++
		q.reruns = append(q.reruns, r)
	case a.failed+1 < q.Tries:
		a.failed++
	default:
		return false
	}
	q.attempts[r.Seq], q.again = a, append(q.again, r.Seq)
	return true
}

func (q *queue) count(r Result) {
	if q.done[r.Seq] = true; r.failed() {
		q.failed = append(q.failed, r)
	}
}

// save makes the supervisors of the running jobs save and end them. A further signal ends the wait.
func (q *queue) save() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	for _, supervisor := range q.groups() {
		_ = syscall.Kill(supervisor, syscall.SIGTERM) // it may have ended
	}
	q.passOn(syscall.SIGCONT)
	began := time.Now()
	for _, r := range q.running {
		for !r.ended.Load() && r.overdue.IsZero() && ctx.Err() == nil && time.Since(began) < saveTime {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// stop ends the running jobs with all their processes, and drops their output.
func (q *queue) stop() {
	groups := q.groups()
	send := func(sig syscall.Signal) { // also drops empty process groups from the list
		groups = slices.DeleteFunc(groups, func(group int) bool { return syscall.Kill(-group, sig) != nil })
	}
	send(syscall.SIGTERM)
	send(syscall.SIGCONT)
	for began := time.Now(); len(groups) > 0 && time.Since(began) < killAfter; send(0) {
		time.Sleep(10 * time.Millisecond)
	}
	send(syscall.SIGKILL)
	for range q.running {
		q.store.abandon((<-q.ends).Seq)
	}
	clear(q.running)
}

func (q *queue) progress(now time.Time) Progress {
	p := Progress{Total: q.jobs.Len(), Done: len(q.done), Running: len(q.running), Failed: len(q.failed)}
	if q.tally.done == 0 || p.Running == 0 {
		return p
	}
	mean := q.took / time.Duration(q.tally.done)
	work := mean * time.Duration(p.Total-p.Done-p.Running)
	for _, r := range q.running {
		work += max(mean-now.Sub(r.start), 0)
	}
	p.Left = work / time.Duration(p.Running)
	return p
}
