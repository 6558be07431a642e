package rules

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"mosix/balancer"
	"mosix/balancer/leave"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/require"
)

// Ruling has the rules that apply to one process.
type Ruling struct {
	book        *Book
	process     id.Process
	uid         uint32
	will        userWill
	admin, user []rule // see choose
	unreadable  string // see leave.Admin
	tooCostly   bool   // see leave.User
}

// For returns the rules of a process. It does not wait for the file of its user: see Await.
func (b *Book) For(p id.Process) Ruling {
	uid := UserOf(p)
	return b.ruling(p, uid, b.willOf(uid), namesOf(p))
}

// ForPlanned is like For, for a process that is about to execute a program with these arguments.
func (b *Book) ForPlanned(p id.Process, program string, args []string) Ruling {
	uid := UserOf(p)
	return b.ruling(p, uid, b.willOf(uid), func() command {
		c := newCommand(CommOf(program), program, args, directoriesOf(int(p.PID)))
		if len(args) > 0 { // the kernel takes the name of a symbolic link, not of its target
			c.comm = CommOf(args[0])
		}
		c.container, c.unit = PlaceOf(int(p.PID))
		return c
	})
}

func namesOf(p id.Process) func() command {
	return func() command { return commandOf(int(p.PID)) }
}

// ruling calls names at most once, and only if there are rules.
func (b *Book) ruling(p id.Process, uid uint32, w userWill, names func() command) Ruling {
	r := Ruling{book: b, process: p, uid: uid, will: w}
	names = sync.OnceValue(names)
	r.admin, r.unreadable = b.adminRules(names)
	if len(w.file.list) > 0 {
		if r.tooCostly = tooCostly(w.file.list, names()); !r.tooCostly {
			r.user = choose(w.file.list, names())
		}
	}
	return r
}

// Protect returns how the process is protected: as the administrator's rule says, or else mosixctl run
// --protect, or else its user's rule, or else the configuration.
func (r Ruling) Protect() config.Protect { return r.ProtectWith("") }

// ProtectWith is Protect for a move with mosixctl migrate --protect. That flag comes before the one of run.
func (r Ruling) ProtectWith(flag config.Protect) config.Protect {
	sets := func(x rule) bool { return x.Protect != "" }
	ofRun := r.book.o.Locks.Of(r.process).Protect
	return cmp.Or(setting(r.admin, sets).Protect, flag, ofRun, setting(r.user, sets).Protect, r.book.o.Config().Protect)
}

// MayUnprotect reports whether the process is protected, and would not be under mosixctl run --protect off.
func (r Ruling) MayUnprotect() bool {
	return r.Protect() != config.ProtectOff && r.ProtectWith(config.ProtectOff) == config.ProtectOff
}

// Facts returns the facts for leave.MayLeave. away lists the processes of this home that are away
// or leaving. It is called only for a rule with a limit. If it is nil, no limit is reached.
func (r Ruling) Facts(away func() []id.Process) (leave.Admin, leave.User) {
	never := func(x rule) bool { return x.Move == moveNever }
	offers := func(x rule) bool { return x.Move == moveOffer }
	order := r.book.o.Locks.Of(r.process)
	admin := leave.Admin{Unreadable: r.unreadable, Never: setting(r.admin, never).Command,
		Limit: r.limit(r.admin, away, func(x rule, p id.Process) bool { return x.matches(commandOf(int(p.PID))) })}
	user := leave.User{Stay: r.will.stay, TooCostly: r.tooCostly, OnlyOffered: r.book.o.Config().Move == config.MoveOffered,
		Offered: r.will.offer || order.Offered || slices.ContainsFunc(r.user, offers) || slices.ContainsFunc(r.admin, offers),
		Limit:   r.limit(r.user, away, r.countsForUser)}
	if err := r.book.choices.err; err != nil {
		user.Unknown = err.Error()
	}
	if r.will.file.err != nil {
		user.Unreadable = r.will.file.problem()
	}
	if x := setting(r.user, never); x.Move != "" {
		user.Never = fmt.Sprintf("the rule for %q in %s", x.Command, r.will.file.path)
	}
	if _, err := parseSelect(order.Select); err != nil { // another release has saved it
		user.BadSelect = fmt.Sprintf("%s cannot be read: %v", order.Select, err)
	}
	return admin, user
}

// limit returns the limit of the rules in found, with the number of other processes that count for it.
func (r Ruling) limit(found []rule, away func() []id.Process, counts func(rule, id.Process) bool) leave.Limit {
	x := setting(found, func(x rule) bool { return x.Most > 0 })
	if x.Most == 0 || away == nil {
		return leave.Limit{}
	}
	l := leave.Limit{Command: x.Command, Most: x.Most}
	for _, p := range away() {
		if p != r.process && counts(x, p) {
			l.Away++
		}
	}
	return l
}

func (r Ruling) countsForUser(x rule, p id.Process) bool {
	if UserOf(p) != r.uid {
		return false
	}
	c := commandOf(int(p.PID))
	return tooCostly([]rule{x}, c) || x.matches(c)
}

// parseSelect returns nil for an empty condition.
func parseSelect(text string) (*require.Expr, error) {
	if text == "" {
		return nil, nil
	}
	return require.Parse(text)
}

// Barred returns the nodes that the process may not use, and why. sel is a --select condition in place
// of the saved one, or "". known returns the facts about nodes, and is called only for a condition.
func (r Ruling) Barred(nodes []balancer.Node, sel string, known func() map[id.Node]require.Node) map[id.Node]string {
	own, _ := parseSelect(cmp.Or(sel, r.book.o.Locks.Of(r.process).Select)) // Facts reports the error
	conditional := func(x rule) bool { return x.require != nil || x.prefer != nil }
	if own == nil && !slices.ContainsFunc(r.admin, conditional) && !slices.ContainsFunc(r.user, conditional) {
		return nil
	}
	facts, out := known(), map[id.Node]string{}
	for _, x := range nodes {
		if f, ok := facts[x.Name]; !ok {
			out[x.Name] = "its processor, tags and indices are not known yet"
		} else if own != nil && !own.Holds(f) {
			out[x.Name] = "it does not fit --select " + own.String()
		}
	}
	bar(out, nodes, facts, r.admin, func(x rule, verb string, e *require.Expr) string {
		return fmt.Sprintf("the rule for %q %s %s", x.Command, verb, e)
	})
	// The user chooses among the nodes that the administrator allows. All users can read the reason.
	bar(out, nodes, facts, r.user, func(_ rule, verb string, _ *require.Expr) string {
		return fmt.Sprintf("a rule of its user %s other nodes", verb)
	})
	return out
}

// bar adds to out the nodes that the rules of one file exclude.
func bar(out map[id.Node]string, nodes []balancer.Node, facts map[id.Node]require.Node, found []rule, words func(x rule, verb string, e *require.Expr) string) {
	must, wish := setting(found, func(x rule) bool { return x.require != nil }), setting(found, func(x rule) bool { return x.prefer != nil })
	preferred := false
	for _, x := range nodes {
		switch f := facts[x.Name]; {
		case out[x.Name] != "":
		case must.require != nil && !must.require.Holds(f):
			out[x.Name] = words(must, "requires", must.require)
		case wish.prefer != nil && x.Unfit == "" && wish.prefer.Holds(f):
			preferred = true
		}
	}
	for _, x := range nodes {
		if preferred && out[x.Name] == "" && !wish.prefer.Holds(facts[x.Name]) {
			out[x.Name] = words(wish, "prefers", wish.prefer) + ", and there are such nodes"
		}
	}
}
