package agent

import (
	"fmt"
	"time"
)

// Stay is what a process has measured on a host, until it came home by itself or by the balancer.
type Stay struct {
	Moves  time.Duration // of the way there and the way back
	Length time.Duration
	CPU    time.Duration
	Waited time.Duration // for its calls and copies
}

const (
	// payFactor is how many times the duration of its moves a stay must gain, like Mosix.CostFactor.
	payFactor   = 3
	longestHold = 5 * time.Minute
	// A hold is forgotten after a minute and so many times its length at home.
	holdsKept = 4
)

// Account decides how long a process stays at home after a stay. A stay that has paid costs nothing.
// Otherwise the process waits for as long as was lost, plus twice its previous hold. So a process that
// never gains tries less and less often, and one bad start is forgiven within seconds.
type Account struct {
	Hold  time.Duration
	Price time.Duration // Stay.Moves of the last stay

	talk  float64       // seconds waited per second of CPU time, over the whole last stay
	valid time.Duration // how long talk counts: a phase is expected to last as long again
}

// Add enters a stay. rested is how long the process had been at home before it.
func (a *Account) Add(s Stay, rested time.Duration) {
	if rested > holdsKept*a.Hold+time.Minute {
		a.Hold = 0
	}
	a.Price, a.talk = s.Moves, s.Waited.Seconds()/max(s.CPU, time.Millisecond).Seconds()
	lost := payFactor*s.Moves + s.Waited - max(s.Length-s.Waited, 0)
	if a.talk > talkMost { // it has mainly kept two agents busy, as its moves have
		lost = payFactor * (s.Moves + s.Waited)
	}
	if lost > 0 {
		a.Hold = min(2*a.Hold+lost, longestHold)
	} else {
		a.Hold = 0
	}
	a.valid = min(max(a.Hold, s.Length), longestHold)
}

// Recall returns how long a process that came home ago has waited as a guest, in seconds per second of CPU
// time, or 0 if that is too old. That figure is better than a new estimate, because many calls are not counted
// at home. Recall also returns a reason if the process must stay, or "".
func (a Account) Recall(ago time.Duration) (talk float64, why string) {
	switch {
	case ago >= a.valid:
		return 0, ""
	case a.talk > talkMost:
		why = fmt.Sprintf("while away it waited for home %.1f s per second of CPU time; it came home %.0f s ago, and may try again in %.0f s", a.talk, ago.Seconds(), (a.valid - ago).Seconds())
	case ago < a.Hold:
		why = fmt.Sprintf("its last stay away was too short to pay for its moves; it may try again in %.0f s", (a.Hold - ago).Seconds())
	}
	return a.talk, why
}
