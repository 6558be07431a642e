package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/load"
	"mosix/gossip"
	"mosix/internal/id"
)

// cluster is the state of one simulation run.
type cluster struct {
	loop
	conf   Config
	rng    *rand.Rand // general random source; jobs are drawn from arrivals instead
	nodes  []*node
	byName map[id.Node]*node
	driver driver

	arrivals *arrivals
	began    time.Duration // when the workers were started
	started  int
	open     int // number of measured jobs that have not ended
	sides    int // number of scheduled Cut faults; see node.side

	entries []gossip.Entry  // buffer that cluster.others reuses
	known   []balancer.Node // buffer for the result of cluster.others
	tally   tally
}

// driver decides where jobs run. It is either agents or one of the Yardsticks.
type driver interface {
	// begin is called once, before the first job.
	begin(c *cluster)
	// place chooses the node for a new job, and starts it there.
	place(c *cluster, j *job)
	// idle is called when the last job of a node has ended or left.
	idle(c *cluster, n *node)
	// gone is called when a job has ended on a node.
	gone(n *node, j *job)
}

// node is a simulated node with its agent.
type node struct {
	station
	i      int
	name   id.Node
	booked int    // number of incoming jobs; only yardsticks use it
	memory uint64 // bytes used by the jobs on this node

	agent   *agent.Agent
	sampled time.Duration
	gossip  *gossip.Machine
	policy  balancer.Policy
	rng     *rand.Rand
	history history
	links   agent.Links // nil without Config.Links
	nursery *nursery    // nil without Config.Births

	roster  *roster
	skew    time.Duration // offset of its clock from the simulated time
	site    int
	side    int     // network partition of the node; 0 without a Cut fault
	slow    float64 // factor by which its links are slower; usually 1
	down    bool
	dead    bool // it is down, and other nodes know it
	boots   int  // number of crashes
	present bool // its owner is at the machine
}

// clock returns the time of the node's clock.
func (n *node) clock() time.Duration { return n.loop.now + n.skew }

// Run runs a simulation.
func Run(conf Config) (Result, error) {
	c, err := play(conf, agents{})
	if err != nil {
		return Result{}, err
	}
	return c.tally.result(c), nil
}

// Story holds the events of a simulation.
type Story struct {
	Ended []Ended // the measured jobs, in the order in which they ended
	Loads []Point // the loads, sampled once per period
}

// Tell runs a simulation, and also returns its events.
func Tell(conf Config) (Result, Story, error) {
	c, err := play(conf, agents{})
	if err != nil {
		return Result{}, Story{}, err
	}
	return c.tally.result(c), Story{c.tally.ends, c.tally.points}, nil
}

// play runs a simulation. d drives all policies but the yardsticks.
func play(conf Config, d driver) (*cluster, error) {
	conf, err := conf.withDefaults()
	if err != nil {
		return nil, err
	}
	c := &cluster{conf: conf, rng: rand.New(rand.NewPCG(conf.Seed, 1)), byName: map[id.Node]*node{}}
	c.arrivals = newArrivals(&c.conf)
	c.tally.init(&c.conf)
	switch conf.Policy {
	case "fluid":
		c.driver = fluid{}
		c.addNode(load.Capacity{CPUs: conf.power(), Speed: 1})
	case "jsq":
		c.driver = &placer{}
	case "oracle":
		c.driver = &placer{steals: true}
	default:
		c.driver = d
	}
	if len(c.nodes) == 0 {
		for i := range conf.Nodes {
			c.addNode(conf.capacity(i))
		}
	}
	c.connect()
	c.trouble()
	c.driver.begin(c)
	c.open = c.conf.Jobs
	switch {
	case len(conf.Trace) > 0:
		for k, w := range conf.Trace {
			c.at(w.At, func() {
				j := &job{n: k, homeIndex: w.Home, work: w.Work, left: w.Work, bytes: w.Bytes}
				if k < len(conf.Phases) && len(conf.Phases[k]) > 0 {
					j.phases, j.work, j.left = conf.Phases[k], conf.Phases[k][0].Work, conf.Phases[k][0].Work
				}
				c.start(j)
			})
		}
	case conf.Workers > 0:
		c.after(acquainted*conf.Period, c.startWorkers)
	case conf.Batch:
		for k, i := range c.rng.Perm(conf.Jobs) {
			c.start(c.arrivals.draw(k, i%len(c.nodes)))
		}
	default:
		c.after(c.arrivals.gap(), c.arrive)
	}
	c.after(c.conf.Period, c.observe)
	for c.open > 0 && c.step() {
	}
	return c, nil
}

// connect makes the nodes members of one cluster.
func (c *cluster) connect() {
	shared := &roster{c: c}
	for i, n := range c.nodes {
		n.roster, n.slow, n.site = shared, 1, i*max(1, c.conf.Sites)/len(c.nodes)
	}
	shared.change()
}

func (c *cluster) addNode(capacity load.Capacity) {
	i := len(c.nodes)
	n := &node{i: i, name: id.Node(fmt.Sprintf("n%d", i+1))}
	// Yardsticks keep this placeholder; agents.begin replaces it.
	n.agent = agent.New(n.name, balancer.None{})
	n.station = station{loop: &c.loop, capacity: capacity, lags: c.conf.Calls > 0 || len(c.conf.Phases) > 0 || c.conf.Protect}
	n.ended = func(j *job) { c.ended(n, j) }
	c.nodes = append(c.nodes, n)
	c.byName[n.name] = n
}

// arrive starts a job, and schedules the next. Arrivals continue after the last measured job has
// started, so the load stays the same until all measured jobs have ended.
func (c *cluster) arrive() {
	c.start(c.arrivals.draw(c.started, c.arrivals.home()))
	c.after(c.arrivals.gap(), c.arrive)
}

func (c *cluster) start(j *job) {
	c.started++
	j.born = c.now
	for i := range c.nodes { // if the home is down, the user takes the next node
		if j.home = c.nodes[(min(j.homeIndex, len(c.nodes)-1)+i)%len(c.nodes)]; !j.home.down {
			break
		}
	}
	j.boots = j.home.boots
	j.id = id.Process{Home: j.home.name, PID: id.HomePID(j.n + 100), Start: uint64(j.n)}
	if j.home.down {
		c.lose(j)
		return
	}
	c.driver.place(c, j)
}

// run starts or continues a job on n.
func (c *cluster) run(j *job, n *node) {
	j.at, j.arrived, j.waits, j.talk = n, c.now, c.waitsOn(n, j), agent.Talk{}
	n.memory += j.bytes
	n.add(j)
}

// halt removes a job from its node, and returns that node.
func (c *cluster) halt(j *job) *node {
	n := j.at
	n.remove(j)
	n.memory -= j.bytes
	j.waited += c.now - j.arrived
	j.at = nil
	return n
}

func (c *cluster) ended(n *node, j *job) {
	if c.nextTask(n, j) || c.nextPhase(n, j) {
		return
	}
	n.memory -= j.bytes
	j.at = nil
	c.driver.gone(n, j)
	c.finish(n, j)
	if len(n.jobs) == 0 {
		c.driver.idle(c, n)
	}
}

// finish reports to a job's home that the job has ended on n. If the home is unreachable, finish
// retries later.
func (c *cluster) finish(n *node, j *job) {
	switch {
	case j.orphaned() || n.down && n != j.home:
		c.lose(j)
	case !c.reach(n, j.home):
		c.after(unheard, func() { c.finish(n, j) })
	default:
		j.home.history.n++
		j.home.history.sum += j.work
		if j.n < c.conf.Jobs {
			c.open--
		}
		c.tally.end(c, j)
		if c.conf.Workers > 0 {
			c.startChild()
		}
	}
}

// move stops a job for the duration of the move, and then continues it on the target. If the target
// is unreachable at that time, the job continues on its source.
func (c *cluster) move(j *job, to *node, done func(arrived bool)) {
	cost := c.cost(j.at, to, j.bytes)
	from := c.halt(j)
	c.after(cost, func() {
		switch {
		case j.orphaned():
			c.lose(j)
			done(false)
		case c.reach(from, to):
			j.moves++
			c.account(j, from, to, cost)
			j.gone = append(j.gone, departure{from, c.now - cost})
			if from.site != to.site {
				c.tally.abroad++
			}
			c.run(j, to)
			done(true)
		case from.down:
			c.lose(j)
			done(false)
		default:
			c.run(j, from)
			done(false)
		}
	})
	if len(from.jobs) == 0 {
		c.driver.idle(c, from)
	}
}

// startAt starts a job on n. If n is not its home, this takes some time.
func (c *cluster) startAt(j *job, n *node, done func()) {
	if n == j.home {
		c.run(j, n)
		if done != nil {
			done()
		}
		return
	}
	j.remote = true
	c.after(c.remoteStart(j.home, n), func() {
		switch {
		case j.orphaned():
			c.lose(j)
		case c.reach(j.home, n):
			c.run(j, n)
		default:
			j.remote = false
			c.run(j, j.home)
		}
		if done != nil {
			done()
		}
	})
}

// observe measures the loads once per period.
func (c *cluster) observe() {
	c.tally.look(c)
	if c.conf.Progress != nil {
		c.conf.Progress(c.conf.Jobs-c.open, c.conf.Jobs)
	}
	c.after(c.conf.Period, c.observe)
}

// message sends a message. It calls do when the message arrives. If it cannot arrive, it calls lost
// after the timeout of the sender; lost may be nil.
func (c *cluster) message(from, to *node, do, lost func()) {
	c.after(c.delay(from, to), func() {
		if c.reach(from, to) {
			do()
		} else if lost != nil {
			c.after(unheard, lost)
		}
	})
}
