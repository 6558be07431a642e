package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/budget"
	"mosix/internal/id"
)

// Values of Office.Job.
const (
	QuietJob = "quiet" // programs without output
	LogJob   = "log"   // programs that write a line to a file after each task
	QueueJob = "queue" // the same, started by Office.Queue
	PoolJob  = "pool"  // workers that exchange tasks and results under two locks, as in Python's Pool
)

// Office describes one home whose endless workers spread over idle hosts. Its moves, copies and calls share the
// links, and need CPU time of the agents.
type Office struct {
	Nodes          int             // including home, which is the first
	HomeCPUs, CPUs int             // of home, and of each host
	Links          []balancer.Link // see Config.Links
	// AgentCPUs, if positive, is the number of separate processors that all agents share. Otherwise each agent
	// takes its CPU time from the workers of its node.
	AgentCPUs float64

	Job     string
	Workers int           // 0: one for each processor
	Memory  float64       // bytes that a worker fills in its first second of work
	Rewrite time.Duration // work in which it writes them again
	Task    time.Duration // mean work of a task
	Protect bool
	Queue   Queue // for QueueJob

	Duration time.Duration
	Seed     uint64
}

// Queue decides how many jobs of a QueueJob run.
type Queue interface {
	// Survey reports the nodes, home first, and the number of jobs on each. So many are leaving home.
	Survey(nodes []balancer.Node, jobs []int, leaving int, now time.Time)
	// Left reports the duration of a move from home.
	Left(took time.Duration)
	// Limit returns how many jobs may run.
	Limit(now time.Time) int
}

// OfficeResult has the means of the second half of a run, and the moves of the whole run.
type OfficeResult struct {
	Seed         uint64  `json:"seed"`
	Cores        int     `json:"cores"` // the most that the workers could use
	WorkingCores float64 `json:"working_cores"`
	Away         int     `json:"away"`          // guests at the end
	LinkIn       float64 `json:"link_in_share"` // of home's link, from 0 to 1
	LinkOut      float64 `json:"link_out_share"`
	AgentCores   float64 `json:"home_agent_cores"`
	Moves        int     `json:"moves"`
	FailedMoves  int     `json:"failed_moves"`
}

// office is the state of one run. Its cluster carries gossip and offers, and has no jobs.
type office struct {
	Office
	c       *cluster
	desks   []*desk
	home    *desk
	workers []*worker

	moves  budget.Moves
	copies budget.Copies
	book   budget.Book
	billed float64 // home.spent at the last Book.Close
	// bandwidth is that of home's link, as its agent has measured it.
	bandwidth float64

	births         *agent.Births
	placing        bool // placeAll is under way
	alert          bool // home was full in the last period, so it watches for new processes
	largeMove      bool // a move has the turn of large moves
	tasks, results semaphore
	result         OfficeResult
}

func (f Office) cores() int { return f.HomeCPUs + (f.Nodes-1)*f.CPUs }

func (f Office) check() error {
	const mostNodes, mostCPUs, mostWorkers, mostMemory = 1000, 1024, 20000, 1 << 40
	switch {
	case !slices.Contains([]string{QuietJob, LogJob, QueueJob, PoolJob}, f.Job):
		return fmt.Errorf("job %q is not known: want quiet, log, queue or pool", f.Job)
	case f.Job == QueueJob && f.Queue == nil:
		return fmt.Errorf("job %q needs a Queue", f.Job)
	case min(f.Nodes, f.HomeCPUs, f.CPUs) < 1, f.Nodes > mostNodes, max(f.HomeCPUs, f.CPUs) > mostCPUs:
		return fmt.Errorf("%d nodes with %d and %d processors: want 1 to %d nodes with 1 to %d", f.Nodes, f.HomeCPUs, f.CPUs, mostNodes, mostCPUs)
	case f.Workers < 1, f.Workers > mostWorkers:
		return fmt.Errorf("%d workers: want 1 to %d", f.Workers, mostWorkers)
	case len(f.Links) == 0:
		return fmt.Errorf("no links: want %s", LinkNames)
	case !(f.Memory >= 0 && f.Memory <= mostMemory):
		return fmt.Errorf("a memory of %g bytes: want 0 to 1TiB", f.Memory)
	case !(f.AgentCPUs == 0 || f.AgentCPUs >= 0.01):
		return fmt.Errorf("%g processors for the agents: want 0, or at least 0.01", f.AgentCPUs)
	case min(f.Task, f.Rewrite, f.Duration) < time.Millisecond, max(f.Task, f.Duration) > 24*time.Hour:
		return fmt.Errorf("task %v, rewrite %v, duration %v: want 1ms to 24h", f.Task, f.Rewrite, f.Duration)
	}
	return nil
}

// RunOffice simulates an office with the default policy.
func RunOffice(f Office) (OfficeResult, error) {
	if f.Workers == 0 {
		f.Workers = f.cores()
	}
	o, err := newOffice(f)
	if err != nil {
		return OfficeResult{}, err
	}
	o.runFor(acquainted * o.c.conf.Period)
	o.startWorkers()
	half := f.Duration / 2
	o.runFor(half)
	work, in, out, spent := o.work(), o.home.in.used, o.home.out.used, o.home.spent
	o.runFor(half)
	r := o.result
	r.Seed, r.Cores, r.Away = f.Seed, min(f.cores(), f.Workers), o.away()
	r.WorkingCores = (o.work() - work) / half.Seconds()
	r.LinkIn = (o.home.in.used - in) / half.Seconds()
	r.LinkOut = (o.home.out.used - out) / half.Seconds()
	r.AgentCores = (o.home.spent - spent) / half.Seconds()
	return r, nil
}

func newOffice(f Office) (*office, error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	const plenty = 1 << 50 // bytes of a node
	cpus := slices.Repeat([]float64{float64(f.CPUs)}, f.Nodes)
	cpus[0] = float64(f.HomeCPUs)
	conf, err := Config{Nodes: f.Nodes, CPUs: cpus, RAM: []uint64{plenty}, Links: f.Links, Bandwidth: math.MaxFloat64, Latency: time.Nanosecond,
		Protect: f.Protect, Policy: "default", Seed: f.Seed}.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &cluster{conf: conf, rng: rand.New(rand.NewPCG(f.Seed, 1)), byName: map[id.Node]*node{}}
	c.tally.init(&c.conf)
	for i := range f.Nodes {
		c.addNode(conf.capacity(i))
	}
	c.connect()
	o := &office{Office: f, c: c}
	shared := newServer(&c.loop, f.AgentCPUs)
	for _, n := range c.nodes {
		c.install(n)
		d := o.newDesk(n)
		if f.AgentCPUs > 0 {
			d.agentCPUs = shared
		}
		o.desks = append(o.desks, d)
		c.after(time.Duration(c.rng.Float64()*float64(conf.Period)), func() {
			o.every(conf.Period, func() { o.period(d) })
		})
	}
	o.home = o.desks[0]
	o.births = agent.NewBirths(o.home.name, nil, time.Time{})
	o.every(quickLook, func() { o.lookForYoung(false) })
	o.every(turnLook, o.grantCopy)
	return o, nil
}

func (o *office) runFor(d time.Duration) {
	over := false
	o.c.after(d, func() { over = true })
	for !over {
		o.c.step()
	}
}

// every calls do now, and then at intervals of about d.
func (o *office) every(d time.Duration, do func()) {
	do()
	o.c.after(time.Duration((0.95+0.1*o.c.rng.Float64())*float64(d)), func() { o.every(d, do) })
}

func (o *office) date() time.Time { return time.Unix(0, int64(o.c.now)) }

func (o *office) away() int { return len(o.workers) - len(o.home.workers) }

// work returns the CPU seconds of all workers.
func (o *office) work() (sum float64) {
	for _, w := range o.workers {
		sum += w.done()
	}
	return sum
}

func (o *office) startWorkers() {
	const surveyEvery, limitEvery = 500 * time.Millisecond, 10 * time.Millisecond
	if o.Job != QueueJob {
		o.startUpTo(o.Workers)
		return
	}
	o.every(surveyEvery, func() {
		var nodes []balancer.Node
		var jobs []int
		for _, d := range o.desks {
			nodes = append(nodes, d.agent.Self("", o.c.now))
			jobs = append(jobs, len(d.workers))
		}
		leaving := 0
		for _, w := range o.home.workers {
			if w.moving {
				leaving++
			}
		}
		o.Queue.Survey(nodes, jobs, leaving, o.date())
	})
	o.every(limitEvery, func() { o.startUpTo(min(o.Queue.Limit(o.date()), o.Workers)) })
}
