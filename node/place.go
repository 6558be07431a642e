package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/leave"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/require"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/rules"
)

// This file chooses the node for a program that mosixctl run starts.

// longestSelect limits a --select condition, in bytes. It is saved for each child of the process.
const longestSelect = 4096

// Place implements control.Backend. It chooses the node for a process that is about to call execve.
func (cs *commands) Place(ctx context.Context, asker control.Asker, req api.PlaceRequest) (api.Placement, error) {
	out := api.Placement{Home: cs.name}
	p, err := cs.locate(req.PID)
	if err != nil {
		return out, err
	}
	st, err := procfs.Default.Status(int(req.PID))
	if err != nil || !asker.Root() && procfs.Default.User(&st) != asker.UID {
		return out, fmt.Errorf("process %d is not yours: %w", req.PID, control.ErrForbidden)
	}
	cs.rules.Offer(p)
	cs.rules.Await(ctx, p, rules.Patience)
	if req.On != "" {
		out.To, _ = cs.cluster.member(ctx, req.On)
		return out, cs.locks.Lead(p, out.To)
	} else if req.Select != "" || req.Order != "" {
		if out, err = cs.choose(ctx, p, req); err != nil {
			return out, err
		}
		return out, cs.locks.Lead(p, out.To)
	}
	cs.cluster.probeLinks(ctx, cs.balance.nodes())
	cs.balance.noteWaiting(p)
	v := cs.balance.view()
	r := cs.rules.ForPlanned(p, req.Program, req.Args)
	switch verdict := cs.permits.mayLeave(p, leave.Start, r, &v); {
	case !verdict.Yes():
		out.Why = verdict.Why()
		return out, nil
	case st.Privileged():
		out.Why = "it has rights of root: only a command of root moves it"
		return out, nil
	}
	var life time.Duration
	cs.balance.births.with(func(k *agent.Births) { life = k.Whole(req.Program + " " + rules.CommOf(req.Program)) })
	ctx, cancel := context.WithTimeout(ctx, birthTime)
	defer cancel()
	cost := cs.balance.costs().Of(unknownBytes)
	birth := balancer.Birth{Asked: true, Life: life, Bytes: unknownBytes, Cost: cost, Barred: cs.permits.barred(p, r, &v),
		Protection: balancer.Protection{On: r.Protect() != config.ProtectOff, Bytes: unknownBytes}}
	out.To, _, out.Why = cs.balance.place(ctx, v, p, birth, map[id.Node]bool{})
	if out.To == "" {
		cs.balance.began(p)
	}
	return out, nil
}

// unknownBytes is the memory that a new process is expected to use.
const unknownBytes = 16 << 20

// choose finds a node that fits req.Select, and remembers the condition for later moves. It waits
// for facts that have not arrived yet.
func (cs *commands) choose(ctx context.Context, p id.Process, req api.PlaceRequest) (api.Placement, error) {
	c, err := parseChoice(req)
	if err != nil {
		return api.Placement{}, err
	}
	if req.ForChildren {
		return api.Placement{Home: cs.name}, cs.locks.Select(p, req.Select)
	}
	began, age := time.Now(), targetAge
	for {
		all, due := cs.census.facts(ctx, age)
		out, err := cs.pick(p, c, req, all)
		waited := time.Since(began)
		switch {
		case err == nil && (due == "" || len(c.indices) == 0 || waited > newsAge):
			if req.Select == "" {
				return out, nil
			}
			return out, cs.locks.Select(p, req.Select)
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
func (cs *commands) pick(p id.Process, c choice, req api.PlaceRequest, all []require.Node) (api.Placement, error) {
	out := api.Placement{Home: cs.name}
	for _, name := range c.indices {
		if !slices.ContainsFunc(all, func(x require.Node) bool { _, ok := x.Numbers[name]; return ok }) {
			return out, fmt.Errorf("no node has an index %q, and it is not a built-in number (%s): %w", name, strings.Join(require.Names(), ", "), control.ErrInvalid)
		}
	}
	v := cs.balance.view()
	barred := cs.rules.ForPlanned(p, req.Program, req.Args).Barred(v.Nodes, req.Select, func() map[id.Node]require.Node { return byName(all) })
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
	if best := id.Node(fitting[0].Name); best != cs.name {
		out.To = best
	}
	return out, nil
}
