package agent

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"mosix/balancer/budget"
	"mosix/balancer/load"
	"mosix/internal/id"
)

// History of the CPU time of programs. Each program has one overall history, and one history for
// each command name of its parents. For example, the workers of a pool and a short script can both
// be python3.

// Births records how much CPU time programs use, and which new processes were considered for a
// move. It is not safe for concurrent use. Its times are those of the wall clock, because its
// history outlives a restart of the machine.
type Births struct {
	home     id.Node
	programs map[string]*program
	running  map[id.Process]*life
	changed  bool
	saved    time.Time
}

// Machine answers what Births asks about few processes, because each answer takes time.
type Machine interface {
	Program(load.Process) string // its executable file and command name; "" if unknown
	Parent(load.Process) string  // the command name of its parent
	Computes(load.Process) bool  // a thread of it is runnable now
	// Lives reports whether a process is alive. clock belongs to the Machine, and is kept until the
	// next call for that process.
	Lives(p id.Process, clock *time.Duration) bool
}

// program is the CPU time history of the ended processes of one program. Recent processes have the
// most weight.
type program struct {
	Ends int     `json:"ends"`
	CPU  float64 `json:"cpu_seconds"` // average CPU time per process
	Used int64   `json:"used_unix"`   // when the last process was recorded

	// The fields below are not saved, because they depend on the network and on the hosts' caches.

	guests int       // processes that have reported their traffic as guests
	talk   float64   // their average of life.talk
	since  time.Time // when the first process of the present stream ended
}

// life is the record of a running process.
type life struct {
	program string
	kind    string        // the program, with the name of its parent
	next    time.Duration // CPU time at which it is next considered for placement
	before  time.Duration // CPU time before its last execve
	cpu     time.Duration // total CPU time, at home and away
	left    time.Duration // value of cpu when it was last seen at home
	clock   time.Duration // for Machine.Lives
	moves   int           // Moved.Moves when it was last considered again, after a homecoming
	start   uint64        // its calls until Young.Talks first found it calm; 0: not yet
	loaded  time.Duration // cpu when it was last seen to load its modules
	loads   bool          // see Young.Loads
	seen    bool          // record saw it in this period
	did     Traffic       // its totals at the last look of Young.Talks
	didCPU  time.Duration // cpu at that look
	word    string        // where it was placed, and why
	guest   bool          // a host has reported its traffic
	talk    float64       // how long it has waited for home, in seconds per second of CPU time
}

const (
	mostPrograms = 1000
	enoughEnds   = 3  // ended processes needed before the average is used
	recentEnds   = 20 // approximate window of the moving average, in processes
	saveEvery    = time.Minute
	grownAfter   = time.Second // CPU time; see budget.Kind.Grown
)

// NewBirths returns the Births of the node home. saved is a result of Save; if it is damaged, the
// history starts empty.
func NewBirths(home id.Node, saved []byte, now time.Time) *Births {
	s := &Births{home: home, running: map[id.Process]*life{}, saved: now}
	if json.Unmarshal(saved, &s.programs) != nil || s.programs == nil {
		s.programs = map[string]*program{}
	}
	for name, p := range s.programs {
		if p == nil {
			delete(s.programs, name)
		}
	}
	return s
}

// Save returns the history of programs if it has changed, at most every saveEvery. Otherwise it
// returns nil.
func (s *Births) Save(now time.Time) []byte {
	if !s.changed || now.Sub(s.saved) <= saveEvery {
		return nil
	}
	s.saved, s.changed = now, false
	b, _ := json.Marshal(s.programs) // nil if a damaged file has led to an infinite number
	return b
}

// record records the CPU time that a process of this home has used so far.
func (s *Births) record(m Machine, p id.Process, x load.Process, cpu time.Duration, now time.Time) {
	l := s.running[p]
	if l == nil {
		l = &life{}
		s.running[p] = l
	} else if cpu == l.cpu { // the process has not run, so it cannot have called execve
		l.seen = true
		return
	}
	if name := m.Program(x); name != "" && name != l.program {
		if l.program != "" { // the process has called execve: start a new count
			s.retire(l, now)
			l.before, l.next, l.guest = l.cpu, 0, false
		}
		l.program, l.kind = name, name+" < "+m.Parent(x)
	}
	l.cpu, l.seen = max(l.cpu, cpu), true
	l.left = l.cpu
}

// end adds ended processes to the history. After a period it checks those that record has not seen in it. The first ends
// of a kind correct a blind guess, so it looks for them as soon as a process is no key of present.
func (s *Births) end(m Machine, look Look, present map[id.Process]bool, now time.Time) {
	var ended []id.Process
	for p, l := range s.running {
		missed := look.Sampled && !l.seen
		_, listed := present[p]
		awaited := l.seen && !listed && l.cpu < lastLook && !s.knows(l.kind)
		if (missed || awaited) && !look.Moved[p].Away && !m.Lives(p, &l.clock) {
			ended = append(ended, p)
		}
		l.seen = l.seen && !look.Sampled
	}
	// The moving average depends on the order, and a simulation must be repeatable.
	slices.SortFunc(ended, func(a, b id.Process) int { return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.PID, b.PID)) })
	for _, p := range ended {
		s.retire(s.running[p], now)
		delete(s.running, p)
	}
}

func (s *Births) learn(name string, cpu time.Duration, now time.Time) {
	if name == "" {
		return
	}
	p := s.programs[name]
	if p == nil {
		if len(s.programs) >= mostPrograms {
			oldest := ""
			for n, x := range s.programs {
				if oldest == "" || x.Used < s.programs[oldest].Used {
					oldest = n
				}
			}
			delete(s.programs, oldest)
		}
		p = &program{}
		s.programs[name] = p
	}
	if p.since.IsZero() || now.Sub(time.Unix(p.Used, 0)) >= briefLife {
		p.since = now
	}
	p.Ends++
	p.CPU += (cpu.Seconds() - p.CPU) / float64(min(p.Ends, recentEnds))
	p.Used, s.changed = now.Unix(), true
}

// remains returns how much more CPU time a process is expected to use. For an unknown program
// it follows Harchol-Balter and Downey 1997, section 3. A process that has used CPU time t reaches
// x with probability t/x, up to one hour. So t*ln(hour/t) remains on average.
func (s *Births) remains(name string, used time.Duration) time.Duration {
	if s.knows(name) {
		return max(used, s.Whole(name)-used)
	}
	used = max(used, time.Millisecond)
	return time.Duration(float64(used) * max(1, math.Log(longLife.Seconds()/used.Seconds())))
}

const longLife = time.Hour

// unknownLife is the expected CPU time of a new process whose program is unknown.
const unknownLife = time.Second

// Whole returns how much CPU time a new process of a program is expected to use.
func (s *Births) Whole(name string) time.Duration {
	if s.knows(name) {
		return time.Duration(s.programs[name].CPU * 1e9)
	}
	return unknownLife
}

// RecordPlacement records where a new process was placed, and why.
func (s *Births) RecordPlacement(p id.Process, word string) {
	if l := s.running[p]; l != nil {
		l.word = word
	}
}

// KindOf returns the kind of a process. It has no name if the process is not known.
func (s *Births) KindOf(p id.Process) budget.Kind {
	l := s.running[p]
	if l == nil {
		return budget.Kind{}
	}
	// One that has been a guest is judged with all others, because its own stay is in their bill.
	return budget.Kind{Name: l.kind, Grown: l.cpu-l.before >= grownAfter && !l.guest}
}

// PlacementOf returns the last text of RecordPlacement for a process, or "".
func (s *Births) PlacementOf(p id.Process) string {
	if l := s.running[p]; l != nil {
		return l.word
	}
	return ""
}

// Exited records the total CPU time of a process that ends as a guest.
func (s *Births) Exited(p id.Process, cpu time.Duration) {
	if l := s.running[p]; l != nil {
		l.cpu = max(l.cpu, cpu)
	}
}

// ShortLife is the remaining CPU time below which a process is not worth a second move.
const ShortLife = 30 * time.Second

// EndsSoon returns a reason if p is expected to end within the given amount of CPU time. Otherwise
// it returns "". A process that has run much longer than others of its kind is not expected to end
// soon.
func (s *Births) EndsSoon(p id.Process, within time.Duration) string {
	l := s.running[p]
	if l == nil || !s.knows(l.kind) {
		return ""
	}
	usual, used := s.Whole(l.kind), l.cpu-l.before
	if used < usual-within || used > usual+min(within, 2*usual) {
		return ""
	}
	return fmt.Sprintf("it is nearly done: it has used %.1f s of CPU time, and others of its kind ended after %.1f s", used.Seconds(), usual.Seconds())
}

// briefLife limits the usual CPU time of a brief kind, and the time since the last one of it ended.
const briefLife = 10 * time.Second

// IsBrief reports whether p is one of a stream of short processes, such as the compilers of a build.
func (s *Births) IsBrief(p id.Process, now time.Time) bool {
	l := s.running[p]
	return l != nil && s.isBrief(l, now)
}

func (s *Births) isBrief(l *life, now time.Time) bool {
	usual := s.Whole(l.kind)
	return s.knows(l.kind) && usual < briefLife && l.cpu-l.before < 3*usual && now.Sub(time.Unix(s.programs[l.kind].Used, 0)) < briefLife
}

// streamOf returns balancer.Birth.Stream.
func (s *Births) streamOf(l *life, now time.Time) time.Duration {
	if !s.isBrief(l, now) {
		return 0
	}
	return max(now.Sub(s.programs[l.kind].since), s.Whole(l.kind))
}

// knows reports whether at least enoughEnds processes of a program or kind have ended.
func (s *Births) knows(name string) bool {
	return s.programs[name] != nil && s.programs[name].Ends >= enoughEnds
}

// retire adds the CPU time of the process's current program to the histories of that program
// and of its kind.
func (s *Births) retire(l *life, now time.Time) {
	s.learn(l.program, l.cpu-l.before, now)
	s.learn(l.kind, l.cpu-l.before, now)
	if p := s.programs[l.kind]; p != nil && l.guest {
		p.guests++
		p.talk += (l.talk - p.talk) / float64(min(p.guests, recentEnds))
	}
}

// noteTraffic records the traffic that a host has reported for a guest. It covers the time since the
// process left home.
func (l *life) noteTraffic(m Moved) {
	if cpu := l.cpu - l.left; m.Reported && cpu >= leastLife {
		l.guest, l.talk = true, m.Link.Wait(m.Traffic.per(cpu))
	}
}

// talk returns how long the ended guests of a kind have waited for home, in seconds per second
// of CPU time. It returns +Inf if none has ended.
func (s *Births) talk(kind string) float64 {
	if p := s.programs[kind]; p != nil && p.guests > 0 {
		return p.talk
	}
	return math.Inf(1)
}
