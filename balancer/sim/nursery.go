package sim

import (
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/load"
	"mosix/internal/id"
)

// nursery places the new jobs of one home as mosixd does: they start there, and agent.Births chooses
// those that leave. It implements agent.Machine. All jobs are the same program.
type nursery struct {
	c       *cluster
	n       *node
	births  *agent.Births
	jobs    map[id.Process]*job
	looking bool // a quick look is scheduled
}

// While it has young jobs, a node looks at them every quickLook.
const quickLook, youngFor = 50 * time.Millisecond, 2 * time.Second

func newNursery(c *cluster, n *node) *nursery {
	return &nursery{c: c, n: n, births: agent.NewBirths(n.name, nil, time.Time{}), jobs: map[id.Process]*job{}}
}

func (*nursery) Program(load.Process) string { return "job" }
func (*nursery) Parent(load.Process) string  { return "sh" }
func (*nursery) Computes(load.Process) bool  { return true }

func (s *nursery) Lives(p id.Process, _ *time.Duration) bool {
	return s.jobs[p] != nil && !s.jobs[p].lost
}

func (s *nursery) now() time.Time { return time.Unix(0, int64(s.n.clock())) }

func (s *nursery) start(j *job) {
	s.jobs[j.id] = j
	s.n.agent.Began(j.id, s.n.clock())
	s.c.run(j, s.n)
	s.lookSoon()
}

func (s *nursery) end(j *job) {
	s.births.Exited(j.id, time.Duration(j.work*1e9))
	delete(s.jobs, j.id)
}

func (s *nursery) lookSoon() {
	if !s.looking {
		s.looking = true
		s.c.after(quickLook, func() {
			if s.looking = false; s.n.nursery == s && !s.n.down {
				s.look(false)
			}
		})
	}
}

// look places the jobs that are due. sampled says that a period has ended.
func (s *nursery) look(sampled bool) {
	c, n := s.c, s.n
	n.advance()
	look := agent.Look{Sampled: sampled, Costs: n.agent.Costs(), Moved: map[id.Process]agent.Moved{}}
	for _, j := range n.listed() {
		age, free := c.now-j.born, c.now-j.arrived-j.account.Hold
		if j.home != n {
			continue
		}
		p := load.Process{PID: int(j.id.PID), Start: j.id.Start, CPU: time.Duration((j.work - n.remains(j)) * 1e9), Ready: age, ReadyTasks: 1, RSS: j.bytes}
		p.Young = j.moves == 0 && (age < youngFor || j.loads) || j.called && free < youngFor
		if p.Young {
			look.Moved[j.id] = agent.Moved{Moves: j.moves, Visits: j.called && free >= 0, Held: free < 0}
			look.Fresh = append(look.Fresh, p)
			s.lookSoon()
		} else if sampled { // Births must see its CPU time grow. Held leaves its move to the policy's periods.
			look.Moved[j.id] = agent.Moved{Moves: j.moves, Held: true}
			look.Found = append(look.Found, p)
		}
	}
	for _, y := range s.births.Note(s, look, s.now()) {
		v, j := n.agent.View(n.unfit(), c.others(n), n.clock()), s.jobs[y.ID]
		if j == nil { // it is older than this agent
			continue
		}
		if s.births.TooShort(y, look.Costs) == "" && y.Talks(c.traffic(j, y.CPU.Seconds()), &v) == "" && y.Protect(c.exposure(y.RSS), &v) == "" {
			s.place(y, nil)
		}
		j.loads = y.Loads()
	}
}

// place asks nodes until the policy has chosen one for y, and moves it there.
func (s *nursery) place(y agent.Young, told []balancer.Told) {
	c, n := s.c, s.n
	v := n.agent.View(n.unfit(), c.others(n), n.clock())
	v.Self.Now = max(0, v.Self.Now-v.Self.Capacity().Of(1))
	to, offer := agent.Place(n.policy, v, y.ID, y.Birth, told, n.clock(), n.rng)
	switch j := n.job(y.ID); {
	case j == nil || n.agent.IsLeaving(y.ID):
		c.giveUp(y.ID, told, "")
	case !to.Done:
		c.ask(n, to.Ask, offer, func(more []balancer.Told) { s.place(y, append(told, more...)) })
	default:
		if c.giveUp(y.ID, told, to.To); to.To != "" {
			j.remote = true
			c.transfer(j, c.byName[to.To], n.agent.Start(balancer.Move{Process: y.ID, To: to.To, Offer: offer}, n.clock()), func(bool) {})
		}
	}
}
