package sim

import (
	"container/heap"
	"math"
	"time"

	"mosix/balancer/agent"
	"mosix/balancer/load"
	"mosix/internal/id"
)

// job is a simulated process.
type job struct {
	id        id.Process
	n         int // number of the job, in the order of the starts
	homeIndex int
	work      float64
	bytes     uint64
	born      time.Duration
	home      *node
	at        *node // where it runs; nil: it is moving, or has ended
	left      float64
	finish    float64 // value of station.served at which it ends
	place     int     // index in station.jobs

	arrived time.Duration // when it arrived on its current node
	waited  time.Duration // total time spent on earlier nodes
	gone    []departure
	moves   int
	remote  bool    // it was started away from its home
	boots   int     // value of home.boots when the job started
	waits   float64 // seconds that it waits for home on its present node, per second of work
	talk    agent.Talk
	habits
	lost bool // a crash or an expired lease has killed it
}

type departure struct {
	from *node
	at   time.Duration
}

// station models the processors of a node. Its jobs share them equally, and each can use at most
// one. Guests lag behind the others if they have a nice value, or wait for home.
type station struct {
	nice     int
	lags     bool // jobs may have different rates
	loop     *loop
	capacity load.Capacity
	jobs     []*job        // a heap; the job that ends next is the first
	served   float64       // work served per job since the station was last empty
	since    time.Duration // time up to which served is calculated
	ready    float64       // job-seconds spent on this node in the current period
	plan     uint64        // serial number of the latest end event; older events are ignored
	ended    func(*job)
}

// Len, Less, Swap, Push and Pop implement heap.Interface.
func (s *station) Len() int           { return len(s.jobs) }
func (s *station) Less(i, k int) bool { return s.jobs[i].finish < s.jobs[k].finish }
func (s *station) Swap(i, k int) {
	s.jobs[i], s.jobs[k] = s.jobs[k], s.jobs[i]
	s.jobs[i].place, s.jobs[k].place = i, k
}

// Push implements heap.Interface.
func (s *station) Push(x any) {
	j := x.(*job)
	j.place = len(s.jobs)
	s.jobs = append(s.jobs, j)
}

// Pop implements heap.Interface.
func (s *station) Pop() any {
	last := len(s.jobs) - 1
	j := s.jobs[last]
	s.jobs[last] = nil
	s.jobs = s.jobs[:last]
	return j
}

// rate returns the work that each job gets done per second.
func (s *station) rate() float64 {
	if len(s.jobs) == 0 {
		return 0
	}
	return s.capacity.Power(float64(len(s.jobs))) / float64(len(s.jobs))
}

// own returns the number of jobs that are at home here.
func (s *station) own() (n float64) {
	for _, j := range s.jobs {
		if j.at == j.home {
			n++
		}
	}
	return n
}

// rateOf returns the work that j gets done per second.
func (s *station) rateOf(j *job) float64 {
	rate := s.rate()
	if !s.lags {
		return rate
	}
	if own, all, cpus := s.own(), float64(len(s.jobs)), s.capacity.CPUs; s.nice > 0 && own > 0 && own < all {
		share, among := agent.Spare(s.nice, cpus, own), all-own
		if j.at == j.home {
			share, among = 1-share, own
		}
		rate = s.capacity.Power(all) / min(all, cpus) * min(1, share*cpus/among)
	}
	return 1 / (1/rate + j.waits) // the other jobs do not get the time in which it waits
}

// advance updates served and ready to the present time.
func (s *station) advance() {
	dt := (s.loop.now - s.since).Seconds()
	s.served += s.rate() * dt
	if s.lags {
		for _, j := range s.jobs {
			j.finish += (s.rate() - s.rateOf(j)) * dt
		}
		heap.Init(s)
	}
	s.ready += float64(len(s.jobs)) * dt
	s.since = s.loop.now
	if len(s.jobs) == 0 {
		s.served = 0 // reset, because float64 loses precision as served grows
	}
}

// add starts or continues a job here.
func (s *station) add(j *job) {
	s.advance()
	j.finish = s.served + j.left
	heap.Push(s, j)
	s.replan()
}

// remove removes a job, and sets the work that remains for it.
func (s *station) remove(j *job) {
	s.advance()
	j.left = math.Max(0, j.finish-s.served)
	heap.Remove(s, j.place)
	s.replan()
}

// remains returns the work that remains for a job that runs here.
func (s *station) remains(j *job) float64 {
	return math.Max(0, j.finish-s.served-s.rateOf(j)*(s.loop.now-s.since).Seconds())
}

// replan schedules the end of the job that ends next.
func (s *station) replan() {
	s.plan++
	if len(s.jobs) == 0 {
		return
	}
	plan, first := s.plan, s.jobs[0]
	wait := math.Max(0, first.finish-s.served) / s.rateOf(first)
	for i := 1; s.lags && i < len(s.jobs); i++ {
		if w := math.Max(0, s.jobs[i].finish-s.served) / s.rateOf(s.jobs[i]); w < wait {
			first, wait = s.jobs[i], w
		}
	}
	s.loop.after(time.Duration(math.Ceil(wait*1e9)), func() {
		if plan != s.plan {
			return
		}
		s.advance()
		heap.Remove(s, first.place)
		first.left = 0
		s.replan()
		s.ended(first)
	})
}
