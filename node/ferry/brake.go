package ferry

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tenth"
	"mosix/internal/tracer"
	"mosix/internal/wire"
)

// A process that writes too fast is slowed down by short stops of the threads that compute. Threads
// that wait in a call are left alone: a stop would interrupt their calls, and gain nothing.

// runners remembers the threads of a process that were running at the last stop.
type runners struct {
	pid  int
	last []int
}

func (r *runners) runs(tid int) bool {
	st, err := procfs.Default.TaskStat(r.pid, tid)
	return err == nil && st.State == 'R'
}

// any reports whether a thread runs now.
func (r *runners) any() bool {
	tids, _ := procfs.Default.Tasks(r.pid) // empty if the process has ended
	return slices.ContainsFunc(tids, r.runs)
}

// computed returns the CPU time of the threads of the last stop. While they run, it is up to a tick old.
func (r *runners) computed() (sum time.Duration) {
	for _, tid := range r.last {
		st, _ := procfs.Default.SchedStat(r.pid, tid) // zero if the thread has ended
		sum += st.CPU
	}
	return sum
}

// stop calls f for each thread that runs. It begins with those of the last call, because the process
// writes on while the others are examined.
func (r *runners) stop(f func(tid int) error) error {
	var now []int
	each := func(tids []int) error {
		for _, tid := range tids {
			if slices.Contains(now, tid) || !r.runs(tid) {
				continue
			}
			if err := f(tid); err != nil && !errors.Is(err, tracer.ErrGone) {
				return err
			}
			now = append(now, tid)
		}
		return nil
	}
	defer func() { r.last = now }()
	if err := each(r.last); err != nil {
		return err
	}
	tids, _ := procfs.Default.Tasks(r.pid)
	return each(tids)
}

// stand stops the threads that compute, or lets them run.
func (m *source) stand(still bool) error {
	switch stands := !m.stood.IsZero(); {
	case still && !stands:
		m.stood = time.Now()
		return m.way.pause()
	case still && slices.ContainsFunc(m.runners, (*runners).any): // a thread has woken up
		if err := m.way.resume(); err != nil {
			return err
		}
		return m.way.pause()
	case !still && stands:
		m.stood = time.Time{}
		return m.way.resume()
	}
	return nil
}

// grantMoment lets a young process that stands still make some progress, and stops it again. It may need several
// tries, because its home is busy.
func (m *source) grantMoment() error {
	const moment = time.Millisecond / tenth.Divisor // its caches are cold, and its first write to each page faults
	young := m.runners[0]                           // the balancer moves no families
	goal, late := young.computed()+moment/2, time.Now().Add(m.plan.Budget/2)
	for {
		if err := m.stand(false); err != nil {
			return err
		}
		kern.Nap(moment)
		if err := m.stand(true); err != nil {
			return err
		}
		if len(young.last) == 0 || young.computed() >= goal || time.Now().After(late) {
			return nil
		}
	}
}

// patiently calls f, which may take long, and must not use the tracer. Processes that stand still from the start of the
// move run for a moment when their time is over, and for good if f takes much longer.
func (m *source) patiently(f func() error) error {
	longest := m.plan.EarlyStand()
	if m.stood.IsZero() || longest == 0 {
		return f()
	}
	done := make(chan error, 1)
	go func() { done <- f() }()
	for began := time.Now(); ; {
		if ended, err := await(done, max(longest-time.Since(m.stood), 0)); ended {
			return err
		}
		var err error
		if time.Since(began) <= m.plan.Budget {
			err = m.grantMoment()
		} else if err = m.stand(false); err == nil {
			return <-done
		}
		if err != nil {
			m.s.cut(err) // an execve or exit of the process waits for the end of this tracer
			<-done
			return err
		}
	}
}

// expect waits patiently for the next step of the target.
func (m *source) expect(want wire.Type) (f wire.Frame, err error) {
	err = m.patiently(func() (err error) {
		f, err = m.s.Expect(want, stepTime)
		return err
	})
	return f, err
}

// insist gives the tracer's thread a real-time priority, or takes it away. Otherwise the threads that
// it lets run for a moment can keep it from its processor for milliseconds.
func (m *source) insist(yes bool) {
	if yes == m.insists {
		return
	}
	if m.insists = yes; yes {
		m.env.Log.Info("a process writes its memory faster than the link carries it, and is slowed down", "process", m.offer.Process)
	}
	if runtime.GOMAXPROCS(0) > 1 {
		_ = kern.RealTime(syscall.Gettid(), yes) // without the right to it, a writer is slowed down less
	}
}
