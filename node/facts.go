package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/id"
	"mosix/internal/require"
	"mosix/migrator/eligible"
)

// Facts about nodes, for the expressions of --select and of rules. Shortly after the start of an
// agent, or after a node has joined, some of them have not arrived yet.

const (
	newsPatience = 5 * time.Second        // how long a command waits for missing facts before it fails
	newsPause    = 100 * time.Millisecond // interval between two checks
	newsAge      = time.Second            // how long incomplete facts are cached
	joinTime     = 10 * time.Second       // how long facts may take to arrive after a start or a join
)

// census collects the facts about nodes that conditions need.
type census struct {
	*base
	cluster *cluster
	targets *targets
	balance *balance

	asking atomic.Bool // a refresh of cached is under way

	mu      sync.Mutex
	cached  map[id.Node]require.Node // see cachedFacts
	due     bool                     // cached is incomplete: an answer had not arrived
	askedAt time.Time
}

// facts returns the facts about all live nodes, this node first. Cached answers of other nodes may
// be as old as age. due names a missing answer; it is "" if the facts are complete.
func (cn *census) facts(ctx context.Context, age time.Duration) (known []require.Node, due string) {
	due = cn.cluster.newsDue() // first, because the view lacks what arrives later
	v := cn.balance.view()
	numbers := func(x balancer.Node, guests, away uint32) map[string]float64 {
		return map[string]float64{"cpus": x.CPUs, "speed": x.Speed, "load": x.Load, "mem": float64(x.MemFree), "memtotal": float64(x.MemTotal),
			"age": x.Age.Seconds(), "guests": float64(guests), "away": float64(away)}
	}
	self := cn.balance.entry()
	known = []require.Node{{Name: string(cn.name), Numbers: numbers(v.Self, self.Guests, self.Away)}}
	own := cn.targets.describeTarget()
	targets := []*eligible.Target{&own}
	alive := slices.DeleteFunc(slices.Clone(v.Nodes), func(x balancer.Node) bool { return x.Unfit != "" && !strings.HasPrefix(x.Unfit, agent.Closed) })
	told := make([]*eligible.Target, len(alive))
	var wg sync.WaitGroup
	for i, x := range alive {
		wg.Go(func() { told[i] = cn.targets.targetWithin(ctx, x.Name, age) })
	}
	wg.Wait()
	counts := map[id.Node][2]uint32{}
	for _, e := range cn.cluster.peer.View() {
		counts[e.Node] = [2]uint32{e.Guests, e.Away}
	}
	for i, x := range alive {
		if told[i] == nil {
			due = fmt.Sprintf("%s has not told its processor, tags and indices yet", x.Name)
			continue
		}
		c := counts[x.Name]
		known, targets = append(known, require.Node{Name: string(x.Name), Numbers: numbers(x, c[0], c[1])}), append(targets, told[i])
	}
	for i, t := range targets {
		known[i].Features, known[i].Tags = t.CPU.Features(), t.Tags
		for name, v := range t.Indices {
			if _, own := known[i].Numbers[name]; !own {
				known[i].Numbers[name] = v
			}
		}
		if t.IndicesDue {
			due = fmt.Sprintf("the first indices of %s have not arrived yet", known[i].Name)
		}
	}
	return known, due
}

// pause waits for d, and returns false if ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// cachedFacts returns the cached facts without blocking. It starts a refresh if they are too old,
// or if a live node in nodes is missing from them.
func (cn *census) cachedFacts(nodes []balancer.Node) map[id.Node]require.Node {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	age := targetAge
	if cn.due || slices.ContainsFunc(nodes, func(x balancer.Node) bool { _, ok := cn.cached[x.Name]; return !ok && x.Unfit == "" }) {
		age = newsAge
	}
	if time.Since(cn.askedAt) > age && cn.asking.CompareAndSwap(false, true) {
		cn.spawn(func() {
			defer cn.asking.Store(false)
			all, due := cn.facts(cn.ctx, targetAge)
			cn.mu.Lock()
			defer cn.mu.Unlock()
			cn.cached, cn.due, cn.askedAt = byName(all), due != "", time.Now()
		})
	}
	return cn.cached
}

func byName(all []require.Node) map[id.Node]require.Node {
	out := map[id.Node]require.Node{}
	for _, x := range all {
		out[id.Node(x.Name)] = x
	}
	return out
}
