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
	"mosix/gossip/peer"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/require"
	"mosix/migrator/eligible"
	"mosix/node/api"
)

// Facts about nodes, for the expressions of --select and of rules. Shortly after the start of an
// agent, or after a node has joined, some of them have not arrived yet.

const (
	newsPatience = 5 * time.Second        // how long a command waits for missing facts before it fails
	newsPause    = 100 * time.Millisecond // interval between two checks
	newsAge      = time.Second            // how long incomplete facts are cached
	joinTime     = 10 * time.Second       // how long facts may take to arrive after a start or a join
)

// wanted keeps the facts about nodes that conditions need.
type wanted struct {
	asking atomic.Bool // a refresh of facts is under way

	mu      sync.Mutex
	facts   map[id.Node]require.Node // a cache, see cachedFacts
	due     bool                     // facts is incomplete: an answer had not arrived
	askedAt time.Time
}

// facts returns the facts about all live nodes, this node first. Cached answers of other nodes may
// be as old as age. due names a missing answer; it is "" if the facts are complete.
func (n *Node) facts(ctx context.Context, age time.Duration) (known []require.Node, due string) {
	due = n.newsDue() // first, because the view lacks what arrives later
	v := n.balance.view()
	numbers := func(x balancer.Node, guests, away uint32) map[string]float64 {
		return map[string]float64{"cpus": x.CPUs, "speed": x.Speed, "load": x.Load, "mem": float64(x.MemFree), "memtotal": float64(x.MemTotal),
			"age": x.Age.Seconds(), "guests": float64(guests), "away": float64(away)}
	}
	self := n.balance.entry()
	known = []require.Node{{Name: string(n.name), Numbers: numbers(v.Self, self.Guests, self.Away)}}
	own := n.describeTarget()
	targets := []*eligible.Target{&own}
	alive := slices.DeleteFunc(slices.Clone(v.Nodes), func(x balancer.Node) bool { return x.Unfit != "" && !strings.HasPrefix(x.Unfit, agent.Closed) })
	told := make([]*eligible.Target, len(alive))
	var wg sync.WaitGroup
	for i, x := range alive {
		wg.Go(func() { told[i] = n.targetWithin(ctx, x.Name, age) })
	}
	wg.Wait()
	counts := map[id.Node][2]uint32{}
	for _, e := range n.peer.View() {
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

// newsDue returns a text that says which information about the members is still expected, or "". A
// new agent may not have found other nodes yet, and a new member may not have announced its load.
func (n *Node) newsDue() string {
	loads := map[id.Node]bool{}
	for _, e := range n.peer.View() {
		loads[e.Node] = true
	}
	alone := true
	for _, m := range n.peer.Members() {
		if m.Self || m.State != peer.Alive {
			continue
		}
		alone = false
		if !loads[m.Name] && time.Since(m.Since) < joinTime {
			return fmt.Sprintf("%s has not announced its load yet", m.Name)
		}
	}
	if up := time.Duration(kern.Now(kern.ClockMonotonic) - n.env.Began); alone && up < joinTime && (n.conf.MDNS || len(n.conf.Seeds) > 0) {
		return "this agent has just started and has not found other nodes yet"
	}
	return ""
}

// await polls done and reports whether it returned true. It gives up when newsDue expects no more
// information, but not before the given minimum time. It always gives up after newsPatience.
func (n *Node) await(ctx context.Context, least time.Duration, done func() bool) bool {
	for began := time.Now(); ; {
		complete := n.newsDue() == "" // first, because done misses what arrives later
		if done() {
			return true
		}
		if d := time.Since(began); d >= newsPatience || d >= least && complete || !pause(ctx, newsPause) {
			return false
		}
	}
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
func (n *Node) cachedFacts(nodes []balancer.Node) map[id.Node]require.Node {
	w := &n.wanted
	w.mu.Lock()
	defer w.mu.Unlock()
	age := targetAge
	if w.due || slices.ContainsFunc(nodes, func(x balancer.Node) bool { _, ok := w.facts[x.Name]; return !ok && x.Unfit == "" }) {
		age = newsAge
	}
	if time.Since(w.askedAt) > age && w.asking.CompareAndSwap(false, true) {
		n.spawn(func() {
			defer w.asking.Store(false)
			all, due := n.facts(n.ctx, targetAge)
			w.mu.Lock()
			defer w.mu.Unlock()
			w.facts, w.due, w.askedAt = byName(all), due != "", time.Now()
		})
	}
	return w.facts
}

func byName(all []require.Node) map[id.Node]require.Node {
	out := map[id.Node]require.Node{}
	for _, x := range all {
		out[id.Node(x.Name)] = x
	}
	return out
}

// knows reports whether x is a member. It waits briefly for an unknown x, because another node may
// learn of a new member before this node does.
func (n *Node) knows(ctx context.Context, x id.Node) bool {
	name, ok := n.member(ctx, string(x))
	return ok && name == x
}

// member finds the node that a user means by text, as api.FindNode does. Like knows, it waits
// briefly for an unknown node.
func (n *Node) member(ctx context.Context, text string) (name id.Node, ok bool) {
	ok = n.await(ctx, time.Second, func() bool {
		var all []api.Node
		for _, m := range n.peer.Members() {
			all = append(all, api.Node{Name: m.Name, Address: m.Addr.String()})
		}
		i := api.FindNode(all, text)
		if i >= 0 {
			name = all[i].Name
		}
		return i >= 0
	})
	return name, ok
}
