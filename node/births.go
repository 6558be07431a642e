package node

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
	"mosix/node/home"
	"mosix/node/sampler"
)

// Placement of new processes. A process starts at its home. If it is likely to compute for long, it
// is sent to a node with room as soon as the agent notices it. The estimate is the CPU time of
// earlier processes of the same program or, if there are none, what the process itself has used.

// births records how much CPU time programs use, and which new processes were considered for a
// move.
type births struct {
	path    string // file in which programs is saved
	placing atomic.Bool

	mu       sync.Mutex
	programs map[string]*program
	running  map[id.Process]*life
	tried    map[id.Process]int // how often a young process was considered
	changed  bool
	saved    time.Time
}

// program is the CPU time that ended processes of one program have used. The latest ones count
// most.
type program struct {
	Ends int     `json:"ends"`
	CPU  float64 `json:"cpu_seconds"` // average of one process
	Used int64   `json:"used_unix"`   // when the last one was recorded
}

// life is the record of a running process.
type life struct {
	program string
	before  time.Duration // CPU time before its last execve
	cpu     time.Duration // all CPU time
	clock   time.Duration // the CPU clock of the process when it was known to live
	seen    bool          // in this period
	word    string        // where it was placed, and why
}

const (
	mostPrograms = 1000
	enoughEnds   = 3  // ended processes before the average counts
	recentEnds   = 20 // the average follows about so many
	birthLooks   = 2  // how often a young process is considered
	saveEvery    = time.Minute
)

func (s *births) open(dir string) {
	s.path, s.saved = filepath.Join(dir, "programs.json"), time.Now()
	s.programs, s.running, s.tried = map[string]*program{}, map[id.Process]*life{}, map[id.Process]int{}
	if b, err := os.ReadFile(s.path); err == nil && json.Unmarshal(b, &s.programs) != nil || s.programs == nil {
		s.programs = map[string]*program{} // start without knowledge
	}
	for name, p := range s.programs {
		if p == nil {
			delete(s.programs, name)
		}
	}
}

// programOf identifies a program by its executable file and its command name, which tells scripts
// of one interpreter apart.
func programOf(pid int, command string) string {
	exe, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/exe")
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(exe, " (deleted)") + " " + command
}

// noteLocked records the CPU time that a process of this home has used so far.
func (s *births) noteLocked(p id.Process, pid int, command string, cpu time.Duration) {
	l := s.running[p]
	if l == nil {
		l = &life{}
		s.running[p] = l
	} else if cpu == l.cpu { // it has not run, so it is the same program
		l.seen = true
		return
	}
	if name := programOf(pid, command); name != "" && name != l.program {
		if l.program != "" { // it has called execve: count from here
			s.learnLocked(l.program, l.cpu-l.before)
			l.before = l.cpu
			delete(s.tried, p)
		}
		l.program = name
	}
	l.cpu, l.seen = max(l.cpu, cpu), true
}

// lives reports whether p has not ended. A process that has not run since the last call still lives.
func (l *life) lives(p id.Process) bool {
	clock, err := kern.UsedTime(int(p.PID))
	if err != nil || clock != l.clock && !home.IsAlive(p) {
		return false
	}
	l.clock = clock
	return true
}

// endLocked learns from processes that have ended: they were not noted since the last call.
// Processes in away still run on other nodes.
func (s *births) endLocked(away map[id.Process]bool) {
	for p, l := range s.running {
		if gone := !l.seen && !away[p]; gone && !l.lives(p) {
			s.learnLocked(l.program, l.cpu-l.before)
			delete(s.running, p)
		}
		l.seen = false
	}
	for p := range s.tried {
		if s.running[p] == nil {
			delete(s.tried, p)
		}
	}
	if s.changed && time.Since(s.saved) > saveEvery {
		s.saved, s.changed = time.Now(), false
		if b, err := json.Marshal(s.programs); err == nil {
			_ = replaceFile(s.path, b) // after a failure the history is learned again
		}
	}
}

func (s *births) learnLocked(name string, cpu time.Duration) {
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
	p.Ends++
	p.CPU += (cpu.Seconds() - p.CPU) / float64(min(p.Ends, recentEnds))
	p.Used, s.changed = time.Now().Unix(), true
}

// remainsLocked returns how much more CPU time a process is expected to use. If its program is
// unknown: of the processes that have used a, the share a/x uses x or more (Harchol-Balter and
// Downey 1997, section 3), up to an hour. So a ln(hour/a) remain on average.
func (s *births) remainsLocked(name string, used time.Duration) time.Duration {
	if p := s.programs[name]; p != nil && p.Ends >= enoughEnds {
		return max(used, time.Duration(p.CPU*1e9)-used)
	}
	used = max(used, time.Millisecond)
	return time.Duration(float64(used) * max(1, math.Log(longLife.Seconds()/used.Seconds())))
}

const longLife = time.Hour

// unknownLife is the expected CPU time of a new process whose program is unknown.
const unknownLife = time.Second

// wholeLocked returns how much CPU time a new process of a program is expected to use.
func (s *births) wholeLocked(name string) time.Duration {
	if p := s.programs[name]; p != nil && p.Ends >= enoughEnds {
		return time.Duration(p.CPU * 1e9)
	}
	return unknownLife
}

// young is a process that has just begun, and what is expected of it.
type young struct {
	process id.Process
	sampler.Process
	birth balancer.Birth
}

// placeNew looks for nodes for processes that have started since the last period, and learns from
// those that have ended.
func (b *balance) placeNew(v balancer.View) {
	n := b.n
	away := map[id.Process]bool{}
	// all CPU time if the process is away, otherwise the part used away
	used := map[id.Process]time.Duration{}
	guests := map[int]bool{}
	for _, s := range n.home.All() {
		used[s.Process] = s.Used
		if s.Where != "" {
			away[s.Process], used[s.Process] = true, s.CPU
		}
	}
	n.mu.Lock()
	stay := n.own.Stay
	n.mu.Unlock()
	for _, t := range n.host.Guests() {
		guests[t.Guest.PID] = true
	}
	b.mu.Lock()
	old, fresh, costs := b.snap.Processes, b.snap.Young, b.agent.Costs()
	b.mu.Unlock()
	s := &b.births
	s.mu.Lock()
	defer s.mu.Unlock()
	_, places := b.policy.(balancer.Placer)
	places = places && !stay && !s.placing.Load() // if not, they are considered in the next period
	var due []young
	for _, x := range slices.Concat(old, fresh) {
		if guests[x.PID] {
			continue
		}
		p := id.Process{Home: n.name, PID: id.HomePID(x.PID), Start: x.Start}
		if away[p] {
			continue
		}
		if s.noteLocked(p, x.PID, x.Command, x.CPU+used[p]); !x.Young || s.tried[p] >= birthLooks || !places {
			continue
		}
		s.tried[p]++
		l := s.running[p]
		life := s.remainsLocked(l.program, l.cpu-l.before)
		due = append(due, young{p, x, balancer.Birth{Life: life, Bytes: x.RSS, Cost: birthFactor * costs.Of(x.RSS)}})
	}
	for p := range away {
		if l := s.running[p]; l != nil {
			l.cpu = max(l.cpu, used[p])
		}
	}
	s.endLocked(away)
	if len(due) == 0 {
		return
	}
	s.placing.Store(true)
	n.spawn(func() {
		defer s.placing.Store(false)
		b.placeAll(v, due)
	})
}

// birthFactor is how many times its cost a move of a new process must save, since its CPU time is a
// guess.
const birthFactor = 3

// placeAll asks the policy where each young process should run, one after the other, and starts the
// moves.
func (b *balance) placeAll(v balancer.View, due []young) {
	n := b.n
	one := v.Self.Capacity().Of(1)
	for _, y := range due {
		v.Self.Now = max(0, v.Self.Now-v.Self.Capacity().Of(y.ReadyTasks))
	}
	for _, y := range due {
		if b.isBusy(y.process) {
			v.Self.Now += one
			continue
		}
		atHome := func(why string) {
			b.births.recordPlacement(y.process, "at home: "+why)
			b.began(y.process, y.Age)
			v.Self.Now += one
		}
		if why := b.stays(&y, &v); why != "" {
			n.log.Debug("a new process stays at home", "process", y.process, "why", why)
			atHome(why)
			continue
		}
		ctx, cancel := context.WithTimeout(n.ctx, birthTime)
		to, o, why := b.place(ctx, v, y.process, y.birth)
		cancel()
		if n.log.Debug("the policy has placed a new process", "process", y.process, "to", to, "why", why); to == "" {
			atHome(why)
			continue
		}
		b.births.recordPlacement(y.process, fmt.Sprintf("sent to %s: %s", to, why))
		m := balancer.Move{Process: y.process, To: to, Offer: o, Reason: "it has just started: " + why}
		n.logDecision(m, n.inputs(v))
		x := b.start(m)
		n.spawn(func() { b.act(n.ctx, m, x) })
	}
}

// began adds a process that started here some time ago to the present load. The next measurements
// include it.
func (b *balance) began(p id.Process, ago time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.agent.Began(p, now()-ago)
}

// recordPlacement records where a new process was placed, and why.
func (s *births) recordPlacement(p id.Process, word string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.running[p]; l != nil {
		l.word = word
	}
}

// placementOf returns the last text of recordPlacement for a process, or "".
func (s *births) placementOf(p id.Process) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.running[p]; l != nil {
		return l.word
	}
	return ""
}

// birthTime limits the search for a node for one new process.
const birthTime = 5 * time.Second

// isBusy reports whether a young process is moving already, or is locked.
func (b *balance) isBusy(p id.Process) bool {
	s, _ := b.n.home.State(p)
	return s.Where != "" || s.Moving || s.Pinned || time.Now().Before(s.LockedUntil) || b.isLeaving(p)
}

// stays returns the reason why a young process stays at home, or "". It fills in y.birth.
func (b *balance) stays(y *young, v *balancer.View) string {
	n := b.n
	var why string
	if y.birth.Barred, why = n.barred(v, y.process, y.Command); why != "" {
		return why
	}
	if calls, bytes, err := readIO(y.PID); err == nil && y.CPU > 0 {
		if y.birth.Talk = waitFor(calls, bytes, b.anyPrice()) / float64(y.CPU); y.birth.Talk > talkMost {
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
// reserved room for it.
func (b *balance) place(ctx context.Context, v balancer.View, p id.Process, birth balancer.Birth) (to id.Node, o balancer.Offer, why string) {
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
	}
}
