package ferry

import (
	"errors"
	"fmt"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator"
)

// tooSlow returns the error of a move whose freeze would be too long. r shows how fast the process writes.
func (m *source) tooSlow(r migrator.Round, why string) error {
	m.out.Stats.Written = m.plan.Written(r)
	return fmt.Errorf("it would stand still for longer than max_freeze, %v: %s", m.plan.Budget, why)
}

// mostQuiet limits snapshot.Copier.Quiet on a fast link, in bytes.
const mostQuiet = 16 << 20

// takeTurn lets the balancer's large moves from home use the link and this agent one after the other. The last one
// then ends no later, and each process has less time to write its memory again. A move waits at most a few
// times its own length.
func (m *source) takeTurn() (large bool) {
	const patience = 4
	var bytes uint64
	for _, r := range m.runners {
		st, _ := procfs.Default.Status(r.pid) // zero if the process has ended
		bytes += st.OwnBytes()
	}
	if m.plan.Must || m.offer.Homeward || m.env.Turn == nil || !m.stood.IsZero() || bytes <= m.plan.Fits()/4 {
		return false
	}
	select {
	case m.env.Turn <- struct{}{}:
		m.hasTurn = true
	case <-time.After(min(patience*m.plan.Predict(bytes), stepTime/2)):
	}
	return true
}

// takeTurnFrozen lets guests that were all stopped at once send their memory one after the other. If the time of
// an eviction is too short for all, some then arrive whole.
func (m *source) takeTurnFrozen(bytes uint64) {
	const look = 50 * time.Millisecond
	if !m.offer.Homeward || m.plan.Limit > 0 || m.env.Turn == nil || bytes <= m.plan.Fits()/4 {
		return
	}
	for began := time.Now(); !m.hasTurn && m.s.Err() == nil && time.Since(began) < stepTime/2; {
		select {
		case m.env.Turn <- struct{}{}:
			m.hasTurn = true
		case <-time.After(look):
		}
	}
}

// precopy sends memory while the processes run, until the plan ends the rounds. When it returns, the
// processes run.
func (m *source) precopy() (err error) {
	for _, x := range m.copier.Members {
		m.plan.Search += x.Pages.SearchTime()
	}
	m.copier.Quiet = min(mostQuiet, m.plan.Fits()/4)
	defer func() { err = errors.Join(err, m.stand(false)) }()
	for {
		if err := m.way.nameFiles(); err != nil { // a young process keeps loading libraries
			return err
		}
		if len(m.plan.Rounds) == 0 && m.takeTurn() {
			if err := m.way.nameFiles(); err != nil {
				return err
			}
		}
		step, why := m.plan.Next()
		if quiet := m.plan.Quiet(m.copier.Quiet, m.copier.Left()); quiet < m.copier.Quiet {
			if m.copier.Quiet = quiet; step == migrator.Freeze {
				step = migrator.Copy
			}
		}
		if step == migrator.GiveUp && len(m.plan.Rounds) == 0 {
			return m.tooSlow(migrator.Round{}, why)
		} else if step == migrator.GiveUp {
			return m.tooSlow(m.plan.Rounds[len(m.plan.Rounds)-1], why)
		}
		if !m.stood.IsZero() && m.plan.EarlyStand() > 0 {
			step = migrator.Stand
		}
		if err := m.stand(step == migrator.Stand); err != nil || step == migrator.Freeze {
			m.env.Log.Debug("precopy ends", "process", m.offer.Process, "why", why)
			return err
		}
		r, err := m.round()
		if err != nil {
			return err
		}
		m.plan.Rounds, m.out.Stats.Written = append(m.plan.Rounds, r), m.plan.Written(r)
		m.env.Log.Debug("precopy round sent", "process", m.offer.Process, "bytes", r.Bytes, "took", r.Took, "written", r.Written)
		if err := AtRound.Hit(); err != nil {
			return err
		}
	}
}

// round sends one round, and waits until the target has it.
func (m *source) round() (r migrator.Round, err error) {
	t0, before := time.Now(), m.sink.memory.Load()
	b, err := m.copier.Round(m.sink)
	if err != nil {
		return r, err
	}
	r.Size, r.Scan = b.Bytes, time.Since(t0)
	done := make(chan error, 1)
	go func() {
		defer kern.OrdinaryPriority()()
		err := b.Send(m.sink)
		if err == nil {
			err = m.sink.endRound()
		}
		done <- err
	}()
	// Counting the written pages disturbs the processes. A round that fits into the freeze leaves
	// no more than that, unless the link is slower than expected.
	wait := m.plan.Budget
	if b.Bytes > m.plan.Fits() || !m.stood.IsZero() {
		wait = 0
	}
	for {
		ended, err := await(done, wait)
		ran := m.stood.IsZero()
		if m.plan.Slowed() && err == nil { // a fast writer must not run while its pages are counted
			if err := m.stand(true); err != nil {
				return r, m.endEarly(err, done, ended)
			}
		}
		if ran || ended {
			r.Written = m.copier.Written()
		}
		r.Bytes, r.Took = m.sink.memory.Load()-before, time.Since(t0)
		if ended {
			return r, err
		}
		if wait, err = m.look(r); err != nil {
			return r, m.endEarly(err, done, false)
		}
	}
}

// endEarly lets the processes run, and waits for the goroutine that sends the round.
func (m *source) endEarly(cause error, done <-chan error, ended bool) error {
	cause = errors.Join(cause, m.stand(false))
	if m.sink.stopped.Store(true); !ended {
		<-done
	}
	return cause
}

// look stops or continues the processes during the round r, as the plan says. It returns the time
// until the next look.
func (m *source) look(r migrator.Round) (time.Duration, error) {
	var stood time.Duration
	if !m.stood.IsZero() {
		stood = time.Since(m.stood)
	}
	step, wait := m.plan.Look(r, stood)
	if step == migrator.GiveUp {
		return 0, m.tooSlow(r, fmt.Sprintf("it wrote %d KiB of its memory while %d KiB were sent", r.Written>>10, r.Bytes>>10))
	}
	m.insist(m.plan.Slowed())
	if m.plan.Young && step == migrator.Copy && stood > 0 {
		if err := m.grantMoment(); err != nil {
			return 0, err
		}
	}
	return wait, m.stand(step == migrator.Stand)
}

// await waits at most d for the end of a round.
func await(done <-chan error, d time.Duration) (ended bool, err error) {
	if d < time.Millisecond { // Go's timers are too coarse
		kern.Nap(d)
		if len(done) == 0 {
			return false, nil
		}
		return true, <-done
	}
	select {
	case err := <-done:
		return true, err
	case <-time.After(d):
		return false, nil
	}
}
