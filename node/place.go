package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/require"
	"mosix/node/api"
	"mosix/node/control"
)

// This file decides to which nodes a process may move. The conditions come from the --select option
// of mosixctl run, and from the rules for the process's command.

// wanted keeps the facts about nodes that conditions need.
type wanted struct {
	asking atomic.Bool // a refresh of facts is under way

	mu      sync.Mutex
	facts   map[id.Node]require.Node // a cache, see cachedFacts
	due     bool                     // facts is incomplete: an answer had not arrived
	askedAt time.Time
}

// longestSelect limits a --select condition, in bytes. It is saved for each child of the process.
const longestSelect = 4096

// barred returns the nodes of v to which the balancer may not send a process of this home, and why.
// stays says why the process must stay at home, or "".
func (n *Node) barred(v *balancer.View, p id.Process) (out map[id.Node]string, stays string) {
	return n.barredBy(nil, v, p, n.locks.Of(p).Select, namesOf(p))
}

// barredBy is like barred, for the given --select condition and names. It uses the node facts in known.
// If known is nil, it uses the cached facts.
func (n *Node) barredBy(known map[id.Node]require.Node, v *balancer.View, p id.Process, sel string, names func() command) (out map[id.Node]string, stays string) {
	found, why := n.rulesFor(names)
	if why != "" {
		return nil, why
	}
	system := ruling{found: found, name: func(r rule) string { return fmt.Sprintf("the rule for %q", r.Command) }, text: (*require.Expr).String,
		counts: func(r rule, x id.Process) bool { return r.matches(commandOf(int(x.PID))) }}
	if out, stays = n.barredByRules(known, v, p, sel, system); stays != "" {
		return nil, stays
	}
	uid := userOf(p)
	will := n.willOf(uid)
	if own := n.userRefusal(will, p, names); own.What != "" {
		return out, own.Why
	}
	user := ruling{found: will.rulesFor(names), name: func(rule) string { return "a rule of its user" }, text: func(*require.Expr) string { return "other nodes" },
		counts: func(r rule, x id.Process) bool {
			if userOf(x) != uid {
				return false
			}
			c := commandOf(int(x.PID))
			return tooCostly([]rule{r}, c) || r.matches(c)
		}}
	if len(user.found) == 0 {
		return out, ""
	}
	rest := *v // the user chooses among the nodes that the administrator allows
	rest.Nodes = slices.DeleteFunc(slices.Clone(v.Nodes), func(x balancer.Node) bool { return out[x.Name] != "" })
	more, stays := n.barredByRules(known, &rest, p, "", user)
	if more == nil {
		return out, stays
	}
	maps.Copy(more, out)
	return more, ""
}

// ruling has the rules of one file that match a process, and the words for them in a reason.
type ruling struct {
	found  []rule
	name   func(rule) string
	text   func(*require.Expr) string
	counts func(rule, id.Process) bool // whether another process counts for the rule's limit
}

// barredByRules is like barredBy, for the rules of one file.
func (n *Node) barredByRules(known map[id.Node]require.Node, v *balancer.View, p id.Process, sel string, by ruling) (out map[id.Node]string, stays string) {
	found := by.found
	if r := setting(found, func(r rule) bool { return r.Move == moveNever }); r.Move != "" {
		return nil, by.name(r) + " keeps it here"
	}
	if r := setting(found, func(r rule) bool { return r.Most > 0 }); r.Most > 0 {
		away := map[id.Process]bool{}
		for _, x := range n.home.All() {
			away[x.Process] = x.Where != "" || x.Moving
		}
		for _, x := range v.Attempts {
			away[x.Process] = away[x.Process] || x.Outcome == balancer.Pending && x.Process.Home == n.name
		}
		maps.DeleteFunc(away, func(x id.Process, is bool) bool { return !is || x == p || !by.counts(r, x) })
		if len(away) >= r.Most {
			return nil, fmt.Sprintf("%s allows %d processes to be away at once, and that many are", by.name(r), r.Most)
		}
	}
	must, wish := setting(found, func(r rule) bool { return r.require != nil }), setting(found, func(r rule) bool { return r.prefer != nil })
	all, some := must.require, wish.prefer
	var own *require.Expr
	if sel != "" {
		var err error
		if own, err = require.Parse(sel); err != nil { // another release has saved it
			return nil, fmt.Sprintf("its condition --select %s cannot be read: %v", sel, err)
		}
	}
	if own == nil && all == nil && some == nil {
		return nil, ""
	}
	if known == nil {
		known = n.cachedFacts(v.Nodes)
	}
	out = map[id.Node]string{}
	preferred := false
	for _, x := range v.Nodes {
		f, ok := known[x.Name]
		switch {
		case !ok:
			out[x.Name] = "its processor, tags and indices are not known yet"
		case own != nil && !own.Holds(f):
			out[x.Name] = "it does not fit --select " + own.String()
		case all != nil && !all.Holds(f):
			out[x.Name] = fmt.Sprintf("%s requires %s", by.name(must), by.text(all))
		case some != nil && x.Unfit == "" && some.Holds(f):
			preferred = true
		}
	}
	for _, x := range v.Nodes {
		if f := known[x.Name]; preferred && out[x.Name] == "" && !some.Holds(f) {
			out[x.Name] = fmt.Sprintf("%s prefers %s, and there are such nodes", by.name(wish), by.text(some))
		}
	}
	return out, ""
}

// barredFrom returns why the balancer of a host may not move a process of this home to a node, or
// "".
func (n *Node) barredFrom(p id.Process, to id.Node) string {
	v := balancer.View{Nodes: []balancer.Node{{Name: to}}}
	out, stays := n.barred(&v, p)
	if stays != "" {
		return stays
	}
	return out[to]
}

// Place implements control.Backend. It chooses the node for a process that is about to call execve.
func (n *Node) Place(ctx context.Context, asker control.Asker, req api.PlaceRequest) (api.Placement, error) {
	out := api.Placement{Home: n.name}
	p, err := n.locate(req.PID)
	if err != nil {
		return out, err
	}
	st, err := procfs.Default.Status(int(req.PID))
	if err != nil || !asker.Root() && procfs.Default.User(&st) != asker.UID {
		return out, fmt.Errorf("process %d is not yours: %w", req.PID, control.ErrForbidden)
	}
	n.offer(p)
	n.awaitUser(ctx, p, rulesPatience)
	if req.Select != "" || req.Order != "" {
		return n.choose(ctx, p, req)
	}
	n.probeLinks(ctx, n.balance.nodes())
	v := n.balance.view()
	order := n.locks.Of(p)
	barred, stays := n.barredBy(nil, &v, p, order.Select, planned(req))
	switch {
	case order.Locked():
		out.Why = "it is locked (mosixctl lock)"
		return out, nil
	case n.balance.allStay():
		out.Why = whyAllStay
		return out, nil
	case stays != "":
		out.Why = stays
		return out, nil
	case st.Privileged():
		out.Why = "it has rights of root: only a command of root moves it"
		return out, nil
	}
	var life time.Duration
	n.balance.births.with(func(k *agent.Births) { life = k.Whole(req.Program + " " + commOf(req.Program)) })
	ctx, cancel := context.WithTimeout(ctx, birthTime)
	defer cancel()
	cost := n.balance.costs().Of(unknownBytes)
	birth := balancer.Birth{Life: life, Bytes: unknownBytes, Cost: cost, Barred: barred,
		Protection: balancer.Protection{On: n.protectFor(p, planned(req)) != config.ProtectOff, Bytes: unknownBytes}}
	out.To, _, out.Why = n.balance.place(ctx, v, p, birth, map[id.Node]bool{})
	if out.To == "" {
		n.balance.began(p)
	}
	return out, nil
}

// unknownBytes is the memory that a new process is expected to use.
const unknownBytes = 16 << 20

// planned returns a function that gives the names that the process of req has after its execve.
func planned(req api.PlaceRequest) func() command {
	return func() command {
		c := newCommand(commOf(req.Program), req.Program, req.Args, directoriesOf(int(req.PID)))
		if len(req.Args) > 0 { // the kernel takes the name of a symbolic link, not of its target
			c.comm = commOf(req.Args[0])
		}
		return c
	}
}

// choose finds a node that fits req.Select, and remembers the condition for later moves. It waits
// for facts that have not arrived yet.
func (n *Node) choose(ctx context.Context, p id.Process, req api.PlaceRequest) (api.Placement, error) {
	c, err := parseChoice(req)
	if err != nil {
		return api.Placement{}, err
	}
	if req.ForChildren {
		return api.Placement{Home: n.name}, n.locks.Select(p, req.Select)
	}
	began, age := time.Now(), targetAge
	for {
		all, due := n.facts(ctx, age)
		out, err := n.pick(p, c, req, all)
		waited := time.Since(began)
		switch {
		case err == nil && (due == "" || len(c.indices) == 0 || waited > newsAge):
			if req.Select == "" {
				return out, nil
			}
			return out, n.locks.Select(p, req.Select)
		case err == nil || due != "" && waited < newsPatience: // missing facts may still change the choice
			if !pause(ctx, newsPause) {
				return out, context.Cause(ctx)
			}
		case due != "":
			return out, fmt.Errorf("%w; %s", err, due)
		case age == 0:
			return out, err
		}
		age = 0 // ask again: the cached answers may be out of date
	}
}

// choice is the parsed form of the conditions in a request.
type choice struct {
	sel     *require.Expr
	order   require.Order
	indices []string // names of external indices in sel and order
}

func parseChoice(req api.PlaceRequest) (c choice, err error) {
	text := req.Select
	if text == "" {
		text = "true"
	}
	if c.sel, err = require.Parse(text); err != nil {
		return c, fmt.Errorf("--select %s: %w: %w", req.Select, err, control.ErrInvalid)
	}
	if len(text) > longestSelect {
		return c, fmt.Errorf("--select has more than %d bytes: %w", longestSelect, control.ErrInvalid)
	}
	order := req.Order
	if order == "" { // default: the node with the least slowdown
		order = "(load + 1) / speed"
	}
	if c.order, err = require.ParseOrder(order); err != nil {
		return c, fmt.Errorf("--order %s: %w: %w", req.Order, err, control.ErrInvalid)
	}
	c.indices = slices.Concat(c.sel.Indices(), c.order.Indices())
	return c, nil
}

// pick returns the best of the nodes that fit.
func (n *Node) pick(p id.Process, c choice, req api.PlaceRequest, all []require.Node) (api.Placement, error) {
	out := api.Placement{Home: n.name}
	for _, name := range c.indices {
		if !slices.ContainsFunc(all, func(x require.Node) bool { _, ok := x.Numbers[name]; return ok }) {
			return out, fmt.Errorf("no node has an index %q, and it is not a built-in number (%s): %w", name, strings.Join(require.Names(), ", "), control.ErrInvalid)
		}
	}
	v := n.balance.view()
	barred, _ := n.barredBy(byName(all), &v, p, cmp.Or(req.Select, n.locks.Of(p).Select), planned(req))
	unfit := map[string]string{}
	for _, x := range v.Nodes {
		unfit[string(x.Name)] = x.Unfit
	}
	fitting := slices.DeleteFunc(slices.Clone(all), func(x require.Node) bool {
		return !c.sel.Holds(x) || unfit[x.Name] != "" || barred[id.Node(x.Name)] != ""
	})
	if len(fitting) == 0 {
		return out, fmt.Errorf("none of %d nodes fits --select %s now: %w", len(all), req.Select, control.ErrNoNode)
	}
	c.order.Sort(fitting)
	out.Why = fmt.Sprintf("%d of %d nodes fit", len(fitting), len(all))
	if best := id.Node(fitting[0].Name); best != n.name {
		out.To = best
	}
	return out, nil
}
