package agent

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"time"

	"mosix/balancer"
	"mosix/balancer/budget"
	"mosix/balancer/load"
	"mosix/internal/id"
)

// Placement of new processes. A process starts at its home. If it is likely to compute for a long
// time, the agent sends it to a node with spare capacity at once. The workers of a pool or a build
// form a group. They are placed together, even if they have waited a long time for work.

// A process that stayed at home is considered again when its CPU time has grown by the factor
// lookFactor. This stops once its CPU time exceeds lastLook: a brief rise of the load must not move
// a process that has grown large.
const (
	lookFactor = 3
	lastLook   = 250 * time.Millisecond
	// lastBriefLook replaces lastLook for workers that end within seconds. A compiler would have
	// some 50 MiB at its next look. It is cheaper to move the next new one, which has 5 MiB.
	lastBriefLook = 50 * time.Millisecond
	// longestStart is the CPU time up to which a process that reads much may only be loading its modules.
	longestStart = 5 * time.Second
	// firstGuess is the CPU time after which an unknown program is expected to use leastLife more.
	firstGuess = 21 * time.Millisecond
)

const (
	groupSize = 3 // number of busy processes of one kind that form a group
	// startFactor multiplies talkMost for brief processes: programs read more while they start
	startFactor = 2
	// talkCalm replaces talkMost after a process was seen loading its modules. A large module slows that down only.
	talkCalm  = talkMost / 4
	moveCPU   = 125 * time.Millisecond // CPU time that home needs to move and serve a compiler, with a margin
	leastLife = 2 * moveCPU            // replaces it where the CPU time ahead is a guess
	// birthFactor multiplies the cost of moving a new process. The gain must be that much larger,
	// because the CPU time of a new process is only a guess.
	birthFactor = 3
)

// Young is a process that must be placed, with its expected CPU time and memory.
type Young struct {
	ID id.Process
	load.Process
	Birth balancer.Birth
	// usualTalk limits Birth.Sends on the best link: what earlier guests of its kind have waited. The
	// first reads of a compiler overstate that, because a host has these files in its cache.
	usualTalk  float64
	usualStart uint64 // see siblings.start
	life       *life
	worker     bool   // it is one of a group, or of a stream of short processes
	loaded     bool   // at the last look it was loading its modules
	brief      bool   // see Births.IsBrief
	out        output // since the last look
	whole      output // over all its CPU time
}

// Look is what the driver knows about the processes of this home.
type Look struct {
	Found   []load.Process // busy in the last period
	Fresh   []load.Process // started since the last period
	Sampled bool           // a period has ended, so Found is complete
	Moved   map[id.Process]Moved
	Costs   balancer.Costs
}

// Moved describes a process that is away, or has been.
type Moved struct {
	Away     bool
	Moves    int
	Visits   bool          // it came home for a system call a moment ago, or its hold after that has just ended
	Held     bool          // by its Account
	CPU      time.Duration // total CPU time, while it is away
	Used     time.Duration // CPU time on other nodes, while it is at home
	Traffic  Traffic       // since it left home
	Reported bool          // its host has reported Traffic
	Link     balancer.Link // to its host
}

func (s *Births) processOf(x load.Process) id.Process {
	return id.Process{Home: s.home, PID: id.HomePID(x.PID), Start: x.Start}
}

// siblings describes the processes of one kind that compute or are away. It predicts a new one before any has ended.
type siblings struct {
	count int
	cpu   time.Duration
	start uint64 // the most calls that one has made until it was calm
}

func (k siblings) with(l *life) siblings {
	return siblings{k.count + 1, k.cpu + l.cpu - l.before, max(k.start, l.start)}
}

func (k siblings) meanCPU() time.Duration { return k.cpu / time.Duration(max(k.count, 1)) }

// Note records the CPU time of processes, and returns those that must be placed now. It
// also learns from processes that have ended.
func (s *Births) Note(m Machine, look Look, now time.Time) (due []Young) {
	all, computing, kinds := slices.Concat(look.Found, look.Fresh), map[id.Process]bool{}, map[string]siblings{}
	for _, x := range all {
		if p := s.processOf(x); !look.Moved[p].Away {
			s.record(m, p, x, x.CPU+look.Moved[p].Used, now)
			computing[p] = x.ReadyTasks > 0.5 && x.ReadyTasks < 1.5 // a reservation covers one task
		}
	}
	for p, x := range look.Moved {
		if l := s.running[p]; l != nil && x.Away {
			l.cpu = max(l.cpu, x.CPU)
			l.noteTraffic(x)
		}
	}
	s.end(m, look, computing, now)
	for p, l := range s.running {
		if look.Moved[p].Away || computing[p] {
			kinds[l.kind] = kinds[l.kind].with(l)
		}
	}
	for i, x := range all {
		p := s.processOf(x)
		l, back := s.running[p], look.Moved[p].Visits
		if back && l.moves != look.Moved[p].Moves {
			l.moves, l.next = look.Moved[p].Moves, 0
		}
		if !look.Moved[p].Away && x.ReadyTasks == 0 { // a pool may get more work later
			l.next = 0
		}
		if look.Moved[p].Away || look.Moved[p].Held || l.cpu < l.next {
			continue
		}
		name, group := l.kind, computing[p] && (back || kinds[l.kind].count >= groupSize && look.Moved[p].Used == 0)
		if !s.knows(name) && !group {
			name = l.program
		}
		// Skip a single process from the nursery if its program is unknown: too little of it was
		// observed.
		if !group && !l.loads && (!x.Young || i >= len(look.Found) && !s.knows(name)) || !m.Computes(x) {
			continue
		}
		l.next = l.before + lookFactor*(l.cpu-l.before) + 1
		cpu := l.cpu - l.before
		switch {
		case cpu > lastLook, cpu > lastBriefLook && group && s.isBrief(l, now):
			l.next = math.MaxInt64
		case cpu < firstGuess && group:
			l.next = l.before + firstGuess
		}
		x.CPU = l.cpu
		y := Young{ID: p, Process: x, usualTalk: math.Inf(1), life: l, loaded: l.loads, brief: s.isBrief(l, now), worker: group || s.isBrief(l, now),
			Birth: balancer.Birth{Life: s.remains(name, cpu), Ready: min(x.Ready, x.Age), Bytes: x.RSS, Cost: birthFactor * look.Costs.Of(x.RSS)}}
		y.Birth.Stream = s.streamOf(l, now)
		l.loads = false
		if group && !s.knows(name) {
			y.Birth.Life = max(y.Birth.Life, kinds[l.kind].meanCPU())
		}
		if group && cpu <= lastLook {
			y.usualTalk, y.usualStart = s.talk(l.kind), kinds[l.kind].start
		}
		due = append(due, y)
	}
	slices.SortStableFunc(due, func(a, b Young) int { return cmp.Compare(bits.Len64(a.RSS), bits.Len64(b.RSS)) }) // the small ones leave first
	return due
}

// BreakEven returns the CPU time that p must have ahead, so that its move relieves this node. The process
// gets a part of it during the move, and the agent needs the rest.
func BreakEven(p load.Process, costs balancer.Costs) time.Duration {
	return moveCPU + time.Duration(float64(costs.Of(p.RSS))*p.CPU.Seconds()/max(p.Ready, p.CPU, 1).Seconds())
}

// TooShort returns a reason if y is expected to end before its move has paid, or "".
func (s *Births) TooShort(y Young, costs balancer.Costs) string {
	if why := s.EndsSoon(y.ID, BreakEven(y.Process, costs)); why != "" && !y.Young {
		return why
	}
	if y.brief { // the nursery does not measure how long a process has waited
		return s.EndsSoon(y.ID, moveCPU)
	}
	if y.Birth.Life < leastLife {
		return fmt.Sprintf("it is expected to end after %.2f s more of CPU time; its move would cost this node as much", y.Birth.Life.Seconds())
	}
	return ""
}

// Talks sets y.Birth.Sends from the totals of y, and bars the nodes of v behind links that are too
// slow for that. Only the traffic since the last look counts: every program reads while it is loaded.
// It returns a reason if y must therefore stay, or "".
func (y *Young) Talks(did Traffic, v *balancer.View) string {
	if y.CPU <= 0 {
		return ""
	}
	y.whole = did.outputPer(y.CPU)
	cpu, l, most := y.CPU, y.life, talkMost
	if y.brief { // it cannot wait for the end of its start, and hosts know its files from the others of its kind
		did.Guessed, most = false, startFactor*talkMost
	} else if y.loaded {
		most = talkCalm
	}
	if y.usualStart > 0 && did.Calls == y.usualStart && !y.brief { // so it need not be watched until it is calm
		l.did, l.didCPU = did, cpu
		did = Traffic{}
	} else if was, then := l.did, l.didCPU; cpu >= min(2*then, then+lastBriefLook) && did.Calls >= was.Calls && did.Bytes >= was.Bytes {
		l.did, l.didCPU = did, cpu
		did, cpu = did.since(was), cpu-then
	}
	if wait := leastWait(v, did.per(cpu)); wait > y.usualTalk {
		cpu = time.Duration(float64(cpu) * min(wait/y.usualTalk, 1e6))
	}
	y.Birth.Sends, y.out = did.per(cpu), did.outputPer(cpu)
	why := bar(&y.Birth.Barred, v, y.Birth.Sends, most)
	if why != "" {
		l.loaded = y.CPU
	} else if y.loaded && !y.brief && l.isUnproven(y.RSS) {
		why = stillLoads
	}
	if why != "" {
		if l.loads = y.CPU-l.before < longestStart; l.loads { // look again soon: its start may be over
			l.next = min(l.next, y.CPU+max(lastBriefLook, (y.CPU-l.before)/8))
		}
		return "judged by its start, " + why
	}
	if l.start == 0 && y.CPU-l.before < longestStart {
		l.start = l.did.Calls
	}
	return ""
}

const stillLoads = "it may still be loading its modules"

// isUnproven reports whether a process with so much memory has computed too little since it loaded its modules.
// A large module takes long without a read. The dearer a move is, the longer it is worth waiting.
func (l *life) isUnproven(bytes uint64) bool {
	return l.cpu-l.loaded < min(budget.Stake(bytes), l.loaded-l.before)/2
}

// Loading returns a reason if p, which has so much memory, must first prove that it computes. Otherwise it returns "".
func (s *Births) Loading(p id.Process, bytes uint64) string {
	l := s.running[p]
	if l == nil || !l.loads || !l.isUnproven(bytes) {
		return ""
	}
	return stillLoads
}

// Loads reports whether Talks keeps y at home only until it has loaded its modules. The driver should go on
// reporting it as Look.Fresh.
func (y *Young) Loads() bool { return y.life.loads }

// Postpone makes y due again at the next look, because it has got no turn. For a brief process it is cheaper to move
// the next new one.
func (y *Young) Postpone() {
	if !y.brief {
		y.life.next = 0
	}
}
