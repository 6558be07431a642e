package node

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/wire"
	"mosix/node/home"
	"mosix/node/sampler"
)

// History of the CPU time of programs. Each program has one overall history, and one history for
// each command name of its parents. For example, the workers of a pool and a short script can both
// be python3.

// births records how much CPU time programs use, and which new processes were considered for a
// move.
type births struct {
	path string // file in which the map programs is saved

	mu       sync.Mutex
	programs map[string]*program
	running  map[id.Process]*life
	changed  bool
	saved    time.Time
}

// program is the CPU time history of the ended processes of one program. Recent processes have the
// most weight.
type program struct {
	Ends int     `json:"ends"`
	CPU  float64 `json:"cpu_seconds"` // average CPU time per process
	Used int64   `json:"used_unix"`   // when the last process was recorded

	// The fields below are not saved, because they depend on the network and on the hosts' caches.
	guests int     // processes that have reported their traffic as guests
	talk   float64 // their average of life.talk
}

// life is the record of a running process.
type life struct {
	program string
	kind    string        // the program, with the name of its parent
	next    time.Duration // CPU time at which it is next considered for placement
	before  time.Duration // CPU time before its last execve
	cpu     time.Duration // total CPU time, at home and away
	left    time.Duration // value of cpu when it was last seen at home
	clock   time.Duration // its CPU clock at the last call of life.lives
	back    bool          // it came home for a system call and was considered again
	seen    bool          // noteLocked saw it in this period
	word    string        // where it was placed, and why
	guest   bool          // a host has reported its traffic
	talk    float64       // how long it has waited for home, in seconds per second of CPU time
}

const (
	mostPrograms = 1000
	enoughEnds   = 3  // ended processes needed before the average is used
	recentEnds   = 20 // approximate window of the moving average, in processes
	saveEvery    = time.Minute
)

func (s *births) open(dir string) {
	s.path, s.saved = filepath.Join(dir, "programs.json"), time.Now()
	s.programs, s.running = map[string]*program{}, map[id.Process]*life{}
	if b, err := os.ReadFile(s.path); err == nil && json.Unmarshal(b, &s.programs) != nil || s.programs == nil {
		s.programs = map[string]*program{} // start with an empty history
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
func (s *births) noteLocked(p id.Process, x sampler.Process, cpu time.Duration) {
	l := s.running[p]
	if l == nil {
		l = &life{}
		s.running[p] = l
	} else if cpu == l.cpu { // the process has not run, so it cannot have called execve
		l.seen = true
		return
	}
	if name := programOf(x.PID, x.Command); name != "" && name != l.program {
		if l.program != "" { // the process has called execve: start a new count
			s.retireLocked(l)
			l.before, l.next, l.guest = l.cpu, 0, false
		}
		parent, _ := procfs.Default.Comm(x.PPID)
		l.program, l.kind = name, name+" < "+parent
	}
	l.cpu, l.seen = max(l.cpu, cpu), true
	l.left = l.cpu
}

// lives reports whether p is still alive. It skips the check in /proc if the CPU clock of p is
// unchanged since the last call.
func (l *life) lives(p id.Process) bool {
	clock, err := kern.UsedTime(int(p.PID))
	if err != nil || clock != l.clock && !home.IsAlive(p) {
		return false
	}
	l.clock = clock
	return true
}

// endLocked adds ended processes to the history, and saves the history at most every saveEvery. It
// checks only processes that noteLocked has not seen since the last call. Processes in away still
// run on other nodes.
func (s *births) endLocked(away map[id.Process]bool) {
	for p, l := range s.running {
		if gone := !l.seen && !away[p]; gone && !l.lives(p) {
			s.retireLocked(l)
			delete(s.running, p)
		}
		l.seen = false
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

// remainsLocked returns how much more CPU time a process is expected to use. For an unknown program
// it follows Harchol-Balter and Downey 1997, section 3. A process that has used CPU time t reaches
// x with probability t/x, up to one hour. So t*ln(hour/t) remains on average.
func (s *births) remainsLocked(name string, used time.Duration) time.Duration {
	if s.knowsLocked(name) {
		return max(used, s.wholeLocked(name)-used)
	}
	used = max(used, time.Millisecond)
	return time.Duration(float64(used) * max(1, math.Log(longLife.Seconds()/used.Seconds())))
}

const longLife = time.Hour

// unknownLife is the expected CPU time of a new process whose program is unknown.
const unknownLife = time.Second

// wholeLocked returns how much CPU time a new process of a program is expected to use.
func (s *births) wholeLocked(name string) time.Duration {
	if s.knowsLocked(name) {
		return time.Duration(s.programs[name].CPU * 1e9)
	}
	return unknownLife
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

// exited records the total CPU time of a process that ends as a guest. away is its CPU time on
// other nodes.
func (s *births) exited(p id.Process, away time.Duration) {
	here, _ := kern.UsedTime(int(p.PID))
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.running[p]; l != nil {
		l.cpu = max(l.cpu, here+away)
	}
}

// shortLife is the remaining CPU time below which a process is not worth a second move.
const shortLife = 30 * time.Second

// endsSoon returns a reason if p is expected to end within the given amount of CPU time. Otherwise
// it returns "". A process that has run much longer than others of its kind is not expected to end
// soon.
func (s *births) endsSoon(p id.Process, within time.Duration) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.running[p]
	if l == nil || !s.knowsLocked(l.kind) {
		return ""
	}
	usual, used := s.wholeLocked(l.kind), l.cpu-l.before
	if used < usual-within || used > usual+min(within, 2*usual) {
		return ""
	}
	return fmt.Sprintf("it is nearly done: it has used %.1f s of CPU time, and others of its kind ended after %.1f s", used.Seconds(), usual.Seconds())
}

// briefLife limits the usual CPU time of a brief kind, and the time since the last one of it ended.
const briefLife = 10 * time.Second

// isBrief reports whether p is one of a stream of short processes, such as the compilers of a build.
func (s *births) isBrief(p id.Process) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.running[p]
	return l != nil && s.isBriefLocked(l)
}

func (s *births) isBriefLocked(l *life) bool {
	usual := s.wholeLocked(l.kind)
	return s.knowsLocked(l.kind) && usual < briefLife && l.cpu-l.before < 3*usual && time.Since(time.Unix(s.programs[l.kind].Used, 0)) < briefLife
}

// knowsLocked reports whether at least enoughEnds processes of a program or kind have ended.
func (s *births) knowsLocked(name string) bool {
	return s.programs[name] != nil && s.programs[name].Ends >= enoughEnds
}

// retireLocked adds the CPU time of the process's current program to the histories of that program
// and of its kind.
func (s *births) retireLocked(l *life) {
	s.learnLocked(l.program, l.cpu-l.before)
	s.learnLocked(l.kind, l.cpu-l.before)
	if p := s.programs[l.kind]; p != nil && l.guest {
		p.guests++
		p.talk += (l.talk - p.talk) / float64(min(p.guests, recentEnds))
	}
}

// noteTraffic records the traffic that a host has reported for a guest. It covers the time since the
// process left home.
func (l *life) noteTraffic(t wire.TrafficBody) {
	if cpu := l.cpu - l.left; t.Price > 0 && cpu >= leastLife {
		l.guest, l.talk = true, (waitFor(t.Calls, t.Bytes, time.Duration(t.Price))+float64(t.Births)*float64(birthCost))/float64(cpu)
	}
}

// talkLocked returns how long the ended guests of a kind have waited for home, in seconds per second
// of CPU time. It returns +Inf if none has ended.
func (s *births) talkLocked(kind string) float64 {
	if p := s.programs[kind]; p != nil && p.guests > 0 {
		return p.talk
	}
	return math.Inf(1)
}
