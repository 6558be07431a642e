package jobs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/power"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
	"mosix/migrator/checkpoint/restart"
)

// Run is a command that is saved periodically, by mosixctl run --checkpoint.
type Run struct {
	Period time.Duration
	Dir    string
	Keep   int
	With   Folder
	Args   []string // the user's command
	Inputs string   // see checkpoint.Record
	Start  []string // the command line that begins it

	MyRights bool // see restart.Options
}

// running is a job in the foreground.
type running struct {
	pid       int
	ownGroup  bool // signals of the terminal do not reach it
	signal    func(syscall.Signal)
	canary    *canary      // nil unless the terminal signals only the job
	restarted *restart.Job // nil if it runs from its beginning
	wait      func() (syscall.WaitStatus, error)
}

// Run runs a command, or continues it from its last checkpoint.
func (a App) Run(ctx context.Context, r Run) error {
	dir, err := checkpoint.Create(r.Dir)
	if err != nil {
		return console.ExitWith(console.ExitNotStarted, err)
	}
	dir.Close()
	here, _ := syscall.Getwd() // empty if it was removed
	var command []checkpoint.Text
	for _, word := range r.Args {
		command = append(command, checkpoint.Text(word))
	}
	return a.supervise(ctx, r, func(dir *checkpoint.Dir, record checkpoint.Record) (*running, error) {
		versions, err := dir.Versions()
		switch used := len(versions) > 0 || record.Status != nil || record.Last.Runs(); {
		case err != nil:
			return nil, err
		case used && !slices.Equal(record.Command, command):
			return nil, fmt.Errorf("%s belongs to another command; remove it, or name another directory", r.Dir)
		case used && string(record.Directory) != here:
			return nil, fmt.Errorf("%s belongs to this command in %s; give it there, or name another directory", r.Dir, record.Directory)
		case record.Status != nil:
			a.notice("The job in %s has already finished, with status %d. To run it again, remove that directory.", r.Dir, *record.Status)
			return nil, finished(*record.Status)
		case record.Last.Runs():
			return nil, fmt.Errorf("the job in %s still runs, as process %d", r.Dir, record.Last.PID)
		}
		if len(versions) == 0 && record.Last.PID != 0 && slices.Equal(record.Command, command) {
			a.notice("The last run in %s has ended before its first checkpoint. The job starts from its beginning.", r.Dir)
		}
		record.Command, record.Inputs, record.Directory, record.Period = command, r.Inputs, checkpoint.Text(here), r.Period
		if err := dir.SetRecord(record); err != nil {
			return nil, err
		}
		if len(versions) > 0 {
			return a.resume(ctx, dir, 0, restart.Options{Alone: true, MyRights: r.MyRights})
		}
		return begin(dir, record, r.Start)
	})
}

// finished is the exit status of a job that has finished earlier.
type finished int

func (f finished) Error() string { return fmt.Sprint("finished with status ", int(f)) }

// begin starts a job from its beginning.
func begin(dir *checkpoint.Dir, record checkpoint.Record, args []string) (*running, error) {
	p, err := os.StartProcess(args[0], args, &os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		return nil, err
	}
	record.Last = checkpoint.InstanceOf(p.Pid)
	if err := dir.SetRecord(record); err != nil {
		return nil, errors.Join(err, p.Kill())
	}
	signal := func(sig syscall.Signal) { _ = p.Signal(sig) } // it may have ended
	return &running{pid: p.Pid, signal: signal, wait: func() (syscall.WaitStatus, error) {
		st, err := p.Wait()
		if err != nil {
			return 0, err
		}
		return st.Sys().(syscall.WaitStatus), nil
	}}, nil
}

// supervise lets start start a job, and returns its exit status as an error. If r.Dir is a directory
// of mosixctl run, it saves the job periodically, before a shutdown, and at SIGTERM.
func (a App) supervise(ctx context.Context, r Run, start func(*checkpoint.Dir, checkpoint.Record) (*running, error)) error {
	s := &supervisor{App: a, path: r.Dir, keep: r.Keep, with: r.With, period: r.Period, signals: make(chan os.Signal, 8), halts: make(chan halt), resumed: make(chan struct{}, 1)}
	defer s.unclaim()
	defer signal.Stop(s.signals)
	if err := s.start(ctx, start); err != nil {
		if status, ok := errors.AsType[finished](err); ok {
			return console.ExitWith(int(status), nil)
		}
		return console.ExitWith(console.ExitNotStarted, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if s.period > 0 {
		login := &power.Logind{Log: slog.New(slog.DiscardHandler), Why: "A job is saved", ShutdownOnly: true,
			Prepare: s.prepare, Resume: s.resume, Refused: s.refused}
		go login.Watch(ctx)
	}
	return s.run(ctx)
}

// supervisor waits for a job.
type supervisor struct {
	App
	path    string
	keep    int
	with    Folder
	period  time.Duration // 0: the job is not saved
	signals chan os.Signal
	halts   chan halt
	resumed chan struct{}
	warning sync.Once
	canary  canary

	claimed *checkpoint.Claim // it lasts until the status of the job is recorded
	job     *running
	ended   chan ending
	// A signal or a shutdown may be the cause of the job's end, unless the job was saved afterwards.
	interrupted, savedAt time.Time

	failingSince time.Time // zero if the last checkpoint has succeeded
	complaint    string    // the last error that was reported
}

// halt announces a shutdown, which waits until done is closed.
type halt struct{ done chan struct{} }

type ending struct {
	status syscall.WaitStatus
	err    error
}

func (s *supervisor) unclaim() {
	if s.claimed != nil {
		s.claimed.Close()
		s.claimed = nil
	}
}

func (s *supervisor) start(ctx context.Context, start func(*checkpoint.Dir, checkpoint.Record) (*running, error)) error {
	dir, err := checkpoint.Open(s.path)
	if err != nil {
		return err
	}
	defer dir.Close()
	if s.claimed, err = s.claim(ctx, dir); err != nil {
		return err
	}
	record, err := dir.Record()
	if err != nil {
		return err
	}
	if s.period = cmp.Or(s.period, record.Period); s.period > 0 {
		s.canary = newCanary(0)
	}
	signal.Notify(s.signals, slices.DeleteFunc([]os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2}, signal.Ignored)...)
	if s.job, err = start(dir, record); err != nil {
		return err
	}
	if len(s.signals) > 0 {
		s.job.ownGroup = true // it may have missed a Ctrl-C
	}
	s.startWatcher(dir, s.claimed)
	job, ended := s.job, make(chan ending, 1)
	s.ended = ended
	go func() {
		status, err := job.wait()
		ended <- ending{status, err}
	}()
	return nil
}

func (s *supervisor) prepare(ctx context.Context, _ power.Halt) {
	h := halt{make(chan struct{})}
	select {
	case s.halts <- h:
		<-h.done
	case <-ctx.Done():
	}
}

func (s *supervisor) resume() {
	select {
	case s.resumed <- struct{}{}:
	default:
	}
}

func (s *supervisor) refused(err error) {
	s.warning.Do(func() {
		s.warn(fmt.Sprintf("The job will not be saved before a shutdown: cannot %v. logind needs polkit to give users this lock.", err))
	})
}

// together is how long a signal for all processes may take to reach each of them.
const together = 100 * time.Millisecond

// retryTime is the longest pause after a checkpoint has failed.
const retryTime = 30 * time.Second

// passingTime is how long checkpoints may fail without a report. They do so for a moment while the job
// begins, executes another program, or ends.
const passingTime = 3 * time.Second

func (s *supervisor) run(ctx context.Context) error {
	var due <-chan time.Time
	doubts := make(chan struct{}, 1)
	if s.period > 0 {
		due = time.After(s.period)
		go s.lookEarly(ctx, s.job.pid, s.period, doubts)
	}
	var began time.Time  // of the last checkpoint
	var saved chan error // not nil while a checkpoint is under way
	giveUp := func() {}  // cancels that checkpoint
	await := func() {
		if saved != nil {
			<-saved
			saved = nil
		}
	}
	for {
		select {
		case <-doubts:
			if saved == nil {
				due = time.After(0)
			}
		case <-due:
			done := make(chan error, 1)
			ctx, cancel := context.WithCancel(ctx)
			saved, began, giveUp = done, time.Now(), cancel
			go func() {
				defer cancel()
				done <- s.saveJob(ctx, saving{})
			}()
		case err := <-saved:
			if saved = nil; err != nil {
				due = time.After(min(s.period, s.failed(err)))
			} else {
				due, s.savedAt, s.failingSince = time.After(s.period), began, time.Time{}
			}
		case sig := <-s.signals:
			if mayEnd(sig) {
				giveUp() // the checkpoint might contain the signal, and then each restart would get it
			}
			if sig == syscall.SIGTERM && s.period > 0 {
				handles := s.mayHandleTerm()
				if await(); s.terminate(ctx) {
					return console.ExitWith(128+int(syscall.SIGTERM), nil)
				}
				if due = time.After(s.period); !handles && !checkpoint.InstanceOf(s.job.pid).Runs() && s.canary.check() == nil {
					continue // the job has ended without the signal, so finish must record its status
				}
			}
			s.passOn(sig.(syscall.Signal))
		case h := <-s.halts:
			await()
			if err := s.shutDown(ctx, h); err != nil {
				return err
			}
			due = time.After(s.period)
		case e := <-s.ended:
			await()
			return s.finish(e)
		}
	}
}

// failed reports a failure of checkpoints if it lasts, and returns the longest pause before the next one.
func (s *supervisor) failed(err error) time.Duration {
	if s.failingSince.IsZero() {
		s.failingSince = time.Now()
	}
	if time.Since(s.failingSince) < passingTime {
		return passingTime
	}
	if err.Error() != s.complaint && checkpoint.InstanceOf(s.job.pid).Runs() {
		s.complaint = err.Error()
		s.Complain(fmt.Errorf("no checkpoint: %w", err))
	}
	return retryTime
}

// lookEarly asks the agent a few times before the first checkpoint whether it could save the job. If not, it asks
// for a checkpoint at once, whose failure is reported.
func (s *supervisor) lookEarly(ctx context.Context, pid int, period time.Duration, doubts chan<- struct{}) {
	for pause := time.Second; 2*pause < period; pause *= 8 {
		if time.Sleep(pause); ctx.Err() != nil {
			return
		}
		if e, err := s.Client().Explain(ctx, id.HomePID(pid), ""); err != nil || !e.Savable {
			doubts <- struct{}{}
			return
		}
	}
}

// mayHandleTerm reports whether the job could turn SIGTERM into an exit status, if the sender gives it one too.
func (s *supervisor) mayHandleTerm() bool {
	st, err := statusBetweenForks(s.job.pid)
	in, _ := procfs.Default.Read(s.job.pid, "wchan") // sigwait unblocks its signals
	return err != nil || (st.SigCgt|st.SigBlk)&abi.SigBit(int(syscall.SIGTERM)) != 0 || bytes.Contains(in, []byte("sigtimedwait")) ||
		!checkpoint.InstanceOf(s.job.pid).Runs()
}

// statusBetweenForks returns the status of a process. It first waits up to a second while the process blocks
// all signals: dash and posix_spawn do that during vfork, and handle none of them.
func statusBetweenForks(pid int) (procfs.Status, error) {
	const standardSignals = 1<<31 - 1
	all := standardSignals &^ abi.SigBit(int(syscall.SIGKILL)) &^ abi.SigBit(int(syscall.SIGSTOP))
	deadline := time.Now().Add(time.Second)
	for {
		st, err := procfs.Default.Status(pid)
		if err != nil || st.SigBlk&all != all || time.Now().After(deadline) {
			return st, err
		}
		time.Sleep(time.Millisecond)
	}
}

// terminate saves and ends the job at SIGTERM, so that it does not remove its unfinished results.
func (s *supervisor) terminate(ctx context.Context) (saved bool) {
	var err error
	for began := time.Now(); time.Since(began) < passingTime; {
		time.Sleep(together)
		if err = s.canary.check(); err == nil {
			err = s.saveJob(ctx, saving{stop: true, sound: s.canary.check})
		}
		if err == nil || errors.Is(err, errSignalled) || len(s.ended) > 0 {
			break
		}
	}
	if err == nil {
		<-s.ended
		s.notice("The job is saved in %s. The same command continues it.", s.path)
	} else if !errors.Is(err, errSignalled) && checkpoint.InstanceOf(s.job.pid).Runs() {
		s.Complain(fmt.Errorf("no checkpoint at SIGTERM: %w", err))
	}
	return err == nil
}

func (s *supervisor) saveJob(ctx context.Context, how saving) error {
	how.keep, how.with, how.claimed = s.keep, s.with, true
	_, err := s.save(ctx, id.HomePID(s.job.pid), s.path, how)
	return err
}

// mayEnd reports whether sig asks a job to end.
func mayEnd(sig os.Signal) bool { return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 }

// note records a signal that may end the job.
func (s *supervisor) note(sig os.Signal) {
	if mayEnd(sig) {
		s.interrupted = time.Now()
	}
}

// passOn gives a signal to the job, unless the terminal has done that.
func (s *supervisor) passOn(sig syscall.Signal) {
	self := ownStat()
	s.note(sig)
	if typed := sig == syscall.SIGINT || sig == syscall.SIGQUIT; !typed || s.job.ownGroup || self.Foreground != self.Group {
		s.job.signal(sig)
	}
}

// shutDown saves and ends the job, so that it writes nothing that the checkpoint lacks. If the shutdown is
// cancelled, it restarts the job and returns nil.
func (s *supervisor) shutDown(ctx context.Context, h halt) error {
	select {
	case <-s.resumed: // from an earlier shutdown that was cancelled
	default:
	}
	err := s.saveJob(ctx, saving{stop: true})
	if close(h.done); err != nil {
		s.interrupted = time.Now()
		s.Complain(fmt.Errorf("no checkpoint before the shutdown: %w", err))
		return nil
	}
	<-s.ended
	s.unclaim()
	s.notice("The job is saved in %s, because the machine shuts down. The same command continues it.", s.path)
	select {
	case sig := <-s.signals:
		return console.ExitWith(128+int(sig.(syscall.Signal)), nil)
	case <-s.resumed:
	}
	select {
	case sig := <-s.signals: // logind has only ended first
		return console.ExitWith(128+int(sig.(syscall.Signal)), nil)
	case <-time.After(retryTime):
	}
	err = s.start(ctx, func(dir *checkpoint.Dir, _ checkpoint.Record) (*running, error) {
		return s.App.resume(ctx, dir, 0, restart.Options{})
	})
	if err != nil {
		return console.ExitWith(console.ExitNotStarted, err)
	}
	return nil
}

// finish marks the directory if the job has ended by itself, and returns the job's status.
func (s *supervisor) finish(e ending) error {
	switch {
	case e.err != nil:
		return console.ExitWith(console.ExitNotStarted, e.err)
	case e.status.Signaled():
		return console.ExitWith(128+int(e.status.Signal()), nil)
	}
	status := e.status.ExitStatus()
	if s.period > 0 {
		select {
		case sig := <-s.signals:
			s.note(sig)
		case <-time.After(together):
		}
	}
	if s.interrupted.After(s.savedAt) || !checkpoint.IsFinal(status) || s.job.canary != nil && s.job.canary.check() != nil {
		return console.ExitWith(status, nil)
	}
	if status != 0 && s.job.restarted != nil && s.offerRetry(s.job.restarted) {
		return console.ExitWith(status, nil)
	}
	if s.period == 0 {
		_ = mark(s.path, status) // the user may have removed the directory
		return console.ExitWith(status, nil)
	}
	syncDisks(".", s.path) // run does not repeat a finished job, so its results must be on the disk
	return console.ExitWith(status, mark(s.path, status))
}

// offerRetry records a checkpoint.Retry for a job that has failed before its next checkpoint, and reports whether it has.
func (s *supervisor) offerRetry(job *restart.Job) bool {
	if len(job.Leftovers) == 0 {
		return false
	}
	dir, err := checkpoint.Open(s.path)
	if err != nil {
		return false // mark reports that
	}
	defer dir.Close()
	versions, err := dir.Versions()
	if err != nil || len(versions) == 0 || slices.Max(versions) != job.Version {
		return false
	}
	retry := &checkpoint.Retry{Version: job.Version, FailedUnixMS: time.Now().UnixMilli()}
	for _, path := range job.Leftovers {
		retry.Leftovers = append(retry.Leftovers, checkpoint.Text(path))
	}
	if err := dir.Change(func(r *checkpoint.Record) { r.Retry = retry }); err != nil {
		return false // likewise
	}
	s.warn(fmt.Sprintf("The job has failed, perhaps because its crashed run has left %s. The same command moves that to %s, and tries once more.", restart.Few(job.Leftovers), s.path))
	return true
}

// mark records that the job has finished.
func mark(path string, status int) error {
	dir, err := checkpoint.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Change(func(r *checkpoint.Record) { r.Status = &status })
}

// syncDisks is sync(2) for the local file systems and those of the paths. A dead file server would block that call.
func syncDisks(paths ...string) {
	mounts, _ := procfs.Default.Mounts(os.Getpid()) // a job does not run without /proc
	for _, m := range mounts {
		if m.Dev.Major != 0 || slices.Contains([]string{"btrfs", "zfs", "overlay", "ecryptfs"}, m.FSType) {
			paths = append(paths, m.Point)
		}
	}
	for _, path := range paths {
		if f, _, err := checkpoint.OpenExisting(path); err == nil {
			_, _ = kern.SyncFileSystem(f), f.Close() // sync reports no errors either
		}
	}
}
