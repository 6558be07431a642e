// Package rules reads what the administrator and the users have said about programs: the files of
// rules, and mosixctl stay and offer. It turns that into facts for leave.MayLeave, and into the nodes
// that a process may use. Its one invariant: rules that cannot be read never let a process leave
// that they might keep.
package rules

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"mosix/balancer/leave"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/locks"
)

// How long a reading of a user's rules may delay the placement of new processes, and a command or a move.
const (
	BirthPatience = 200 * time.Millisecond
	Patience      = 3 * time.Second
)

// Options are what a Book needs from the agent.
type Options struct {
	Config func() *config.Config // the one in force
	Locks  *locks.Table
	Log    *slog.Logger
	Event  func(api.Event)
	// Changed is called when a user's file has a new version, which keeps the processes in kept at
	// home. It must not block.
	Changed func(uid uint32, kept Selection)
}

// Selection selects some processes of one user.
type Selection func(id.Process) bool

// Book has the rules of one node.
type Book struct {
	o         Options
	admin     adminFile
	choices   choices
	userFiles userFiles
	trusted   userFiles // their lists of trusted nodes
}

// Open reads the saved choices of users. The files of rules are read when they are needed.
func Open(o Options) *Book {
	b, conf := &Book{o: o}, o.Config()
	if b.choices.open(conf.StateDir); b.choices.err != nil {
		o.Log.Error("the balancer leaves all processes of this node where they are", "err", b.choices.err)
	}
	b.trusted = userFiles{read: readTrusted, changed: func(uint32, userFile, userFile) {}, valid: Patience, byUID: map[uint32]*cachedFile{}}
	if !conf.UserRules {
		return b
	}
	b.userFiles = userFiles{changed: b.userFileRead, valid: 5*time.Second + 2*time.Duration(conf.Period), byUID: map[uint32]*cachedFile{},
		read: func(uid uint32, last userFile) userFile {
			a, ok := control.AccountOf(uid)
			if !ok { // the directory service may be down
				a = last.account
			}
			return readUserFile(a, last)
		}}
	return b
}

// UserOf returns the owner of a process of this home, or control.NoOwner if it has ended.
func UserOf(p id.Process) uint32 {
	st, err := procfs.Default.Status(int(p.PID))
	if err != nil {
		return control.NoOwner
	}
	return procfs.Default.User(&st)
}

// userWill is all that one user has said.
type userWill struct {
	userChoice
	file userFile
}

func (b *Book) willOf(uid uint32) userWill {
	if uid == control.NoOwner {
		return userWill{}
	}
	return userWill{b.choices.of(uid), b.userFiles.of(uid)}
}

// Refresh starts a reading of a user's rules if they are old. It does not block.
func (b *Book) Refresh(uid uint32) { b.willOf(uid) }

// Await gives the agent time to read the present rules of the owner of p.
func (b *Book) Await(ctx context.Context, p id.Process, patience time.Duration) {
	if uid := UserOf(p); uid != control.NoOwner {
		b.userFiles.await(ctx, uid, rulesAge, patience)
	}
}

// Reread reads the rules of a user who may have changed them a moment ago.
func (b *Book) Reread(ctx context.Context, uid uint32) {
	for range 2 { // the first reading may have begun before the change
		b.userFiles.await(ctx, uid, 0, Patience)
	}
}

// userFileRead reports a file that has become unreadable, or has a new version.
func (b *Book) userFileRead(uid uint32, before, after userFile) {
	switch {
	case after.err != nil && before.err == nil:
		b.o.Event(api.Event{Kind: api.EventDecision, UID: uid, Private: ": " + after.problem(),
			Text: fmt.Sprintf("the programs of %s stay at home, because that user's rules cannot be read", after.account.Name)})
	case after.err == nil && before.path != "" && (before.err != nil || !bytes.Equal(before.text, after.text)):
		said := b.choices.of(uid)
		before.err = nil // compare with the last valid rules
		b.o.Changed(uid, b.newlyKept(uid, userWill{said, before}, userWill{said, after}))
	}
}

// newlyKept selects the processes of a user that after keeps at home, and before did not. So a
// process that the user has moved against an older rule stays where it is.
func (b *Book) newlyKept(uid uint32, before, after userWill) Selection {
	return func(p id.Process) bool {
		keeps := func(w userWill) bool {
			_, user := b.ruling(p, uid, w, namesOf(p)).Facts(nil)
			return !leave.MayLeave(leave.Facts{User: user}).Yes()
		}
		return keeps(after) && !keeps(before)
	}
}

// Offer lets the balancer move a process and its descendants, if this node moves only offered ones.
func (b *Book) Offer(p id.Process) {
	if b.o.Config().Move != config.MoveOffered {
		return
	}
	if err := b.o.Locks.Offer(p); err != nil {
		b.o.Log.Warn("cannot save that a process is offered", "process", p, "err", err)
	}
}

// Choose saves a user's command, such as api.OpStay. kept selects the processes that must now come
// home. It is nil for a command that keeps none.
func (b *Book) Choose(uid uint32, op string) (kept Selection, err error) {
	if !slices.Contains([]string{api.OpStay, api.OpNoStay, api.OpOffer, api.OpNoOffer}, op) {
		return nil, fmt.Errorf("op = %q is not known: %w; is mosixctl newer than mosixd?", op, control.ErrInvalid)
	}
	before := b.willOf(uid)
	if err := b.choices.apply(uid, op); err != nil {
		return nil, err
	}
	switch op {
	case api.OpStay:
		return func(id.Process) bool { return true }, nil
	case api.OpNoOffer:
		return b.newlyKept(uid, before, userWill{b.choices.of(uid), before.file}), nil
	}
	return nil, nil
}

// Describe adds the present choices and rules of a user to out.
func (b *Book) Describe(ctx context.Context, uid uint32, out *api.UserRules) {
	b.userFiles.await(ctx, uid, rulesAge, Patience)
	w := b.willOf(uid)
	out.Stay, out.Offer, out.File, out.Exists = w.stay, w.offer, w.file.path, w.file.exists
	if err := errors.Join(b.choices.err, w.file.err); err != nil {
		out.Error = err.Error()
		return
	}
	for _, r := range w.file.list {
		out.Rules = append(out.Rules, api.Rule{Command: r.Command, Container: r.Container, Unit: r.Unit, Move: r.Move,
			Require: r.Require, Prefer: r.Prefer, Most: r.Most, Protect: string(r.Protect)})
	}
	out.Warnings = append(out.Warnings, warningsOf(w.file.list)...)
}
