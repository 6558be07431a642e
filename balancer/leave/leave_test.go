package leave

import (
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	every    = []Way{Out, Start, Onward, Back}
	fromHome = []Way{Out, Start}
	toHost   = []Way{Out, Start, Onward}
)

// causes has one row for each Kind: its facts, the ways that it closes, and its released words.
var causes = []struct {
	set              func(*Facts)
	closes           []Way
	why, what, shown string
}{
	Locked: {func(f *Facts) { f.Locked = true }, every, "it is locked (mosixctl lock)", "locked", "It is locked; mosixctl unlock 0 ends that."},
	Called: {func(f *Facts) { f.Called, f.CalledFor = true, 4*time.Second }, []Way{Out},
		"it came home for a system call, and the balancer leaves it here for a while", "came-home", "It came home for a system call, and stays for another 4 s."},
	Watched: {func(f *Facts) { f.Watched = true }, toHost, "another process polls its CPU time or memory in /proc",
		"watched", "Another process polls its CPU time or memory in /proc, where they advance only while it is at home."},
	Stay: {func(f *Facts) { f.Stay = true }, fromHome,
		"the processes of this node stay at home (mosixctl stay)", "stay", "This node's processes stay here; mosixctl nostay ends that."},
	Halting: {func(f *Facts) { f.Halting = true }, toHost,
		"the processes of this node stay at home (mosixctl stay)", "stay", "This node's processes stay here, because the machine is about to sleep or shut down."},
	AdminUnreadable: {func(f *Facts) { f.Admin.Unreadable = "f: e" }, toHost, "the rules for commands cannot be read: f: e", "rule", "the rules for commands cannot be read: f: e."},
	AdminNever:      {func(f *Facts) { f.Admin.Never = "db" }, toHost, `the rule for "db" keeps it here`, "rule", `the rule for "db" keeps it here.`},
	AdminLimit: {func(f *Facts) { f.Admin.Limit = Limit{"db", 2, 2} }, toHost,
		`the rule for "db" allows 2 processes to be away at once, and that many are`, "rule", `the rule for "db" allows 2 processes to be away at once, and that many are.`},
	UserStay: {func(f *Facts) { f.User.Stay = true }, toHost,
		"its user keeps all programs at home; mosixctl nostay --user ends that", "user-stay", "Its user keeps all programs at home; mosixctl nostay --user ends that."},
	UserUnknown: {func(f *Facts) { f.User.Unknown = "no choices" }, toHost, "no choices", "user-rules-unreadable", "No choices."},
	UserUnreadable: {func(f *Facts) { f.User.Unreadable = "secret" }, toHost,
		"the rules of its user cannot be read now; mosixctl rules says why", "user-rules-unreadable", "The rules of its user cannot be read now; mosixctl rules says why."},
	UserTooCostly: {func(f *Facts) { f.User.TooCostly = true }, toHost,
		"its name is too long to compare with all patterns in the rules of its user", "user-rule", "Its name is too long to compare with all patterns in the rules of its user."},
	UserNever: {func(f *Facts) { f.User.Never = "secret" }, toHost, "a rule of its user keeps it at home", "user-rule", "A rule of its user keeps it at home."},
	NotOffered: {func(f *Facts) { f.User.Offered = false }, toHost,
		"this node moves only programs that their users offer; see mosixctl offer --help", "not-offered", "This node moves only programs that their users offer; see mosixctl offer --help."},
	UserLimit: {func(f *Facts) { f.User.Limit = Limit{"secret", 1, 3} }, toHost,
		"a rule of its user allows 1 processes to be away at once, and that many are", "rule", "a rule of its user allows 1 processes to be away at once, and that many are."},
	BadSelect: {func(f *Facts) { f.User.BadSelect = "x cannot be read: e" }, toHost, "its condition --select x cannot be read: e", "rule", "its condition --select x cannot be read: e."},
}

// free returns facts that come close to keeping a process.
func free(way Way) Facts {
	return Facts{Way: way, Admin: Admin{Limit: Limit{"db", 2, 1}}, User: User{OnlyOffered: true, Offered: true, Limit: Limit{Away: 5}}}
}

func TestEveryCombination(t *testing.T) {
	for _, way := range every {
		for set := range 1 << len(causes) {
			f, want := free(way), []Kind{}
			for i, c := range causes {
				if set&(1<<i) == 0 {
					continue
				}
				c.set(&f)
				sameFile := func(k Kind) bool { return k >= AdminUnreadable && (k >= UserStay) == (Kind(i) >= UserStay) }
				if slices.Contains(c.closes, way) && !slices.ContainsFunc(want, sameFile) {
					want = append(want, Kind(i))
				}
			}
			v := MayLeave(f)
			same := slices.EqualFunc(v, want, func(r Reason, k Kind) bool {
				return r.Kind == k && r.Why == causes[k].why && r.Shown.What == causes[k].what && r.Shown.Why == causes[k].shown
			})
			ruled := slices.ContainsFunc(want, func(k Kind) bool { return k == Locked || k >= AdminUnreadable })
			if !same || v.Yes() != (len(want) == 0) || v.Yes() != (v.Why() == "") || len(v.Refusals()) != len(want) || v.ByLockOrRule() != ruled {
				t.Fatalf("%+v:\n%+v\nwant the kinds %v", f, v, want)
			}
		}
	}
}

func TestDetails(t *testing.T) {
	for want, f := range map[string]Facts{
		"It is locked; mosixctl unlock 7":              {Locked: true, PID: 7, LockedBy: 7},
		"the locked process 5; mosixctl unlock 7":      {Locked: true, PID: 7, LockedBy: 5},
		"it or an ancestor; mosixctl unlock 7":         {Locked: true, PID: 7, LockedBy: 5, ByRun: true},
		"the rule for x in ~/rules, for its user only": {User: User{Never: "the rule for x in ~/rules, for its user only"}},
		"~/rules: line 3":                              {User: User{Unreadable: "~/rules: line 3"}},
	} {
		if v := MayLeave(f); len(v) != 1 || !strings.Contains(v[0].Shown.Why+v[0].Shown.Evidence, want) {
			t.Errorf("%+v: %+v, want %q", f, v, want)
		}
	}
}
