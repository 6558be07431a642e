// Package leave answers whether a process may move although no user has asked for it. Locks, mosixctl
// stay and rules can keep it where it is; whether it is able to move is the subject of package
// eligible. Its one invariant: MayLeave is the only answer. The balancer, the placement of a new
// program, the last check of a move, and mosixctl explain differ only in the facts that they pass.
package leave

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
)

// Way is the kind of move in question.
type Way int

// The ways.
const (
	Out    Way = iota // from home to a host
	Start             // like Out, for a program that mosixctl run starts
	Onward            // from one host to another
	Back              // from a host to home
)

// Facts is what the home of a process knows. A zero field does not keep the process.
type Facts struct {
	Way     Way
	Locked  bool // by mosixctl lock or run --stay
	Called  bool // it came home for a system call a moment ago
	Watched bool // see package watchdog
	Stay    bool // mosixctl stay is in force for the whole node
	Halting bool // the machine is about to sleep or shut down
	Admin   Admin
	User    User

	// These fields change only the words of a Reason.
	PID       id.HomePID
	LockedBy  id.HomePID // the process itself, or an ancestor
	ByRun     bool       // mosixctl run --stay has set the lock
	CalledFor time.Duration
}

// Admin is what the administrator's rules say about a process.
type Admin struct {
	Unreadable string // the file and its error, if no version of it could be read
	Never      string // the command of a rule with move = "never"
	Limit      Limit
}

// Limit is the key most of a rule.
type Limit struct {
	Command string
	Most    int // 0: no limit
	Away    int // other processes of the rule that are away or leaving
}

func (l Limit) reached() bool { return l.Most > 0 && l.Away >= l.Most }

// User is what the owner of a process has said. The text of that user's file reaches only the
// Evidence of a refusal, which other users do not see.
type User struct {
	Stay        bool   // mosixctl stay --user
	Unknown     string // why the saved choices of all users cannot be read
	Unreadable  string // the user's file and its error
	TooCostly   bool   // its rules were not compared with the process
	Never       string // names a rule with move = "never", and its file
	OnlyOffered bool   // the node moves only offered programs
	Offered     bool   // by a command, or by a rule of either file
	Limit       Limit
	BadSelect   string // a saved --select condition that does not parse, and the error
}

// Kind says what keeps a process.
type Kind int

// The kinds, in the order of a Verdict.
const (
	Locked Kind = iota
	Called
	Watched
	Stay
	Halting
	AdminUnreadable
	AdminNever
	AdminLimit
	UserStay
	UserUnknown
	UserUnreadable
	UserTooCostly
	UserNever
	NotOffered
	UserLimit
	BadSelect
)

// Reason is one thing that keeps a process.
type Reason struct {
	Kind  Kind
	Why   string        // completes "The process stays:"
	Shown image.Refusal // for mosixctl explain
}

// Verdict lists what keeps a process. It is empty if the process may move.
type Verdict []Reason

// MayLeave judges one move. Of each file of rules it gives only the first reason.
func MayLeave(f Facts) (v Verdict) {
	if f.Locked {
		v = append(v, Reason{Locked, "it is locked (mosixctl lock)", image.Refusal{What: "locked", Why: f.lockText()}})
	}
	if f.Way == Back {
		return v
	}
	if f.Called && f.Way == Out {
		v = append(v, Reason{Called, "it came home for a system call, and the balancer leaves it here for a while",
			image.Refusal{What: "came-home", Why: fmt.Sprintf("It came home for a system call, and stays for another %.0f s.", f.CalledFor.Seconds())}})
	}
	if f.Watched {
		v = append(v, Reason{Watched, "another process polls its CPU time or memory in /proc", image.Refusal{What: "watched",
			Why: "Another process polls its CPU time or memory in /proc, where they advance only while it is at home."}})
	}
	const allStay = "the processes of this node stay at home (mosixctl stay)"
	if f.Stay && f.Way != Onward {
		v = append(v, Reason{Stay, allStay, image.Refusal{What: "stay", Why: "This node's processes stay here; mosixctl nostay ends that."}})
	}
	if f.Halting {
		v = append(v, Reason{Halting, allStay, image.Refusal{What: "stay", Why: "This node's processes stay here, because the machine is about to sleep or shut down."}})
	}
	return slices.Concat(v, f.Admin.verdict(), f.User.verdict())
}

func (f Facts) lockText() string {
	why := ""
	if f.ByRun {
		why = ", because mosixctl run --stay has started it or an ancestor"
	} else if f.LockedBy != f.PID {
		why = fmt.Sprintf(", because it descends from the locked process %d", f.LockedBy)
	}
	return fmt.Sprintf("It is locked%s; mosixctl unlock %d ends that.", why, f.PID)
}

func (a Admin) verdict() Verdict {
	switch {
	case a.Unreadable != "":
		return byRule(AdminUnreadable, "the rules for commands cannot be read: "+a.Unreadable)
	case a.Never != "":
		return byRule(AdminNever, fmt.Sprintf("the rule for %q keeps it here", a.Never))
	case a.Limit.reached():
		return byRule(AdminLimit, fmt.Sprintf("the rule for %q allows %d processes to be away at once, and that many are", a.Limit.Command, a.Limit.Most))
	}
	return nil
}

func (u User) verdict() Verdict {
	switch {
	case u.Stay:
		return byUser(UserStay, "user-stay", "its user keeps all programs at home; mosixctl nostay --user ends that", "")
	case u.Unknown != "":
		return byUser(UserUnknown, "user-rules-unreadable", u.Unknown, "")
	case u.Unreadable != "":
		return byUser(UserUnreadable, "user-rules-unreadable", "the rules of its user cannot be read now; mosixctl rules says why", u.Unreadable)
	case u.TooCostly:
		return byUser(UserTooCostly, "user-rule", "its name is too long to compare with all patterns in the rules of its user", "")
	case u.Never != "":
		return byUser(UserNever, "user-rule", "a rule of its user keeps it at home", u.Never)
	case u.OnlyOffered && !u.Offered:
		return byUser(NotOffered, "not-offered", "this node moves only programs that their users offer; see mosixctl offer --help", "")
	case u.Limit.reached():
		return byRule(UserLimit, fmt.Sprintf("a rule of its user allows %d processes to be away at once, and that many are", u.Limit.Most))
	case u.BadSelect != "":
		return byRule(BadSelect, "its condition --select "+u.BadSelect)
	}
	return nil
}

func byRule(k Kind, why string) Verdict {
	return Verdict{{k, why, image.Refusal{What: "rule", Why: why + "."}}}
}

func byUser(k Kind, what, why, evidence string) Verdict {
	return Verdict{{k, why, image.Refusal{What: what, Why: strings.ToUpper(why[:1]) + why[1:] + ".", Evidence: evidence}}}
}

// Yes reports whether the process may move.
func (v Verdict) Yes() bool { return len(v) == 0 }

// Why returns the first reason, or "".
func (v Verdict) Why() string {
	if v.Yes() {
		return ""
	}
	return v[0].Why
}

// Refusals returns all reasons, for mosixctl explain.
func (v Verdict) Refusals() (all image.Refusals) {
	for _, r := range v {
		all = append(all, r.Shown)
	}
	return all
}

// Beyond returns the reasons of v whose kinds are not in overruled. A process that a command has
// moved against some reasons may return to its host after a visit at home, unless there is a new one.
func (v Verdict) Beyond(overruled Verdict) Verdict {
	return slices.DeleteFunc(slices.Clone(v), func(r Reason) bool {
		return slices.ContainsFunc(overruled, func(o Reason) bool { return o.Kind == r.Kind })
	})
}

// ByLockOrRule reports whether a lock, a rule or its user keeps the process.
func (v Verdict) ByLockOrRule() bool {
	return !v.Beyond(Verdict{{Kind: Called}, {Kind: Watched}, {Kind: Stay}, {Kind: Halting}}).Yes()
}
