package node

import (
	"time"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/history"
	"mosix/node/home"
)

// watcher implements home.Watcher. It passes what happens to the gains and the histories.
type watcher struct{ n *Node }

func (w watcher) Left(s home.Stay, command string) {
	w.n.earnings.left(s)
	w.n.histories.left(s, command)
}

func (w watcher) Worked(s home.Stay, x home.Work) { w.n.earnings.worked(s, x) }

func (w watcher) Returned(s home.Stay) {
	gain := w.n.earnings.returned(s.Process)
	w.n.histories.update(s.Process, func(j *history.Job) {
		if j.Gain = j.Gain.Plus(gain); j.End == nil {
			j.Where = j.Home
		}
	})
}

func (w watcher) Moved(p id.Process, uid uint32, m api.Move) {
	if m.Result == api.ResultRefused {
		return
	}
	w.n.earnings.paid(p, uid, m)
	w.n.earnings.departed(p, m)
	if m.Cause == api.CauseTakeover {
		w.n.earnings.wasted(p, m.RepeatedSeconds)
	}
	w.n.histories.update(p, func(j *history.Job) { j.Moved(time.Now(), m) })
}

func (w watcher) Noted(p id.Process, text string) {
	w.n.histories.update(p, func(j *history.Job) { j.Note(time.Now(), text, "") })
}

func (w watcher) Ended(s home.Stay, e history.Ending, cpu time.Duration) {
	if e.Lost != "" {
		w.n.earnings.wasted(s.Process, cpu.Seconds())
	}
	w.n.histories.ended(s.Process, e)
}
