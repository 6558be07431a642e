package records

import (
	"time"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/history"
)

// This file implements home.Watcher. It passes what happens to the gains and the histories.

// Left begins a stay on a host.
func (r *Past) Left(s history.Stay, command string) {
	r.earnings.left(s)
	r.histories.left(s, command)
}

// Worked counts the work of a guest.
func (r *Past) Worked(s history.Stay, x history.Work) { r.earnings.worked(s, x) }

// Returned ends a stay on a host.
func (r *Past) Returned(s history.Stay) {
	gain := r.earnings.returned(s.Process)
	r.histories.update(s.Process, func(j *history.Job) {
		if j.Gain = j.Gain.Plus(gain); j.End == nil {
			j.Where = j.Home
		}
	})
}

// Moved records a move that has ended.
func (r *Past) Moved(p id.Process, uid uint32, m api.Move) {
	if m.Result == api.ResultRefused {
		return
	}
	r.earnings.paid(p, uid, m)
	r.earnings.departed(p, m)
	if m.Cause == api.CauseTakeover {
		r.earnings.wasted(p, m.RepeatedSeconds)
	}
	r.histories.update(p, func(j *history.Job) { j.Moved(time.Now(), m) })
}

// Noted adds a sentence to the history of p.
func (r *Past) Noted(p id.Process, text string) {
	r.histories.update(p, func(j *history.Job) { j.Note(time.Now(), text, "") })
}

// Ended records the end of a process that was away. cpu is its total CPU time.
func (r *Past) Ended(s history.Stay, e history.Ending, cpu time.Duration) {
	if e.Lost != "" {
		r.earnings.wasted(s.Process, cpu.Seconds())
	}
	r.histories.ended(s.Process, e)
}
