package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/home"
)

// This file applies what users have said about their own processes. All users see why a process
// stays, so the text of a user's file goes only into the Evidence of a refusal.

// How long a reading of a user's rules may delay the placement of new processes, and a command or a move.
const (
	birthPatience = 200 * time.Millisecond
	rulesPatience = 3 * time.Second
)

// userWill is all that one user has said.
type userWill struct {
	userChoice
	file userFile
}

func (n *Node) openUsers() {
	if n.choices.open(n.conf.StateDir); n.choices.err != nil {
		n.log.Error("the balancer leaves all processes of this node where they are", "err", n.choices.err)
	}
	if !n.conf.UserRules {
		return
	}
	n.userFiles = userFiles{changed: n.userFileRead, valid: 5*time.Second + 2*time.Duration(n.conf.Period), byUID: map[uint32]*cachedFile{},
		read: func(uid uint32, last userFile) userFile {
			a, ok := control.AccountOf(uid)
			if !ok { // the directory service may be down
				a = last.account
			}
			return readUserFile(a, last)
		}}
}

// userOf returns the owner of a process of this home, or control.NoOwner if it has ended.
func userOf(p id.Process) uint32 {
	st, err := procfs.Default.Status(int(p.PID))
	if err != nil {
		return control.NoOwner
	}
	return procfs.Default.User(&st)
}

func (n *Node) willOf(uid uint32) userWill {
	if uid == control.NoOwner {
		return userWill{}
	}
	return userWill{n.choices.of(uid), n.userFiles.of(uid)}
}

// awaitUser gives the agent time to read the present rules of the owner of p.
func (n *Node) awaitUser(ctx context.Context, p id.Process, patience time.Duration) {
	if uid := userOf(p); uid != control.NoOwner {
		n.userFiles.await(ctx, uid, rulesAge, patience)
	}
}

// rulesFor returns the user's rules for a command, as choose does. If that is too costly, it returns
// a rule that keeps the command at home.
func (w userWill) rulesFor(names func() command) []rule {
	if len(w.file.list) == 0 {
		return nil
	}
	c := names()
	if tooCostly(w.file.list, c) {
		return []rule{{Move: moveNever}}
	}
	return choose(w.file.list, c)
}

// userRefusal returns why the owner of p keeps it at home; What is "" if the owner does not. w is
// the will of that owner.
func (n *Node) userRefusal(w userWill, p id.Process, names func() command) image.Refusal {
	found := w.rulesFor(names)
	offers := func(r rule) bool { return r.Move == moveOffer }
	switch never := setting(found, func(r rule) bool { return r.Move == moveNever }); {
	case w.stay:
		return image.Refusal{What: "user-stay", Why: "its user keeps all programs at home; mosixctl nostay --user ends that"}
	case n.choices.err != nil:
		return image.Refusal{What: "user-rules-unreadable", Why: n.choices.err.Error()}
	case w.file.err != nil:
		return image.Refusal{What: "user-rules-unreadable", Why: "the rules of its user cannot be read now; mosixctl rules says why", Evidence: w.file.problem()}
	case never.Move != "" && never.Command == "":
		return image.Refusal{What: "user-rule", Why: "its name is too long to compare with all patterns in the rules of its user"}
	case never.Move != "":
		return image.Refusal{What: "user-rule", Why: "a rule of its user keeps it at home", Evidence: fmt.Sprintf("the rule for %q in %s", never.Command, w.file.path)}
	case n.conf.Move != config.MoveOffered || w.offer || slices.ContainsFunc(found, offers) || n.locks.Of(p).Offered:
		return image.Refusal{}
	}
	if system, _ := n.rulesFor(names); slices.ContainsFunc(system, offers) {
		return image.Refusal{}
	}
	return image.Refusal{What: "not-offered", Why: "this node moves only programs that their users offer; see mosixctl offer --help"}
}

// problem says why the file cannot be read.
func (f userFile) problem() string {
	return fmt.Sprintf("%s: %v", cmp.Or(f.path, "~/"+userRulesPath), f.err)
}

func namesOf(p id.Process) func() command {
	return func() command { return commandOf(int(p.PID)) }
}

// keptByUser returns why the owner of p keeps it at home, as userRefusal does. It waits for the present rules.
func (n *Node) keptByUser(ctx context.Context, p id.Process) image.Refusal {
	n.awaitUser(ctx, p, rulesPatience)
	return n.userRefusal(n.willOf(userOf(p)), p, namesOf(p))
}

// offer lets the balancer move a process and its descendants, if this node moves only offered ones.
func (n *Node) offer(p id.Process) {
	if n.conf.Move != config.MoveOffered {
		return
	}
	if err := n.locks.Offer(p); err != nil {
		n.log.Warn("cannot save that a process is offered", "process", p, "err", err)
	}
}

// watchAwayUsers keeps the rules of users with processes away or moving up to date. It does not block.
func (n *Node) watchAwayUsers() {
	for _, s := range n.home.All() {
		if s.Where != "" {
			n.userFiles.of(s.UID)
		} else if s.Moving {
			n.willOf(userOf(s.Process))
		}
	}
}

// userFileRead reports a file that has become unreadable, and brings home what a new version keeps there.
func (n *Node) userFileRead(uid uint32, before, after userFile) {
	switch {
	case after.err != nil && before.err == nil:
		n.event(api.Event{Kind: api.EventDecision, UID: uid, Private: ": " + after.problem(),
			Text: fmt.Sprintf("the programs of %s stay at home, because that user's rules cannot be read", after.account.Name)})
	case after.err == nil && before.path != "" && (before.err != nil || !bytes.Equal(before.text, after.text)):
		said := n.choices.of(uid)
		before.err = nil // compare with the last valid rules
		n.spawn(func() { n.bringNewlyKept(n.ctx, uid, userWill{said, before}, userWill{said, after}) })
	}
}

// bringNewlyKept brings home the processes of a user that after keeps at home, and before did not.
// So a process that the user has moved against an older rule stays where it is.
func (n *Node) bringNewlyKept(ctx context.Context, uid uint32, before, after userWill) (moved int, left []api.Left) {
	return n.bringOfUser(ctx, uid, func(p id.Process) bool {
		return n.userRefusal(after, p, namesOf(p)).What != "" && n.userRefusal(before, p, namesOf(p)).What == ""
	})
}

// bringOfUser brings the selected processes of a user home, also those that are still leaving.
func (n *Node) bringOfUser(ctx context.Context, uid uint32, selected func(id.Process) bool) (moved int, left []api.Left) {
	ctx, cancel := n.flow.patient(ctx, time.Minute, looksFlow, nil)
	defer cancel()
	list := func() (away []home.State, more bool) {
		for _, s := range n.home.All() {
			switch moving := s.Moving || s.Target != ""; {
			case !moving && s.Where == "" || userOf(s.Process) != uid || !selected(s.Process):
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
	out := api.UserRules{Node: n.name, User: control.UserName(asker.UID), OnlyOffered: n.conf.Move == config.MoveOffered,
		Warnings: []string{}, Rules: []api.Rule{}, Left: []api.Left{}}
	if req.PID != 0 {
		p, err := n.locate(req.PID)
		if err != nil {
			return out, err
		}
		if userOf(p) != asker.UID {
			return out, fmt.Errorf("process %d is not yours: %w", req.PID, control.ErrForbidden)
		}
		n.offer(p)
		return out, nil
	}
	for range 2 { // the first reading may have begun before the user's last change
		n.userFiles.await(ctx, asker.UID, 0, rulesPatience)
	}
	if req.Op != api.OpShow {
		moved, left, err := n.changeChoice(ctx, asker.UID, req.Op)
		if err != nil {
			return out, err
		}
		n.event(api.Event{Kind: api.EventOwner, Text: fmt.Sprintf("by command: %s, for the programs of %s", req.Op, out.User)})
		out.Moved, out.Left = moved, append(out.Left, left...)
		n.userFiles.await(ctx, asker.UID, rulesAge, rulesPatience) // the moves may have taken long
	}
	w := n.willOf(asker.UID)
	out.NodeStays, out.Stay, out.Offer, out.File, out.Exists = n.ownerState().Stay, w.stay, w.offer, w.file.path, w.file.exists
	if err := errors.Join(n.choices.err, w.file.err); err != nil {
		out.Error = err.Error()
		return out, nil
	}
	for _, r := range w.file.list {
		out.Rules = append(out.Rules, api.Rule{Command: r.Command, Container: r.Container, Unit: r.Unit, Move: r.Move,
			Require: r.Require, Prefer: r.Prefer, Most: r.Most, Protect: string(r.Protect)})
	}
	out.Warnings = append(out.Warnings, warningsOf(w.file.list)...)
	return out, nil
}

// changeChoice saves a user's command, and brings home the processes that it keeps there.
func (n *Node) changeChoice(ctx context.Context, uid uint32, op string) (moved int, left []api.Left, err error) {
	if !slices.Contains([]string{api.OpStay, api.OpNoStay, api.OpOffer, api.OpNoOffer}, op) {
		return 0, nil, fmt.Errorf("op = %q is not known: %w; is mosixctl newer than mosixd?", op, control.ErrInvalid)
	}
	before := n.willOf(uid)
	if err := n.choices.apply(uid, op); err != nil {
		return 0, nil, err
	}
	switch op {
	case api.OpStay:
		moved, left = n.bringOfUser(ctx, uid, func(id.Process) bool { return true })
	case api.OpNoOffer:
		moved, left = n.bringNewlyKept(ctx, uid, before, userWill{n.choices.of(uid), before.file})
	}
	return moved, left, nil
}
