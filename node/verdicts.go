package node

import (
	"cmp"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/id"
	"mosix/migrator/eligible"
	"mosix/node/sampler"
)

// verdict caches why a process may not move; why is "" if it may. The check costs a millisecond.
type verdict struct {
	at       time.Time
	cpu      time.Duration // CPU time of the process when it was judged
	why      string
	since    time.Time // of the first verdict in a row by which it cannot move; zero if it can
	exposure agent.Exposure
	spared   time.Duration // how long a yes is not checked again; see sparedFor
}

// A verdict is valid for verdictKept. It is valid for idleVerdictKept if the process has used less
// than idleVerdictCPU after the verdict. A reason against a move is expected to last as long again,
// up to that time. A move always judges the process again.
const (
	verdictKept     = 5 * time.Second
	idleVerdictKept = time.Minute
	idleVerdictCPU  = 100 * time.Millisecond
)

// holds reports whether the verdict is still valid. cpu is the current CPU time of the process.
func (v verdict) holds(cpu time.Duration) bool {
	age := time.Since(v.at)
	return age < verdictKept || age < idleVerdictKept && (cpu-v.cpu < idleVerdictCPU || !v.since.IsZero() && age < v.at.Sub(v.since))
}

// sparedFor returns how long a yes must last, so that the checks of all busy processes take a twentieth of a processor.
// Each worker of a pool has descriptors for all earlier ones. stillEligible repeats an old yes before a move.
func sparedFor(took time.Duration, busy int) time.Duration {
	const share, longest = 20, time.Minute
	return min(share*took*time.Duration(busy), longest)
}

func (v verdict) isSpared() bool { return time.Since(v.at) < v.spared }

// eligible judges whether the balancer may move a process at home. It caches the answer.
func (b *balance) eligible(p id.Process, s sampler.Process) verdict {
	b.mu.Lock()
	v, ok := b.verdicts[p]
	if len(b.verdicts) > 4096 {
		b.verdicts = map[id.Process]verdict{}
	}
	b.mu.Unlock()
	if ok && (v.holds(s.CPU) || v.isSpared()) {
		return v
	}
	began := time.Now()
	f, err := b.permits.glance(s.PID)
	since := v.since
	v = verdict{at: time.Now(), cpu: s.CPU}
	if err != nil {
		v.why = err.Error()
	} else if rs := eligible.Judge(f, b.permits.balancerFor(f), nil); len(rs) > 0 {
		v.why, v.since = rs[0].Why, cmp.Or(since, v.at)
	} else if rs := b.unfit(f, false); len(rs) > 0 {
		v.why = rs[0].Why
	} else {
		v.exposure = exposureOf(f, b.permits.protectOf(p))
		v.spared = sparedFor(time.Since(began), len(b.processes()))
	}
	b.mu.Lock()
	b.verdicts[p] = v
	b.mu.Unlock()
	return v
}

// stillEligible judges the process of m again, if its yes has outlived the usual time.
func (b *balance) stillEligible(m balancer.Move) bool {
	b.mu.Lock()
	v := b.verdicts[m.Process]
	old := v.spared > verdictKept && time.Since(v.at) >= verdictKept
	if old {
		delete(b.verdicts, m.Process)
	}
	b.mu.Unlock()
	if !old || m.Offer.Birth { // a placement has just judged it
		return true
	}
	return b.eligible(m.Process, sampler.Process{PID: int(m.Process.PID), CPU: v.cpu}).why == ""
}

// isKnownToMove reports whether p may move, by a verdict that is too dear to repeat.
func (b *balance) isKnownToMove(p id.Process) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.verdicts[p].isSpared()
}
