package node

import (
	"context"
	"fmt"
	"time"

	"mosix/internal/config"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/home"
	"mosix/node/rules"
)

// This file applies what users have said about their own processes.

func (n *Node) openRules() {
	n.rules = rules.Open(rules.Options{Config: n.current, Locks: n.locks, Log: n.log, Event: n.event,
		Changed: func(uid uint32, kept rules.Selection) { n.spawn(func() { n.bringOfUser(n.ctx, uid, kept) }) }})
}

// watchAwayUsers keeps the rules of users with processes away or moving up to date. It does not block.
func (n *Node) watchAwayUsers() {
	for _, s := range n.home.All() {
		if s.Where != "" {
			n.rules.Refresh(s.UID)
		} else if s.Moving {
			n.rules.Refresh(rules.UserOf(s.Process))
		}
	}
}

// bringOfUser brings the selected processes of a user home, also those that are still leaving.
func (n *Node) bringOfUser(ctx context.Context, uid uint32, selected rules.Selection) (moved int, left []api.Left) {
	ctx, cancel := n.flow.patient(ctx, time.Minute, looksFlow, nil)
	defer cancel()
	list := func() (away []home.State, more bool) {
		for _, s := range n.home.All() {
			switch moving := s.Moving || s.Target != ""; {
			case !moving && s.Where == "" || rules.UserOf(s.Process) != uid || !selected(s.Process):
			case moving:
				more = true
			default:
				away = append(away, s)
			}
		}
		return away, more
	}
	return trips(ctx, tripsAtOnce, list, ownName, n.recall(api.CauseUser))
}

// UserRules implements control.Users.
func (n *Node) UserRules(ctx context.Context, asker control.Asker, req api.RulesRequest) (api.UserRules, error) {
	out := api.UserRules{Node: n.name, User: control.UserName(asker.UID), OnlyOffered: n.current().Move == config.MoveOffered,
		Warnings: []string{}, Rules: []api.Rule{}, Left: []api.Left{}}
	if req.PID != 0 {
		p, err := n.locate(req.PID)
		if err != nil {
			return out, err
		}
		if rules.UserOf(p) != asker.UID {
			return out, fmt.Errorf("process %d is not yours: %w", req.PID, control.ErrForbidden)
		}
		n.rules.Offer(p)
		return out, nil
	}
	n.rules.Reread(ctx, asker.UID)
	if req.Op != api.OpShow {
		kept, err := n.rules.Choose(asker.UID, req.Op)
		if err != nil {
			return out, err
		}
		if kept != nil {
			moved, left := n.bringOfUser(ctx, asker.UID, kept)
			out.Moved, out.Left = moved, append(out.Left, left...)
		}
		n.event(api.Event{Kind: api.EventOwner, Text: fmt.Sprintf("by command: %s, for the programs of %s", req.Op, out.User)})
	}
	out.NodeStays = n.ownerState().Stay
	n.rules.Describe(ctx, asker.UID, &out)
	return out, nil
}
