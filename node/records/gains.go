package records

import (
	"fmt"
	"os"
	"sync"
	"time"

	"mosix/balancer/load"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/gains"
	"mosix/node/history"
)

// earnings counts the CPU time that this node borrows and lends, and the waiting time that it saves.
type earnings struct {
	mu      sync.Mutex
	book    gains.Book
	changed bool     // book has changed since it was saved
	started api.Gain // the sum since this agent started
	home    gains.Home
	hosts   map[id.Node]Pace
	away    map[id.Process]*borrower
	stays   []stay                // the latest ones, oldest first
	agent   time.Duration         // CPU time of this agent at the last sample
	used    map[int]time.Duration // the same for the busy processes at home, by PID
	surplus float64               // CPU seconds that these have got above their share
	moved   bool                  // a move has ended since the last sample
}

// Pace has the fields Speed and Crowd of a gains.Stretch, for one host.
type Pace struct{ Speed, Crowd float64 }

// borrower is a process of this home that is away.
type borrower struct {
	user    string
	host    id.Node
	threads int
	ready   float64 // see gains.Stretch.Ready
	heard   time.Time
	gain    api.Gain // of this stay
}

func (e *earnings) addLocked(user string, node id.Node, g api.Gain) {
	if g != (api.Gain{}) {
		e.book.Add(time.Now(), user, node, g)
		e.started, e.changed = e.started.Plus(g), true
	}
}

// creditLocked adds a gain of a process that is away.
func (e *earnings) creditLocked(b *borrower, g api.Gain) {
	b.gain = b.gain.Plus(g)
	e.addLocked(b.user, b.host, g)
}

// homeLocked returns the state of this node for an estimate.
func (e *earnings) homeLocked() gains.Home {
	h := e.home
	for _, b := range e.away {
		h.Away += b.ready
	}
	return h
}

// Lent counts CPU time of a guest. This node does not know the names of other nodes' users.
func (e *earnings) Lent(home id.Node, uid uint32, cpu time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.addLocked(fmt.Sprintf("%d@%s", uid, home), home, api.Gain{LentCPUSeconds: cpu.Seconds()})
}

// left begins to count for a process that is away.
func (e *earnings) left(s history.Stay) {
	b := &borrower{user: control.UserName(s.UID), host: s.Host, heard: time.Now()}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.away[s.Process] = b
}

// returned stops counting for a process that has come home or ended. It returns the gain of its stay.
func (e *earnings) returned(p id.Process) (g api.Gain) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if b := e.away[p]; b != nil {
		g = b.gain
	}
	delete(e.away, p)
	return g
}

func (e *earnings) isAway(p id.Process) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.away[p] != nil
}

// worked counts the work of a process on its host.
func (e *earnings) worked(s history.Stay, w history.Work) {
	st, _ := procfs.Default.Stat(int(s.Process.PID)) // the shadow has as many threads as the guest
	e.mu.Lock()
	defer e.mu.Unlock()
	b := e.away[s.Process]
	if b == nil {
		return
	}
	pace, known := e.hosts[s.Host]
	if !known {
		pace = Pace{Speed: 1, Crowd: 1}
	}
	b.threads = max(b.threads, st.Threads)
	x := gains.Stretch{Seconds: w.Span.Seconds(), CPU: w.CPU.Seconds(), Threads: b.threads, Speed: pace.Speed, Crowd: pace.Crowd, Talk: w.Talk}
	b.ready, b.heard = x.Ready(), time.Now()
	e.creditLocked(b, e.homeLocked().Work(x))
}

// paid counts the cost of a move, also of one that has failed.
func (e *earnings) paid(p id.Process, uid uint32, m api.Move) {
	user, host := control.UserName(uid), m.To
	if host == m.Home {
		host = m.From
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.moved = true
	if cost, b := e.homeLocked().Pause(m.FreezeMS/1000), e.away[p]; b != nil {
		e.creditLocked(b, cost)
	} else {
		e.addLocked(user, host, cost)
	}
}

// wasted counts cpu seconds of work that were lost with the host of p, and the wait for that host.
func (e *earnings) wasted(p id.Process, cpu float64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if b := e.away[p]; b != nil {
		e.creditLocked(b, e.homeLocked().Repeat(cpu, b.ready*time.Since(b.heard).Seconds()))
	}
}

// Sample notes the state of the nodes. own lists the busy processes that are no guests. If these got
// less than their share of CPU time, the agent has taken it, as far as the agent has used any. The
// processes that are away share that cost.
func (e *earnings) Sample(h gains.Home, hosts map[id.Node]Pace, own []load.Process) {
	agent, _ := kern.UsedTime(os.Getpid()) // cannot fail for the own process
	e.mu.Lock()
	defer e.mu.Unlock()
	e.home, e.hosts = h, hosts
	h = e.homeLocked()
	missing, used := -e.surplus, map[int]time.Duration{}
	for _, p := range own {
		if before, ok := e.used[p.PID]; ok && p.CPU >= before {
			missing += h.Share(p.ReadyLast.Seconds()) - (p.CPU - before).Seconds()
		}
		used[p.PID] = p.CPU
	}
	taken := min(missing, (agent - e.agent).Seconds())
	for _, b := range e.away {
		if b.ready > 0 && taken > 0 {
			e.creditLocked(b, h.Overhead(taken*b.ready/h.Away, e.moved))
		}
	}
	e.agent, e.moved, e.used, e.surplus = agent, false, used, min(max(-missing, 0), mostSurplus*h.CPUs)
}

// mostSurplus limits earnings.surplus, in seconds for each processor. It is the period of a CPU quota.
const mostSurplus = 0.1

// Gains returns what mosix was worth to this node, which has the given name.
func (e *earnings) Gains(node id.Node) api.Gains {
	e.mu.Lock()
	defer e.mu.Unlock()
	g := e.book.Report(time.Now())
	g.Node = node
	return g
}

// SinceStart returns the gain since this agent started.
func (e *earnings) SinceStart() api.Gain {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.started
}
