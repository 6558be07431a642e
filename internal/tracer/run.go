package tracer

import (
	"errors"
	"syscall"
	"time"

	"mosix/internal/kern"
)

// Run executes f on an operating-system thread of its own, which ends when f returns. If f has
// called Follow, the thread stays for that process, but Run does not wait for it.
func Run(f func() error) error {
	j := newJob(f)
	go kern.OnDyingThread(func() {
		kern.NapExactly()
		j.run()
		follow()
	})
	return j.await()
}

// RunOften is like Run for an f that changes no setting of its thread. A thread that is left without a
// tracee serves the next such call, because a new thread costs as much as a short stop.
func RunOften(f func() error) error { return RunAhead(f, nil) }

// RunAhead is like RunOften, but the thread then calls rest, unless that is nil. RunAhead does not wait for rest.
func RunAhead(f func() error, rest func()) error {
	j := newJob(f)
	j.rest = rest
	select {
	case jobs <- j:
	default:
		go kern.OnDyingThread(func() { serve(j) })
	}
	return j.await()
}

// jobs leads to the idle threads of RunOften. Each waits for idleTime.
var jobs = make(chan *job)

const idleTime = time.Second

// serve runs j and further jobs, until one leaves a tracee that only the end of this thread detaches.
func serve(j *job) {
	kern.NapExactly()
	idle := time.NewTimer(idleTime)
	defer idle.Stop()
	for j.run(); !kern.Traces(); j.run() {
		idle.Reset(idleTime)
		select {
		case j = <-jobs:
		case <-idle.C:
			return
		}
	}
	follow()
}

// job is a call of Run or RunOften.
type job struct {
	f    func() error
	rest func()
	tid  int // of its thread; valid after done
	done chan error
}

func newJob(f func() error) *job { return &job{f: f, done: make(chan error, 1)} }

func (j *job) run() {
	j.tid = syscall.Gettid()
	j.done <- j.f()
	if j.rest != nil {
		j.rest()
	}
}

func (j *job) await() error {
	err := <-j.done
	// A thread that has not stopped cannot get another tracer before this one has ended.
	for try := 0; errors.Is(err, ErrNoStop) && !ended(j.tid) && try < 1000; try++ {
		time.Sleep(time.Millisecond)
	}
	return err
}
