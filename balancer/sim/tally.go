package sim

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// Result holds the results of a simulation. Slowdown is response time divided by work. Ages are in
// periods.
type Result struct {
	Policy                   string  `json:"policy"`
	Seed                     uint64  `json:"seed"`
	Nodes                    int     `json:"nodes"`
	Rho                      float64 `json:"rho"`
	Jobs                     int     `json:"jobs"` // number of measured jobs
	MeanSlowdown             float64 `json:"mean_slowdown"`
	P50Slowdown              float64 `json:"p50_slowdown"`
	P99Slowdown              float64 `json:"p99_slowdown"`
	ShareAbove3              float64 `json:"share_above_3"`
	ShareAbove5              float64 `json:"share_above_5"`
	MeanResponseSeconds      float64 `json:"mean_response_seconds"`
	LastEndSeconds           float64 `json:"last_end_seconds"`
	Moves                    int     `json:"moves"` // total moves of the measured jobs
	MovesPerProcess          float64 `json:"moves_per_process"`
	MostMoves                int     `json:"most_moves"` // highest move count of one job
	RemoteStartsPerProcess   float64 `json:"remote_starts_per_process"`
	RefusalsPerProcess       float64 `json:"refusals_per_process"`
	LoadStddev               float64 `json:"load_stddev"`
	GossipAgeMean            float64 `json:"gossip_age_mean"`
	GossipAgeP99             float64 `json:"gossip_age_p99"`
	GossipAgeMax             float64 `json:"gossip_age_max"`
	GossipAgeOldest          float64 `json:"gossip_age_oldest"` // mean age of a node's oldest entry
	GossipBytesPerNodeSecond float64 `json:"gossip_bytes_per_node_second"`
	MembershipBytes          float64 `json:"membership_bytes_per_node_second"`
	LostJobs                 int     `json:"lost_jobs"`
	// OwnerReturns counts how often guests had to leave because an owner returned.
	OwnerReturns      int     `json:"owner_returns"`
	OwnerLeaveSeconds float64 `json:"owner_leave_seconds"`
	MovesBetweenSites float64 `json:"moves_between_sites_per_process"`
	SimulatedSeconds  float64 `json:"simulated_seconds"`
}

// tally collects the data for Result and Story.
type tally struct {
	conf      *Config
	first     int // number of the first measured job
	slowdowns []float64
	response  float64
	counted   int // moves of measured jobs
	most      int // moves of the job that moved most often
	remotely  int // measured jobs that were started away from their home
	refused   int
	last      time.Duration
	spread    float64 // sum of the standard deviations of the loads
	looks     int     // number of samples in spread
	ages      []float64
	oldest    float64
	oldests   float64 // sum of the age of the oldest entry in each sampled gossip view
	views     int     // number of samples in oldests
	bytes     float64
	rng       *rand.Rand // chooses the messages to measure
	lost      int
	abroad    int       // moves between sites
	left      []float64 // for each return of an owner, seconds until the last guest left
	ends      []Ended   // all measured jobs
	points    []Point
}

// Ended holds the results of one job.
type Ended struct {
	N        int // number of the job, in the order of the starts
	Work     float64
	Response float64 // seconds
	Moves    int
}

// Point summarises the loads of the nodes at one time.
type Point struct {
	At           time.Duration
	Mean, Spread float64 // mean and standard deviation of the loads (jobs per unit of capacity)
	Most         float64 // highest load
}

func (t *tally) init(c *Config) {
	t.conf, t.first = c, int(c.Warmup*float64(c.Jobs))
	t.rng = rand.New(rand.NewPCG(c.Seed, 3000))
	t.slowdowns = make([]float64, 0, c.Jobs-t.first)
}

func (t *tally) end(c *cluster, j *job) {
	if j.n < t.first || j.n >= t.conf.Jobs {
		return
	}
	r := (c.now - j.born).Seconds()
	t.slowdowns = append(t.slowdowns, r/j.work)
	t.ends = append(t.ends, Ended{j.n, j.work, r, j.moves})
	t.response += r
	t.last = c.now - c.began
	t.counted += j.moves
	t.most = max(t.most, j.moves)
	if j.remote {
		t.remotely++
	}
}

// look measures the loads of all nodes, and the ages of the gossip entries of some nodes.
func (t *tally) look(c *cluster) {
	if c.started < t.first {
		return
	}
	sum, squares, most := 0.0, 0.0, 0.0
	for _, n := range c.nodes {
		l := n.capacity.Of(float64(len(n.jobs)))
		sum += l
		squares += l * l
		most = max(most, l)
	}
	k := float64(len(c.nodes))
	spread := math.Sqrt(math.Max(0, squares/k-sum/k*sum/k))
	t.spread += spread
	t.looks++
	if len(t.points) < 1<<16 {
		t.points = append(t.points, Point{c.now, sum / k, spread, most})
	}
	const nodes, kept = 4, 1 << 20 // nodes to measure each time; maximum number of ages to keep
	for range nodes {
		n := c.nodes[c.rng.IntN(len(c.nodes))]
		if n.gossip == nil || len(t.ages) > kept {
			return
		}
		old := 0.0
		for _, e := range n.gossip.View(n.clock()) {
			age := float64(e.Age) / float64(c.conf.Period)
			t.ages = append(t.ages, age)
			old = math.Max(old, age)
		}
		t.oldest = math.Max(t.oldest, old)
		t.oldests += old
		t.views++
	}
}

func (t *tally) result(c *cluster) Result {
	r := Result{Policy: t.conf.Policy, Seed: t.conf.Seed, Nodes: t.conf.Nodes, Rho: t.conf.Rho, Jobs: len(t.slowdowns),
		LastEndSeconds: t.last.Seconds(), SimulatedSeconds: c.now.Seconds(), Moves: t.counted, MostMoves: t.most, GossipAgeMax: t.oldest}
	n := float64(len(t.slowdowns))
	slices.Sort(t.slowdowns)
	for _, s := range t.slowdowns {
		r.MeanSlowdown += s / n
		if s > 3 {
			r.ShareAbove3 += 1 / n
		}
		if s > 5 {
			r.ShareAbove5 += 1 / n
		}
	}
	r.P50Slowdown, r.P99Slowdown = quantile(t.slowdowns, 0.5), quantile(t.slowdowns, 0.99)
	r.MeanResponseSeconds = t.response / n
	r.MovesPerProcess, r.RemoteStartsPerProcess = float64(t.counted)/n, float64(t.remotely)/n
	r.LostJobs, r.MovesBetweenSites = t.lost, float64(t.abroad)/float64(max(c.started, 1))
	if r.OwnerReturns = len(t.left); len(t.left) > 0 {
		for _, s := range t.left {
			r.OwnerLeaveSeconds += s / float64(len(t.left))
		}
	}
	r.MembershipBytes = membership(len(c.nodes))
	r.RefusalsPerProcess = float64(t.refused) / float64(max(c.started, 1))
	if t.looks > 0 {
		r.LoadStddev = t.spread / float64(t.looks)
	}
	if len(t.ages) > 0 {
		for _, a := range t.ages {
			r.GossipAgeMean += a / float64(len(t.ages))
		}
		slices.Sort(t.ages)
		r.GossipAgeP99 = quantile(t.ages, 0.99)
		r.GossipAgeOldest = t.oldests / float64(t.views)
	}
	if s := c.now.Seconds() * float64(len(c.nodes)); s > 0 {
		r.GossipBytesPerNodeSecond = t.bytes / s
	}
	return r
}

// quantile returns a quantile of v, which must be sorted, or 0 if v is empty.
func quantile(v []float64, q float64) float64 {
	if len(v) == 0 {
		return 0
	}
	return v[min(len(v)-1, int(q*float64(len(v))))]
}
