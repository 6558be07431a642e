package node

import (
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
	"mosix/node/sampler"
)

// Placement of new processes. A process starts at its home. If it is likely to compute for a long
// time, the agent sends it to a node with spare capacity at once. The workers of a pool or a build
// form a group. They are placed together, even if they have waited a long time for work.

// While new processes keep all processors busy, the agent scans for new processes every alertLooks.
// It continues to do so for alertTime. Otherwise it scans once per period.
const (
	alertLooks = 50 * time.Millisecond
	alertTime  = 30 * time.Second
)

// A process that stayed at home is considered again when its CPU time has grown by the factor
// lookFactor. This stops once its CPU time exceeds lastLook: a brief rise of the load must not move
// a process that has grown large.
const (
	lookFactor = 3
	lastLook   = 250 * time.Millisecond
	// lastBriefLook replaces lastLook for workers that end within seconds. A compiler would have
	// some 50 MiB at its next look. It is cheaper to move the next new one, which has 5 MiB.
	lastBriefLook = 50 * time.Millisecond
	// firstGuess is the CPU time after which an unknown program is expected to use leastLife more.
	firstGuess = 21 * time.Millisecond
)

const (
	groupSize = 3 // number of busy processes of one kind that form a group
	// startFactor multiplies talkMost for new processes: programs read more while they start
	startFactor = 2
	leastLife   = 250 * time.Millisecond // CPU time that home needs to move and serve a compiler, with a margin
	// birthFactor multiplies the cost of moving a new process. The gain must be that much larger,
	// because the CPU time of a new process is only a guess.
	birthFactor = 3
)

// young is a process that must be placed, with its expected CPU time and memory.
type young struct {
	process id.Process
	sampler.Process
	birth balancer.Birth
	// usualTalk is the upper limit of birth.Talk: what earlier guests of its kind have waited. The
	// first reads of a compiler overstate that, because a host has these files in its cache.
	usualTalk float64
}

// watchBirths places new processes, and learns the CPU time of programs from processes that end. It
// runs until the agent stops.
func (b *balance) watchBirths() {
	nursery := sampler.NewNursery()
	defer nursery.Close()
	_, places := b.policy.(balancer.Placer)
	var alerted time.Time
	for {
		var quick <-chan time.Time
		if time.Since(alerted) < alertTime {
			quick = time.After(alertLooks)
		}
		var found, fresh []sampler.Process
		sampled := false
		select {
		case <-b.n.ctx.Done():
			return
		case <-b.measured:
			sampled = true
		case <-quick:
		}
		b.mu.Lock()
		snap := b.snap
		b.mu.Unlock()
		full := places && snap.Ready > math.Ceil(snap.CPUs)-0.5
		if full || quick != nil {
			for _, p := range b.n.home.UnlockSharers() {
				nursery.Add(int(p.PID))
			}
			fresh = b.natives(nursery.Look())
		}
		if sampled && full && len(fresh) > 0 && !b.allStay() && len(b.n.peer.Members()) > 1 {
			alerted = time.Now()
		}
		b.mu.Lock()
		b.fresh = fresh
		b.mu.Unlock()
		if sampled {
			found = b.natives(slices.Concat(snap.Processes, snap.Young))
		} else if len(fresh) == 0 {
			continue
		}
		if due := b.note(found, fresh, sampled); places {
			b.placeAll(due)
		}
	}
}

// natives removes the guests and keepers from ps.
func (b *balance) natives(ps []sampler.Process) []sampler.Process {
	for _, t := range b.n.host.Guests() {
		ps = slices.DeleteFunc(ps, func(x sampler.Process) bool { return x.PID == t.Guest.PID })
	}
	return slices.DeleteFunc(ps, func(x sampler.Process) bool { return x.PPID == os.Getpid() })
}

// note records the CPU time of the processes in found (from the sampler) and fresh (from the
// nursery). It returns the processes that must be placed now. If sampled is true, it also learns
// from processes that have ended.
func (b *balance) note(found, fresh []sampler.Process, sampled bool) (due []young) {
	away := map[id.Process]bool{}
	// total CPU time if the process is away, otherwise only its CPU time on other nodes
	used := map[id.Process]time.Duration{}
	// Many workers come home once while they start, to open their semaphores. They are placed
	// again.
	back := map[id.Process]bool{}
	states := b.n.home.All()
	for _, s := range states {
		back[s.Process] = s.Where == "" && s.Moves == 2 && !s.LockedUntil.IsZero() && time.Now().After(s.LockedUntil)
		used[s.Process] = s.Used
		if s.Where != "" {
			away[s.Process], used[s.Process] = true, s.CPU
		}
	}
	costs, s := b.costs(), &b.births
	s.mu.Lock()
	defer s.mu.Unlock()
	all, computing, kinds := slices.Concat(found, fresh), map[id.Process]bool{}, map[string]int{}
	for _, x := range all {
		if p := b.n.processOf(x); !away[p] {
			s.noteLocked(p, x, x.CPU+used[p])
			computing[p] = x.ReadyTasks > 0.5 && x.ReadyTasks < 1.5 // a reservation covers one task
		}
	}
	for _, x := range states {
		if l := s.running[x.Process]; l != nil && x.Where != "" {
			l.cpu = max(l.cpu, x.CPU)
			l.noteTraffic(x.Traffic)
		}
	}
	for p, l := range s.running {
		if away[p] || computing[p] {
			kinds[l.kind]++
		}
	}
	for i, x := range all {
		p := b.n.processOf(x)
		l := s.running[p]
		if back[p] && !l.back {
			l.back, l.next = true, 0
		}
		if !away[p] && x.ReadyTasks == 0 { // a pool may get more work later
			l.next = 0
		}
		if away[p] || l.cpu < l.next {
			continue
		}
		name, group := l.kind, computing[p] && kinds[l.kind] >= groupSize && (used[p] == 0 || back[p])
		if !s.knowsLocked(name) && !group {
			name = l.program
		}
		// Skip a single process from the nursery if its program is unknown: too little of it was
		// observed.
		if !group && (!x.Young || i >= len(found) && !s.knowsLocked(name)) || !computes(x.PID) {
			continue
		}
		l.next = l.before + lookFactor*(l.cpu-l.before) + 1
		cpu := l.cpu - l.before
		switch {
		case cpu > lastLook, cpu > lastBriefLook && group && s.isBriefLocked(l):
			l.next = math.MaxInt64
		case cpu < firstGuess && group:
			l.next = l.before + firstGuess
		}
		x.CPU = l.cpu
		y := young{process: p, Process: x, usualTalk: math.Inf(1),
			birth: balancer.Birth{Life: s.remainsLocked(name, cpu), Bytes: x.RSS, Cost: birthFactor * costs.Of(x.RSS)}}
		if group && cpu <= lastLook {
			y.usualTalk = s.talkLocked(l.kind)
		}
		due = append(due, y)
	}
	if sampled {
		s.endLocked(away)
	}
	return due
}

func (b *balance) costs() balancer.Costs {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.agent.Costs()
}

// placeAll asks the policy where each process should run, one after the other, and starts the
// moves.
func (b *balance) placeAll(due []young) {
	n := b.n
	silent := map[id.Node]bool{}
	for _, y := range due {
		if b.isBusy(y.process) {
			continue
		}
		v := b.nodes()
		v.Self.Now = max(0, v.Self.Now-v.Self.Capacity().Of(y.ReadyTasks))
		var m balancer.Move
		why := b.stays(&y, &v)
		if why == "" {
			ctx, cancel := context.WithTimeout(n.ctx, birthTime)
			m.To, m.Offer, why = b.place(ctx, v, y.process, y.birth, silent)
			cancel()
		}
		if n.log.Debug("placed a new process", "process", y.process, "command", y.Command, "to", m.To, "why", why); m.To == "" {
			b.births.recordPlacement(y.process, "at home: "+why)
			continue
		}
		if b.isBusy(y.process) { // the process's state changed while the nodes were asked
			if !b.isLeaving(y.process) { // otherwise the other move may need this reservation
				b.cancelReservations(y.process, []balancer.Told{{Node: m.To}}, "")
			}
			continue
		}
		b.births.recordPlacement(y.process, fmt.Sprintf("sent to %s: %s", m.To, why))
		if m.Process, m.Reason = y.process, "it has just started: "+why; !y.Young {
			m.Reason = "it is one of several workers: " + why
		}
		n.logDecision(m, n.inputs(v))
		x := b.start(m)
		n.spawn(func() { b.act(n.ctx, m, x) })
	}
}

// began adds a process that is about to start here to the current load, until a sample includes it.
func (b *balance) began(p id.Process) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.agent.Began(p, now())
	b.begun[p] = time.Now()
}

// birthTime limits the search for a node for one new process.
const birthTime = 5 * time.Second

// isBusy reports whether a young process must not be placed: it is away, moving or locked, or
// mosixctl stay is in force.
func (b *balance) isBusy(p id.Process) bool {
	s, _ := b.n.home.State(p)
	return s.Where != "" || s.Moving || s.Pinned || time.Now().Before(s.LockedUntil) || b.isLeaving(p) || b.allStay()
}

// allStay reports whether mosixctl stay keeps the processes of this node at home.
func (b *balance) allStay() bool {
	b.n.mu.Lock()
	defer b.n.mu.Unlock()
	return b.n.own.Stay
}

// stays returns the reason why a young process stays at home, or "". It fills in y.birth.
func (b *balance) stays(y *young, v *balancer.View) string {
	n := b.n
	var why string
	if y.birth.Barred, why = n.barred(v, y.process, y.Command); why != "" {
		return why
	}
	if why := b.births.endsSoon(y.process, b.cpuDuringMove(y.Process)); why != "" && !y.Young {
		return why
	}
	if y.birth.Life < leastLife {
		return fmt.Sprintf("it is expected to end after %.2f s more of CPU time; its move would cost this node as much", y.birth.Life.Seconds())
	}
	if calls, bytes, err := readIO(y.PID); err == nil && y.CPU > 0 {
		if y.birth.Talk = min(waitFor(calls, bytes, b.anyPrice())/float64(y.CPU), y.usualTalk); y.birth.Talk > startFactor*talkMost {
			return fmt.Sprintf("while away it would wait for home %.1f s per second of CPU time", y.birth.Talk)
		}
	}
	f, err := eligible.Gather(procfs.Default, y.PID, eligible.Options{})
	if err != nil {
		return err.Error()
	}
	if rs := append(eligible.Judge(f, eligible.OwnerOf(f), nil), b.unfit(f, true)...); len(rs) > 0 {
		return rs[0].Why
	}
	return ""
}

// place lets the policy choose the node for a new process; "" means home. The chosen node has
// reserved room for the process. place skips the nodes in silent, and adds the nodes that do not
// answer.
func (b *balance) place(ctx context.Context, v balancer.View, p id.Process, birth balancer.Birth, silent map[id.Node]bool) (to id.Node, o balancer.Offer, why string) {
	v.Nodes = slices.DeleteFunc(slices.Clone(v.Nodes), func(n balancer.Node) bool { return silent[n.Name] })
	var told []balancer.Told
	for {
		d, o := agent.Place(b.policy, v, p, birth, told, now(), b.random())
		if d.Done || ctx.Err() != nil {
			if !d.Done {
				d.To = ""
			}
			b.cancelReservations(p, told, d.To)
			return d.To, o, d.Why
		}
		more, _ := b.survey(ctx, p, d.Ask, o)
		told = append(told, more...)
		for _, x := range more {
			silent[x.Node] = x.Answer == balancer.Answer{}
		}
	}
}
