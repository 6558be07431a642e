package migrator

import (
	"fmt"
	"time"

	"mosix/internal/tenth"
)

// Precopy decides how long a process runs while its memory is copied. It predicts the freeze, and
// keeps it within a budget: it gives the move up, or slows the process down.
type Precopy struct {
	Budget    time.Duration // the longest freeze
	Must      bool          // the move cannot be given up
	Young     bool          // the process stands still from the start, so that it leaves before it has filled its memory
	Brakes    bool          // the move is worth slowing down a process of any size
	Limit     int           // the most rounds of a process that runs at full speed; 0: stop-and-copy
	RoundTrip time.Duration
	Bandwidth float64       // bytes per second that the link is expected to carry
	Search    time.Duration // how long the freeze reads memory to find the written pages
	Rounds    []Round

	run     time.Duration // how long the process has run since the last look
	wrote   uint64        // Round.Written at the last look
	speed   float64       // the most bytes per second that it has written between two looks
	braked  bool          // it is slowed down although the move could be given up
	slows   bool          // it was stopped in the last round
	stopped bool          // it was stopped in any round
}

// Round is a round of precopy, or the part of it that is done.
type Round struct {
	Size    uint64        // memory that it has found to send
	Bytes   uint64        // memory that it has sent, before compression
	Took    time.Duration // time since its scan for written pages
	Scan    time.Duration // the part of Took before it began to send
	Written uint64        // memory that the process has written in that time
}

// Step is what a source does next.
type Step int

// Steps.
const (
	Copy   Step = iota // send memory while the process runs
	Stand              // send memory while the process stands still
	Freeze             // stop the process, and end the move
	GiveUp             // the freeze would exceed the budget
)

const (
	// freezeTrips counts the round trips in a freeze: for Ready, two probes and Commit.
	freezeTrips = 4
	// brakedFreezes is how many freezes the memory of a process may fill that is slowed down for the balancer.
	brakedFreezes = 4
	// brakedDelay is how many times as long as that its round may take, because the link or an agent is busy.
	brakedDelay = 4

	unnoticed = 10 * time.Millisecond // by so much a freeze may be longer, to save a round
	// slowedLimit multiplies Limit for a move that must happen. Each round halves what is left.
	slowedLimit       = 4
	leastRun, mostRun = 200 * time.Microsecond, 20 * time.Millisecond
	usualSpeed        = 1e9 // bytes per second that a process can write to tracked pages

	leastMeasured = 1 << 20 / tenth.Divisor // bytes; a smaller round mostly measures round trips
)

// rate returns how many bytes of memory arrive per second. now is the current round, if any.
func (p *Precopy) rate(now Round) float64 {
	for i := len(p.Rounds) - 1; now.Bytes < leastMeasured && i >= 0; i-- {
		now = p.Rounds[i]
	}
	if now.Bytes < leastMeasured {
		return p.Bandwidth
	}
	measured := float64(now.Bytes) / max(now.Took-now.Scan-p.RoundTrip, time.Microsecond).Seconds()
	if now.Took < p.Budget { // a short round may only have waited for a processor
		return max(measured, p.Bandwidth)
	}
	return measured
}

// Predict returns the length of a freeze in which so many bytes must be sent.
func (p *Precopy) Predict(bytes uint64) time.Duration {
	return p.fixed() + seconds(float64(bytes)/p.rate(Round{}))
}

// fixed returns the part of the budget that no round saves. If the move must happen, a long search exceeds the
// budget anyway, and is no reason to slow the process down.
func (p *Precopy) fixed() time.Duration {
	if p.Must {
		return freezeTrips*p.RoundTrip + min(p.Search, p.Budget/2)
	}
	return freezeTrips*p.RoundTrip + p.Search
}

// Patience returns how long the link and the target may take for the rest of a freeze that has lasted so long.
func (p *Precopy) Patience(lasted time.Duration) time.Duration {
	return max(p.Budget*3/2-lasted, p.Budget)
}

// Quiet returns how many bytes of mapped files a process may leave for the freeze. With the limit was, the
// last round has left so many. The limit falls if rounds are much slower than expected, and a further one is then due.
func (p *Precopy) Quiet(was, left uint64) uint64 {
	const few = 256 << 10
	if fits := p.Fits(); left > max(fits/2, few) && fits/4 < was/2 {
		return fits / 4
	}
	return was
}

// Fits returns how many bytes a freeze can send within the budget.
func (p *Precopy) Fits() uint64 { return p.fits(p.rate(Round{})) }

func (p *Precopy) fits(rate float64) uint64 {
	return uint64(rate * max(p.Budget-p.fixed(), 0).Seconds())
}

func seconds(s float64) time.Duration { return time.Duration(min(s, 1e6) * 1e9) }

// Next returns the step before the first round or after a round, and the reason. Stand means a
// further round that begins while the process stands still.
func (p *Precopy) Next() (Step, string) {
	n, again := len(p.Rounds), Copy
	if p.slows {
		again, p.slows = Stand, false
	}
	switch {
	case p.Limit == 0:
		return Freeze, "stop-and-copy"
	case p.Search > p.Budget && !p.Must:
		return GiveUp, fmt.Sprintf("before Linux 6.7, the search for its written pages takes %v", p.Search.Round(time.Millisecond))
	case n == 0:
		return Copy, "the first round"
	}
	last := p.Rounds[n-1]
	freeze := p.Predict(last.Written)
	shrinks := n < 2 || float64(last.Written) <= 0.8*float64(p.Rounds[n-2].Written)
	why := fmt.Sprintf("after %d rounds %d KiB are left, for a freeze of %v", n, last.Written>>10, freeze.Round(time.Millisecond))
	switch fits := freeze <= p.Budget; {
	case freeze-p.Predict(0) <= max(p.RoundTrip, 500*time.Microsecond): // a further round takes as long
		return Freeze, why
	case fits && (n >= p.Limit || !shrinks || again == Stand && freeze <= p.Budget/2): // a fast writer adds to the prediction
		return Freeze, why
	case freeze <= p.Budget/2 && !p.Must && !p.braked && (last.Written > last.Bytes/2 || freeze-p.Predict(0) <= unnoticed): // a busy node has better uses for a round
		return Freeze, why
	case shrinks && n < p.Limit:
		return again, why
	case !p.Must && !p.brakes(last):
		return GiveUp, why
	case n < slowedLimit*p.Limit && (again == Copy && n <= p.Limit || last.Written < last.Bytes):
		return Stand, why
	}
	return Freeze, why + ", although it was slowed down"
}

// EarlyStand returns how long a Young process stands still at a time, until its first round is sent. The rest of the budget is for the
// freeze, which follows at once.
func (p *Precopy) EarlyStand() time.Duration {
	if !p.Young || len(p.Rounds) > 0 || p.Limit == 0 {
		return 0
	}
	return max(p.Budget*3/4-p.fixed(), 0)
}

// Look returns the step during the round now, and the time until the next look. stood is how long
// the process has been standing still, or 0 if it runs.
func (p *Precopy) Look(now Round, stood time.Duration) (Step, time.Duration) {
	p.Young = p.EarlyStand() > 0 && p.brakes(now)
	rate := p.rate(now)
	fits := float64(p.fits(rate))
	if !p.Must && !p.braked {
		// The write rate only falls with the length of a round, because pages are written again.
		// So if the link does not keep up in this time, it does not in any round within the budget.
		if now.Took < p.Budget || float64(now.Written) <= max(fits, rate*now.Took.Seconds()) {
			return Copy, max(p.Budget-now.Took, now.Took/2, p.Budget/10)
		} else if !p.brakes(now) {
			return GiveUp, 0
		}
	}
	expected := brakedFreezes * p.Budget
	if p.Brakes {
		expected = max(expected, seconds(float64(now.Size)/max(p.Bandwidth, 1)))
	}
	if p.braked && now.Took > brakedFreezes*p.Budget && max(now.Took, seconds(float64(now.Size)/rate)) > brakedDelay*expected {
		return GiveUp, 0
	}
	if p.Young && stood < p.EarlyStand() {
		return Stand, p.EarlyStand() - stood
	} else if p.Young { // a moment for its signals
		p.slows, p.stopped = true, true
		return Copy, leastRun
	}
	if p.run > 0 && now.Written > p.wrote {
		p.speed = max(p.speed, float64(now.Written-p.wrote)/p.run.Seconds())
	}
	p.run, p.wrote = 0, now.Written
	// The process may write half as much as is sent. Until it is first stopped, it has a lead: a
	// large process writes during its long scan, in which nothing is sent. It may then also write
	// what fits into the freeze with a margin.
	room := float64(now.Bytes)/2 - float64(now.Written)
	if !p.stopped {
		room = max(room+float64(now.Size)/16, 0.7*fits-float64(now.Written))
	}
	if room < 0 && stood < p.Budget/2 {
		p.slows, p.stopped = true, true
		return Stand, min(p.Budget/2-stood, mostRun)
	}
	if stood >= p.Budget/2 { // it must make progress, however much it has written before
		room = max(room, rate*stood.Seconds()/4)
	}
	p.run = min(max(seconds(room/max(p.speed, usualSpeed)), leastRun), p.Budget)
	if p.stopped {
		p.run = min(p.run, mostRun)
	}
	return Copy, p.run
}

// brakes reports whether a process that writes too fast is slowed down, although its move could be given up.
// Without Brakes that takes a few budgets at most, in which others use its processor. A new process fills its heap like this.
func (p *Precopy) brakes(r Round) bool {
	p.braked = p.braked || p.Brakes || max(r.Size, r.Written) <= brakedFreezes*p.fits(p.Bandwidth)
	return p.braked
}

// Slowed reports whether Look has stopped the process in any round.
func (p *Precopy) Slowed() bool { return p.stopped }

// Written returns the write rate of the process in the round r, in bytes per second. A round that is
// shorter than the budget counts as that long: the process may only write the same pages again.
func (p *Precopy) Written(r Round) float64 {
	return float64(r.Written) / max(r.Took, p.Budget).Seconds()
}
