package node

import (
	"context"
	"fmt"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/home"
	"mosix/node/rules"
)

// This file applies what users have said about their own processes.

// watchAwayUsers keeps the rules of users with processes away or moving up to date. It does not block.
func (pm *permits) watchAwayUsers() {
	for _, s := range pm.home.All() {
		if s.Where != "" {
			pm.rules.Refresh(s.UID)
		} else if s.Moving {
			pm.rules.Refresh(rules.UserOf(s.Process))
		}
	}
}

// bringOfUser brings the selected processes of a user home, also those that are still leaving.
func (ev *evacuator) bringOfUser(ctx context.Context, uid uint32, selected rules.Selection) (moved int, left []api.Left) {
	return ev.bringSelected(ctx, api.CauseUser, func(p id.Process) bool { return rules.UserOf(p) == uid && selected(p) })
}

// bringSelected is like bringOfUser, for the processes of all users.
func (ev *evacuator) bringSelected(ctx context.Context, cause string, selected rules.Selection) (moved int, left []api.Left) {
	ctx, cancel := ev.flow.patient(ctx, time.Minute, looksFlow, nil)
	defer cancel()
	list := func() (away []home.State, more bool) {
		for _, s := range ev.home.All() {
			switch moving := s.Moving || s.Target != ""; {
			case !moving && s.Where == "" || !selected(s.Process):
			case moving:
				more = true
			default:
				away = append(away, s)
			}
		}
		return away, more
	}
	return trips(ctx, tripsAtOnce, list, ownName, ev.recall(cause))
}

// UserRules implements control.Users.
func (cs *commands) UserRules(ctx context.Context, asker control.Asker, req api.RulesRequest) (api.UserRules, error) {
	out := api.UserRules{Node: cs.name, User: control.UserName(asker.UID), OnlyOffered: cs.current().Move == config.MoveOffered,
		Warnings: []string{}, Rules: []api.Rule{}, Left: []api.Left{}}
	if req.PID != 0 {
		p, err := cs.locate(req.PID)
		if err != nil {
			return out, err
		}
		if rules.UserOf(p) != asker.UID {
			return out, fmt.Errorf("process %d is not yours: %w", req.PID, control.ErrForbidden)
		}
		cs.rules.Offer(p)
		return out, nil
	}
	cs.rules.Reread(ctx, asker.UID)
	if req.Op != api.OpShow {
		kept, err := cs.rules.Choose(asker.UID, req.Op)
		if err != nil {
			return out, err
		}
		if kept != nil {
			moved, left := cs.evacuator.bringOfUser(ctx, asker.UID, kept)
			out.Moved, out.Left = moved, append(out.Left, left...)
		}
		cs.event(api.Event{Kind: api.EventOwner, Text: fmt.Sprintf("by command: %s, for the programs of %s", req.Op, out.User)})
	}
	out.NodeStays = cs.presence.state().Stay
	cs.rules.Describe(ctx, asker.UID, &out)
	return out, nil
}
