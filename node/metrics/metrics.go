// Package metrics exports the agent's metrics to Prometheus. Its one invariant: labels hold only
// node names and values from bounded sets, never commands, users or processes. The reason is that
// every user of the machine can read the metrics port.
package metrics

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"mosix/balancer/budget"
	"mosix/internal/id"
	"mosix/node/api"
)

// Snapshot is the state of the node at the moment of a scrape.
type Snapshot struct {
	Load       float64 // ready processes per unit of capacity, measured over the last period
	Mean       float64 // load average for the node's own decisions: rises slowly
	Upper      float64 // load as announced to other nodes: falls slowly
	Capacity   float64 // CPUs times speed
	MemTotal   uint64  // bytes
	MemFree    uint64  // bytes
	Guests     int     // processes of other homes that run here
	Away       int     // processes of this home that run elsewhere
	Silent     int     // processes of this home whose host does not answer
	Candidates int     // processes that the balancer may move now
	// Unprotected counts the processes of this home that run elsewhere and have no copy.
	Unprotected int
	// Locked counts the processes that came home for a system call. The balancer leaves them at
	// home for a while.
	Locked int

	Home budget.Home // decides what limits this node as a home

	CertificateEnd time.Time // when this node's certificate expires

	Blocked bool // mosixctl block is in effect: the node takes no guests
	Stay    bool // mosixctl stay is in effect: the balancer sends no processes away
	Owner   bool // a person uses the machine
	Alone   bool // the node sees no other node of the cluster alive

	Sent, Received Traffic // gossip traffic since the agent was started

	Borrowed, Lent float64 // CPU seconds since the agent was started
	Saved          float64 // api.Gain.SavedSeconds in all

	Members map[string]int // number of members in each state (api.NodeAlive, …)
	Vector  []Entry        // load of other nodes, as received by gossip
	Links   []Link         // links to the nodes that are alive
}

// Traffic is a number of messages and their bytes.
type Traffic struct{ Messages, Bytes uint64 }

// Identity names the agent, and lists label values that are known in advance. It does not change
// while the agent runs.
type Identity struct {
	Node    id.Node
	Version string
	// ComeHomes and Refusals list the label values whose series start at 0, so that PromQL's
	// increase() sees the first event. Other values get a series when they first occur.
	ComeHomes, Refusals []string
}

// Entry is one entry of the load vector.
type Entry struct {
	Node id.Node
	Load float64
	Age  time.Duration // time since the node measured its load
}

// Link is the link to another node. A field is 0 if it was not measured.
type Link struct {
	Node           id.Node
	BytesPerSecond float64
	RoundTrip      time.Duration
}

// Direction of a move as this node sees it: values of Move.Direction.
const (
	Out  = "out"  // from home to a host
	In   = "in"   // a guest arrives
	Home = "home" // a process of this home comes back
	Back = "back" // a guest leaves
)

// Move is a move that has ended. Its times, bytes and rounds are recorded only if Result is
// api.ResultMoved.
type Move struct {
	Result    string // api.ResultMoved, …
	Direction string // Out, …
	Cause     string // api.CauseBalancer, …
	Freeze    time.Duration
	Total     time.Duration
	Bytes     uint64 // bytes sent or received
	Rounds    int    // number of precopy rounds before the freeze
}

// Metrics holds the counters and histograms of one agent. Its methods may be called from any
// goroutine.
type Metrics struct {
	registry *prometheus.Registry

	moves     *prometheus.CounterVec
	freeze    *prometheus.HistogramVec
	total     *prometheus.HistogramVec
	bytes     *prometheus.CounterVec
	rounds    prometheus.Histogram
	calls     *bounded[prometheus.Observer]
	comeHomes *bounded[prometheus.Counter]
	refusals  *bounded[prometheus.Counter]
	decisions *prometheus.CounterVec
	owner     prometheus.Histogram
	expelled  *prometheus.CounterVec
	copies    copies
}

// Limits on the number of label values that arrive at run time. They keep a bug elsewhere from
// filling the agent's memory with series.
const (
	maxCalls    = 400 // more than the number of amd64 system calls
	maxRefusals = 100
	other       = "other" // label for values beyond the limit, and unknown ones
)

// New creates the metrics of one agent in a separate registry. snapshot is called once per scrape.
func New(who Identity, snapshot func() Snapshot) *Metrics {
	m := &Metrics{
		registry: prometheus.NewRegistry(),
		copies:   newCopies(),
		moves: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mosix_moves_total", Help: "Moves that have ended, by result (moved, refused, failed), direction (out, in, home, back) and cause (balancer, battery, command, come-home, lost, owner, shutdown, sleep, takeover). lost: the process was killed, since its host did not answer.",
		}, []string{"result", "direction", "cause"}),
		freeze: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "mosix_move_freeze_seconds", Help: "Time for which a moved process ran nowhere.",
			Buckets: []float64{.001, .002, .005, .01, .02, .03, .05, .1, .2, .5, 1, 2, 5, 10},
		}, []string{"direction"}),
		total: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "mosix_move_total_seconds", Help: "Time from the offer of a move to its end.",
			Buckets: []float64{.01, .02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60, 120},
		}, []string{"direction"}),
		bytes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mosix_move_bytes_total", Help: "Bytes of process images carried by committed moves.",
		}, []string{"direction"}),
		rounds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "mosix_move_precopy_rounds", Help: "Rounds of precopy of a committed move.",
			Buckets: []float64{0, 1, 2, 3, 4, 6, 8, 12, 16},
		}),
		owner: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "mosix_owner_return_seconds", Help: "Time until the guests had left after the owner of the machine came back.",
			Buckets: []float64{0.1, 0.25, 0.5, 1, 2, 3, 4, 5, 7.5, 10, 20, 30},
		}),
		expelled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mosix_owner_return_guests_total", Help: "Guests when the owner came back, by outcome (went, left).",
		}, []string{"outcome"}),
		decisions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mosix_balancer_decisions_total", Help: "Decisions of the balancer, one per period, by outcome (stay, move).",
		}, []string{"outcome"}),
	}
	calls := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "mosix_forwarded_call_seconds", Help: "Time from a guest's system call on this host to the answer from home, by name of the call. A call that blocks at home, such as a read, counts with its waiting time.",
		Buckets: []float64{.00005, .0001, .0002, .0005, .001, .005, .02, .1, 1, 10},
	}, []string{"call"})
	comeHomes := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "mosix_come_homes_total", Help: "Guests that had to come home for a system call, by name of the call.",
	}, []string{"call"})
	refusals := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "mosix_refusals_total", Help: "Reasons for which a process was not moved, by kind.",
	}, []string{"what"})
	m.calls = newBounded(maxCalls, func(name string) prometheus.Observer { return calls.WithLabelValues(name) })
	m.comeHomes = newBounded(maxCalls, func(name string) prometheus.Counter { return comeHomes.WithLabelValues(name) })
	m.refusals = newBounded(maxRefusals, func(what string) prometheus.Counter { return refusals.WithLabelValues(what) })

	m.registry.MustRegister(
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		m.moves, m.freeze, m.total, m.bytes, m.rounds, m.decisions, m.owner, m.expelled, calls, comeHomes, refusals,
		m.copies.stop, m.copies.bytes, m.copies.takeovers, m.copies.repeated,
		&nodeCollector{who, snapshot},
	)
	m.begin(who)
	return m
}

// Label values of mosix_moves_total.
var (
	results    = []string{api.ResultMoved, api.ResultRefused, api.ResultFailed}
	directions = []string{Out, In, Home, Back}
	causes     = []string{api.CauseBalancer, api.CauseBattery, api.CauseCommand, api.CauseComeHome, api.CauseHours, api.CauseLost, api.CauseOwner, api.CauseShutdown, api.CauseSleep, api.CauseTakeover, api.CauseUser, api.CauseWatched}
)

// begin creates all series that are known in advance, with the value 0.
func (m *Metrics) begin(who Identity) {
	for _, d := range directions {
		for _, r := range results {
			for _, c := range causes {
				m.moves.WithLabelValues(r, d, c)
			}
		}
		m.freeze.WithLabelValues(d)
		m.total.WithLabelValues(d)
		m.bytes.WithLabelValues(d)
	}
	for _, outcome := range []string{"stay", "move"} {
		m.decisions.WithLabelValues(outcome)
	}
	for _, outcome := range []string{"went", "left"} {
		m.expelled.WithLabelValues(outcome)
	}
	for _, call := range who.ComeHomes {
		m.comeHomes.get(call)
	}
	for _, what := range who.Refusals {
		m.refusals.get(what)
	}
}

// MoveDone counts a move that has ended. Source and target each count the move once, with their own
// Direction.
func (m *Metrics) MoveDone(v Move) {
	direction := oneOf(v.Direction, directions)
	m.moves.WithLabelValues(oneOf(v.Result, results), direction, oneOf(v.Cause, causes)).Inc()
	if v.Result != api.ResultMoved {
		return
	}
	m.freeze.WithLabelValues(direction).Observe(v.Freeze.Seconds())
	m.total.WithLabelValues(direction).Observe(v.Total.Seconds())
	m.bytes.WithLabelValues(direction).Add(float64(v.Bytes))
	m.rounds.Observe(float64(v.Rounds))
}

// Call records the duration d of a system call that this host forwarded to a guest's home.
// Recording costs well under a microsecond.
func (m *Metrics) Call(name string, d time.Duration) { m.calls.get(name).Observe(d.Seconds()) }

// ComeHome counts a guest that had to come home for the named call.
func (m *Metrics) ComeHome(call string) { m.comeHomes.get(call).Inc() }

// Refused counts a refusal to move a process. what is the value of image.Refusal.What.
func (m *Metrics) Refused(what string) { m.refusals.get(what).Inc() }

// Decided counts one run of the balancer and whether it wanted a move.
func (m *Metrics) Decided(move bool) {
	outcome := "stay"
	if move {
		outcome = "move"
	}
	m.decisions.WithLabelValues(outcome).Inc()
}

func oneOf(word string, words []string) string {
	if slices.Contains(words, word) {
		return word
	}
	return other
}

// bounded caches the series for each label value, so that a hot path needs only one lock-free map
// lookup. Once it holds max values, it counts new ones under the label "other".
type bounded[T any] struct {
	make func(name string) T
	max  int

	known atomic.Pointer[map[string]T] // copy-on-write: a stored map is never modified
	mu    sync.Mutex                   // serializes replacement of known
}

func newBounded[T any](bound int, mk func(string) T) *bounded[T] {
	b := &bounded[T]{make: mk, max: bound}
	b.known.Store(&map[string]T{})
	return b
}

func (b *bounded[T]) get(name string) T {
	if v, ok := (*b.known.Load())[name]; ok {
		return v
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	old := *b.known.Load()
	if len(old) >= b.max && name != other {
		name = other
	}
	if v, ok := old[name]; ok {
		return v
	}
	next := maps.Clone(old)
	next[name] = b.make(name)
	b.known.Store(&next)
	return next[name]
}

// OwnerReturned records that the owner of the machine came back. went is the number of guests that
// departed, left is the number that remain, and took is the duration of the eviction.
func (m *Metrics) OwnerReturned(went, left int, took time.Duration) {
	m.owner.Observe(took.Seconds())
	m.expelled.WithLabelValues("went").Add(float64(went))
	m.expelled.WithLabelValues("left").Add(float64(left))
}
